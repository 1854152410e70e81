// The subjects of the schema registry.
import { openForm } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { fields, isSought, nameInput, searchBox, select, textarea } from "../kit/form.js";
import { UNKNOWN } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { href, navigate, param } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, link, page, toolbar } from "../kit/ui.js";
import { Compatibility } from "../parts/compatibility.js";
import { FORMATS, formatOf, latestVersions, register, subjects } from "../parts/registry.js";

export default function Schemas() {
  const names = useQuery(subjects, []);
  const latest = new Map(useQuery(latestVersions, []).data?.map((version) => [version.subject, version]));
  return page(
    {
      title: "Schemas",
      about: "A subject holds the versions of one schema, in Avro, Protobuf or JSON Schema.",
      actions: [h(Compatibility, {}), changeButton("Create subject", create, { kind: "primary", icon: "plus" })],
    },
    card(
      {},
      toolbar(searchBox("Search subjects")),
      loaded(names, (items) =>
        table({
          label: "Subjects",
          rows: items.filter(isSought).map((name) => ({ name, last: latest.get(name) })),
          empty: param("search")
            ? empty("No subject has this in its name", "Try a shorter search.", undefined, "search")
            : empty("No subjects to show", `Create one, or give a serializer the URL ${location.origin}/registry.`),
          columns: [
            { title: "Subject", cell: ({ name }) => link(name, href`schemas/${name}`), value: ({ name }) => name },
            { title: "Format", cell: ({ last }) => (last ? badge(formatOf(last), "info") : UNKNOWN) },
            { title: "Latest version", number: true, cell: ({ last }) => last?.version ?? UNKNOWN },
            { title: "Schema id", number: true, cell: ({ last }) => last?.id ?? UNKNOWN },
          ],
        }),
      ),
    ),
  );
}

function create() {
  openForm({
    title: "Create a subject",
    size: "wide",
    fields: () => [
      fields(
        nameInput("subject", "Subject", { hint: "Serializers look for TOPIC-value and TOPIC-key." }),
        select("schemaType", "Format", FORMATS),
      ),
      textarea("schema", "Schema", { rows: 12, required: true }),
    ],
    action: "Create",
    submit: async ({ subject, schemaType, schema }) => {
      if ((await subjects()).includes(subject))
        throw new Error(`The subject ${subject} exists. Open it to add a version.`);
      const { id } = await register(subject, { schemaType, schema });
      navigate(href`schemas/${subject}`);
      return `The schema has the id ${id}.`;
    },
  });
}
