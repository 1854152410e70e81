// The form that creates or edits a link. The node tries a new source or login before it saves them.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { checkbox, fields, input, nameInput, numberOf, select, textarea } from "../kit/form.js";
import { href, navigate } from "../kit/router.js";

/** @typedef {import("../api.js").LinkSettings} LinkSettings */
/** @typedef {import("../kit/form.js").Values} Values */

const PATTERNS = "Names or regular expressions, with commas between them.";
/** @type {LinkSettings} */
const USUAL = { source: "", topics: ".*", exclude: "", groups: ".*", schemas: true, acls: false };
/** @type {[string, string][]} */
const ACLS = [
  ["none", "None"],
  ["own", "Those of its topics and groups"],
  ["all", "All, unchanged"],
];

/** @param {LinkSettings} settings */
const settingFields = (settings) => [
  input("topics", "Topics", { value: settings.topics, hint: PATTERNS }),
  fields(
    input("exclude", "Excluded topics", { value: settings.exclude, placeholder: "None" }),
    input("groups", "Groups", { value: settings.groups, placeholder: "None" }),
    input("tenants", "Tenants", { value: settings.tenants, placeholder: "None" }),
  ),
  fields(
    select("acls", "ACLs to copy", ACLS, { value: settings.all_acls ? "all" : settings.acls ? "own" : "none" }),
    input("schema_context", "Schema context", { value: settings.schema_context, placeholder: "As at the source" }),
    input("rate", "Bytes a second", { value: settings.bytes_per_second, type: "number", placeholder: "No limit" }),
  ),
  checkbox("schemas", "Copy schemas", settings.schemas),
];

/** @param {Values} values */
const securityFields = ({ tls }) => [
  fields(
    input("user", "User at the source"),
    input("password", "Password", { type: "password", autocomplete: "new-password" }),
    select("mechanism", "Mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]),
  ),
  checkbox("tls", "Use TLS"),
  tls && textarea("ca", "Authority", { rows: 3, hint: "As PEM. Leave it empty to trust those of the nodes." }),
];

/** @param {Values} values */
const securityOf = ({ user, password, mechanism, tls, ca }) => ({
  tls: Boolean(tls),
  ca_pem: ca || undefined,
  ...(user || password ? { user: user || undefined, password, mechanism } : {}),
});

/** @param {Values} values */
const settingsOf = ({ source, topics, exclude, groups, tenants, acls, schema_context, rate, schemas }) => ({
  source,
  topics,
  exclude,
  groups,
  tenants,
  schema_context,
  acls: acls !== "none",
  all_acls: acls === "all",
  bytes_per_second: numberOf(rate),
  schemas: Boolean(schemas),
});

export const createLink = () =>
  openForm({
    title: "Create a link",
    size: "wide",
    action: "Create",
    fields: (values) => [
      fields(nameInput("name", "Name"), nameInput("source", "Source", { placeholder: "HOST:PORT" })),
      securityFields(values),
      settingFields(USUAL),
    ],
    submit: async (values) => {
      const { name } = values;
      if ((await all("GET /mirrors")).some((known) => known.name === name)) throw new Error(`The link ${name} exists.`);
      await api("PUT /mirrors/{link}", { link: name }, { ...settingsOf(values), security: securityOf(values) });
      navigate(href`mirrors/${name}`);
    },
  });

/** @param {import("../api.js").Mirror} mirror */
export const editLink = ({ name, settings, security }) =>
  openForm({
    title: `Edit ${name}`,
    size: "wide",
    action: "Save",
    fields: (values) => [
      nameInput("source", "Source", { value: settings.source }),
      checkbox("secures", security ? `Replace its security (${security})` : "Add a login or TLS"),
      values.secures && securityFields(values),
      settingFields(settings),
    ],
    submit: async (values) => {
      const body = { ...settingsOf(values), security: values.secures ? securityOf(values) : undefined };
      await api("PUT /mirrors/{link}", { link: name }, body);
      return `The link ${name} is saved.`;
    },
  });
