// The settings of a topic, a group, a node or the cluster, with their defaults.
import { openForm } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { input, isSought, searchBox, toggle } from "../kit/form.js";
import { UNKNOWN, bytes, duration, words } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { param } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, mono, muted, row, toolbar } from "../kit/ui.js";
import { lossesOf } from "./preview.js";

/** @typedef {import("../api.js").Setting} Setting */
/**
 * @typedef {object} Props
 * @property {"topic" | "group" | "node" | "cluster"} scope the source of the values that are set here
 * @property {() => Promise<Setting[]>} load
 * @property {(changes: Record<string, string | null>, dry_run?: boolean) => Promise<import("./preview.js").DryRun>} save
 */

const REFRESH_MS = 5000;

/** @param {Props} props */
export function Settings({ scope, load, save }) {
  const settings = useQuery(load, [], REFRESH_MS);
  const isOwn = (/** @type {Setting} */ setting) => setting.source === scope;

  /** @param {Setting} setting */
  const edit = ({ name, value, documentation, sensitive, default: usual }) =>
    openForm({
      title: name,
      about: documentation,
      fields: (values) => [
        input("value", "Value", { value, type: sensitive ? "password" : "text", hint: meaning(name, values.value) }),
        usual != null && html`<p class="muted">The default is ${shown(name, usual)}</p>`,
      ],
      preview: (values) => save({ [name]: values.value }, true).then(lossesOf),
      previewAction: "Save",
      action: "Save and delete",
      danger: true,
      submit: (values) => save({ [name]: values.value }).then(() => `${name} is saved.`),
    });
  /** @param {Setting} setting */
  const reset = ({ name, default: usual }) =>
    openForm({
      title: `Reset ${name}?`,
      about: usual == null ? "It returns to its default." : ["It returns to its default, ", shown(name, usual)],
      preview: () => save({ [name]: null }, true).then(lossesOf),
      action: "Reset",
      danger: true,
      submit: () => save({ [name]: null }).then(() => `${name} has its default again.`),
    });
  /** @param {Setting} setting */
  const actions = (setting) =>
    setting.read_only
      ? muted("Needs a restart")
      : row(
          isOwn(setting) && changeButton("Reset", () => reset(setting), { small: true, kind: "quiet" }),
          changeButton("Edit", () => edit(setting), { small: true }),
        );

  return card(
    {},
    toolbar(searchBox("Search settings"), toggle(`Only those set on this ${scope}`, "own")),
    loaded(settings, (items) =>
      table({
        label: "Settings",
        rows: items
          .filter((setting) => isSought(setting.name) && (!param("own") || isOwn(setting)))
          .sort(
            (a, b) =>
              Number(isOwn(b)) - Number(isOwn(a)) ||
              Number(a.read_only) - Number(b.read_only) ||
              a.name.localeCompare(b.name),
          ),
        key: ({ name }) => name,
        empty: empty("No setting fits", "Change the search, or show all settings.", undefined, "search"),
        columns: [
          { title: "Setting", cell: ({ name, documentation }) => html`<span title=${documentation}>${name}</span>` },
          { title: "Value", cell: ({ name, value, sensitive }) => (sensitive ? muted("Secret") : shown(name, value)) },
          { title: "Default", cell: (one) => muted(shown(one.name, one.default ?? (isOwn(one) ? null : one.value))) },
          { title: "Source", cell: (one) => badge(words(one.source), isOwn(one) ? "info" : "plain") },
          { title: "", cell: actions },
        ],
      }),
    ),
  );
}

/**
 * A time or size in a unit that people read.
 * @param {string} name
 * @param {string | null | undefined} value
 */
function meaning(name, value) {
  if (value === "9223372036854775807" || (value === "-1" && /retention/.test(name))) return "no limit";
  if (!value || !/^\d+$/.test(value)) return "";
  return /\.ms$/.test(name) ? duration(value) : /\.bytes\b/.test(name) ? bytes(value) : "";
}

/** @type {(name: string, value: string | null | undefined) => import("../kit/dom.js").Child} */
function shown(name, value) {
  // A short number needs no translation in a table.
  const plain = !/^\d{1,3}$/.test(value ?? "") && meaning(name, value);
  return [mono(value || UNKNOWN), plain && html` <span class="muted nowrap">(${plain})</span>`];
}
