// One subject: its versions, their differences, and new versions.
import { openForm } from "../kit/dialog.js";
import { h, html } from "../kit/dom.js";
import { fields, select, textarea } from "../kit/form.js";
import { plural } from "../kit/format.js";
import { highlight, indent } from "../kit/json.js";
import { useQuery } from "../kit/query.js";
import { href, navigate, param, setParams } from "../kit/router.js";
import { loaded } from "../kit/states.js";
import { badge, card, changeButton, code, link, muted, notice, page, row } from "../kit/ui.js";
import { Compatibility } from "../parts/compatibility.js";
import { diff } from "../parts/diff.js";
import { check, deleteSubject, findVersion, formatOf, register, versionOf, versionsOf } from "../parts/registry.js";

/** @typedef {import("../parts/registry.js").Schema} Schema */

/** A longer schema is shown without colours, which take an element for each word. */
const HIGHLIGHT_LENGTH_MAX = 100_000;

/** @param {Schema} schema */
const textOf = ({ schema, schemaType }) => (schemaType === "PROTOBUF" ? schema : indent(schema));

/** @param {{ subject: string }} props */
export default function Subject({ subject }) {
  const [wanted, other] = [Number(param("version")), Number(param("compare"))];
  const query = useQuery(async () => {
    const [numbers, latest, chosen, base] = await Promise.all([
      versionsOf(subject),
      versionOf(subject, "latest"),
      wanted ? versionOf(subject, wanted) : undefined,
      other ? versionOf(subject, other) : undefined,
    ]);
    return { numbers, latest, shown: chosen ?? latest, base };
  }, [wanted, other]);
  const parent = /** @type {[string, string]} */ (["Schemas", href`schemas`]);
  if (!query.data)
    return page(
      { title: subject, parent },
      card(
        {},
        loaded(query, () => null),
      ),
    );

  const { numbers, latest, shown, base } = query.data;
  const choices = numbers
    .toReversed()
    .map(
      (number) =>
        /** @type {[string, string]} */ ([
          `${number}`,
          `Version ${number}${number === latest.version ? " (latest)" : ""}`,
        ]),
    );
  const choose = (/** @type {{ currentTarget: HTMLSelectElement }} */ { currentTarget }) =>
    setParams({ [currentTarget.name]: currentTarget.value });
  const text = textOf(shown);
  return page(
    {
      title: subject,
      parent,
      status: badge(formatOf(latest), "info"),
      about: plural(numbers.length, "version"),
      actions: [
        h(Compatibility, { subject }),
        changeButton("New version", () => evolve(subject, latest), { kind: "primary", icon: "plus" }),
        changeButton("Delete", () => remove(subject), { icon: "trash" }),
      ],
    },
    card(
      {
        title: base ? `Changes from version ${base.version} to ${shown.version}` : `Version ${shown.version}`,
        about: `Schema id ${shown.id}`,
        actions: fields(
          select("version", "Show", choices, { value: `${shown.version}`, onChange: choose }),
          select("compare", "Compare with", [["", "Nothing"], ...choices], {
            value: base ? `${base.version}` : "",
            onChange: choose,
          }),
        ),
      },
      base
        ? diff(textOf(base), text)
        : code(shown.schemaType === "PROTOBUF" || text.length > HIGHLIGHT_LENGTH_MAX ? text : highlight(text)),
      Boolean(shown.references?.length) &&
        row(
          muted("It refers to"),
          shown.references?.map((to) =>
            link(`${to.subject}, version ${to.version}`, href`schemas/${to.subject}?version=${to.version}`),
          ),
        ),
    ),
  );
}

/**
 * @param {string} subject
 * @param {Schema} latest
 */
function evolve(subject, latest) {
  const changed = (/** @type {string} */ schema) => ({
    schema,
    schemaType: latest.schemaType,
    references: latest.references,
  });
  openForm({
    title: `New version of ${subject}`,
    size: "wide",
    fields: () => textarea("schema", "Schema", { rows: 14, required: true, value: textOf(latest) }),
    previewAction: "Check",
    preview: async ({ schema }) => {
      // The registry would answer with the old id, and store nothing.
      const same = await findVersion(subject, changed(schema));
      if (same) throw new Error(`This is version ${same.version} already. A new version must differ from all others.`);
      const { is_compatible, messages = [] } = await check(subject, changed(schema));
      if (!is_compatible) throw new Error(["This change is not compatible.", ...messages].join("\n"));
      return html`${notice("good", "This change is compatible")}${diff(textOf(latest), textOf(changed(schema)))}`;
    },
    action: "Save version",
    submit: async ({ schema }) => {
      const { id } = await register(subject, changed(schema));
      setParams({ version: "", compare: "" });
      return `The schema has the id ${id}.`;
    },
  });
}

/** @param {string} subject */
function remove(subject) {
  openForm({
    title: `Delete ${subject}?`,
    about: "The subject is hidden. Its schema ids stay readable, so old records can still be decoded.",
    // The registry has Confluent's API, which has no dry run.
    preview: async () => notice("warn", `${plural((await versionsOf(subject)).length, "version")} will be deleted`),
    typeToConfirm: subject,
    action: "Delete subject",
    danger: true,
    submit: async () => {
      await deleteSubject(subject);
      navigate(href`schemas`);
      return `The subject ${subject} is deleted.`;
    },
  });
}
