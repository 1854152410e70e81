// Jumps to a page, a topic or a group by its name.
import { api, messageOf } from "../kit/api.js";
import { closeDialog } from "../kit/dialog.js";
import { html, useState } from "../kit/dom.js";
import { icon } from "../kit/icons.js";
import { useQuery } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { notice } from "../kit/ui.js";
import { ownMenu } from "../pages.js";

const FOUND_MAX = 6;

/** @typedef {{ name: string, url: string, kind: string, icon: import("../kit/icons.js").IconName }} Place */

/**
 * @param {string} search
 * @returns {Promise<{ places: Place[], gaps: string[] }>}
 */
async function find(search) {
  if (!search) return { places: [], gaps: [] };
  const params = { search, limit: FOUND_MAX };
  const none = (/** @type {unknown} */ error) => ({ items: [], missing: [{ message: messageOf(error) }] });
  const [topics, groups] = await Promise.all([
    api("GET /topics", { ...params, services: search.startsWith("_") }).catch(none),
    api("GET /groups", { ...params, partial: true }).catch(none),
  ]);
  const places = [
    ...topics.items.map(
      ({ name }) => /** @type {Place} */ ({ name, url: href`topics/${name}`, kind: "Topic", icon: "topics" }),
    ),
    ...groups.items.map(
      ({ id }) => /** @type {Place} */ ({ name: id, url: href`groups/${id}`, kind: "Group", icon: "groups" }),
    ),
  ];
  // Gaps in sizes and lags hide no name.
  const lacks = (/** @type {{ message: string, parts?: string[] }} */ { parts }) =>
    !parts || parts.some((part) => part.includes(" ") || part.startsWith("__consumer_offsets"));
  const gaps = [...(topics.missing ?? []), ...(groups.missing ?? [])].filter(lacks);
  return { places, gaps: [...new Set(gaps.map((gap) => gap.message))] };
}

export function Finder() {
  const [search, setSearch] = useState("");
  const [chosen, setChosen] = useState(0);
  const found = useQuery(() => find(search), [search]);
  /** @type {Place[]} */
  const places = [
    ...ownMenu().map((entry) => ({ ...entry, url: href`${entry.path}`, kind: "Page" })),
    ...(found.data?.places ?? []),
  ].filter(({ name }) => name.toLowerCase().includes(search.toLowerCase()));
  const gaps = found.data?.gaps.join("; ");
  /** @param {Place} place */
  const go = (place) => {
    closeDialog();
    navigate(place.url);
  };
  /** @param {KeyboardEvent} event */
  const pressed = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (places.length === 0 || !(step || event.key === "Enter")) return;
    event.preventDefault();
    if (step) setChosen((chosen + step + places.length) % places.length);
    else go(places[chosen] ?? places[0]);
  };
  /** @param {{ currentTarget: HTMLInputElement }} event */
  const typed = (event) => {
    setSearch(event.currentTarget.value);
    setChosen(0);
  };
  return html`<div class="dialog-body finder">
    <input role="combobox" aria-label="Name" aria-expanded="true" aria-controls="places"
      aria-activedescendant=${places[chosen] && `place-${chosen}`}
      placeholder="A topic, a group or a page" autocomplete="off" onInput=${typed} onKeyDown=${pressed} />
    <div id="places" role="listbox" aria-label="Places">
      ${places.map(
        (
          place,
          index,
        ) => html`<div id="place-${index}" role="option" aria-selected=${index === chosen} onClick=${() => go(place)}>
          ${icon(place.icon)}<span>${place.name}</span><small>${place.kind}</small>
        </div>`,
      )}
    </div>
    ${gaps && notice("warn", "Names may be missing", gaps)}
    ${places.length === 0 && !gaps && html`<p class="muted">${found.pending ? "Searching…" : "Nothing has this name."}</p>`}
  </div>`;
}
