// What the views of security share.
import { words } from "../kit/format.js";
import { href } from "../kit/router.js";
import { session } from "../kit/session.js";
import { badge, mono, muted, page, row, tabs } from "../kit/ui.js";

/** @typedef {import("../api.js").AclRule} AclRule */

/** @type {[string, string][]} */
const TABS = [
  ["Users", href`security`],
  ["ACLs", href`security/acls`],
  ["Why denied?", href`security/explain`],
  ["Audit log", href`security/audit`],
];

/** @type {Record<string, import("../api.js").AclOperation[]>} The operations that mean something for each type of resource. */
export const OPERATIONS = {
  topic: ["read", "write", "describe", "create", "delete", "alter", "describe_configs", "alter_configs"],
  group: ["read", "describe", "delete", "describe_configs", "alter_configs"],
  transactional_id: ["write", "describe"],
  subject: ["read", "write", "describe", "delete", "describe_configs", "alter_configs"],
  cluster: ["describe", "alter", "create", "describe_configs", "alter_configs", "idempotent_write", "cluster_action"],
};

/**
 * Choices for a `select`.
 * @param {string[]} names
 * @returns {[string, string][]}
 */
export const named = (names) => names.map((name) => [name, words(name)]);

/** @param {string} name */
export const principalOf = (name) => (name.startsWith("User:") ? name : `User:${name}`);

/**
 * @param {import("../kit/dom.js").Child} actions
 * @param {import("../kit/dom.js").Child[]} body
 */
export const securityPage = (actions, ...body) =>
  page(
    { title: "Security", about: "Who may log in, what they may do, and what they did.", actions },
    tabs(TABS.filter(([name]) => name !== "Audit log" || !session.value?.tenant)),
    body,
  );

/** @type {import("../kit/table.js").Column<AclRule>[]} */
export const ACL_COLUMNS = [
  { title: "Principal", cell: ({ principal }) => principal },
  {
    title: "Permission",
    cell: ({ permission }) => (permission === "deny" ? badge("Deny", "bad") : badge("Allow", "good")),
  },
  { title: "Operation", cell: ({ operation }) => words(operation) },
  { title: "Host", cell: ({ host }) => (!host || host === "*" ? muted("Any") : mono(host)) },
  {
    title: "Resource",
    wide: true,
    cell: ({ resource_type, resource_name, pattern_type, never_matches }) =>
      row(
        muted(words(resource_type)),
        resource_type !== "cluster" && mono(resource_name),
        pattern_type === "prefixed" && badge("Prefix"),
        never_matches && [badge("Never matches", "warn"), muted(never_matches)],
      ),
  },
];
