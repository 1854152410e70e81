// Views of topics: the filter of a view, and the views of a base.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { input, nameInput, textarea } from "../kit/form.js";
import { count } from "../kit/format.js";
import { useApi } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { card, changeButton, facts, link, mono, muted, row } from "../kit/ui.js";

/** @typedef {import("../api.js").TopicDetails} TopicDetails */

/** The most views that the page of a base names. */
const NAMED_MAX = 100;
const LABELS = {
  "view.keys": "Keys",
  "view.key.prefixes": "Key prefixes",
  "view.header": "Header",
  "view.header.values": "Header values",
  "view.owner": "Owner",
};
const KEYS_HINT = "With commas, or one a line. %XX is any byte, such as %2C for a comma.";

/**
 * The list for a setting. Undefined if the field is empty.
 * @param {string} text
 */
const listOf = (text) => text.trim().replace(/\s*\n\s*/g, ",") || undefined;

/** @param {TopicDetails} details of a view */
export function viewCard({ name, view_of, settings }) {
  const base = view_of ?? "";
  /** @type {Parameters<typeof facts>[0]} */
  const pairs = [["Base", link(base, href`topics/${base}`)]];
  for (const [setting, label] of Object.entries(LABELS)) {
    if (settings?.[setting]) pairs.push([label, mono(settings[setting].replaceAll(",", ", "))]);
  }
  // A first key would narrow a view that has only a header.
  const hasKeys = Boolean(settings?.["view.keys"] || settings?.["view.key.prefixes"]);
  return card(
    {
      title: "View",
      about: "It shows some records of its base, at the same offsets. Its lag counts all offsets.",
      actions: hasKeys && changeButton("Change keys", () => changeKeys(name)),
    },
    facts(pairs),
  );
}

/** @param {{ topic: string }} props */
export function ViewsOf({ topic }) {
  const { data } = useApi("GET /topics", { view_of: topic, limit: NAMED_MAX }, 30_000);
  if (!data?.total) return null;
  const more = data.total - data.items.length;
  return card(
    { title: "Views", about: "They are deleted with this topic." },
    row(
      data.items.map(({ name }) => link(name, href`topics/${name}`)),
      more > 0 && muted(`and ${count(more)} more`),
    ),
  );
}

/** @param {string} base */
export function createView(base) {
  openForm({
    title: `Create a view of ${base}`,
    about: "A view is a read-only topic without storage. An ACL on it grants only its records.",
    fields: () => [
      nameInput("name", "Name"),
      textarea("keys", "Keys", { rows: 3, hint: KEYS_HINT }),
      input("prefixes", "Key prefixes"),
    ],
    action: "Create",
    submit: async ({ name, keys, prefixes }) => {
      const filter = Object.entries({ "view.keys": listOf(keys), "view.key.prefixes": listOf(prefixes) });
      const given = filter.flatMap(([setting, value]) => (value ? [[setting, value]] : []));
      const settings = { "view.of": base, ...Object.fromEntries(given) };
      await api("POST /topics", {}, { name, settings });
      navigate(href`topics/${name}`);
      return `The view ${name} is created.`;
    },
  });
}

/** @param {string} topic */
function changeKeys(topic) {
  openForm({
    title: `Change the keys of ${topic}`,
    about: "A removed key is gone at once. Consumers do not go back for an added key.",
    fields: () => [textarea("add", "Add", { rows: 3, hint: KEYS_HINT }), textarea("remove", "Remove", { rows: 3 })],
    action: "Change",
    submit: async ({ add, remove }) => {
      const settings = { "view.keys": { add: listOf(add), remove: listOf(remove) } };
      await api("PATCH /topics/{topic}/settings", { topic }, { settings });
      return `The keys of ${topic} are changed.`;
    },
  });
}
