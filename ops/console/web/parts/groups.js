// What the views of groups share.
import { count, words } from "../kit/format.js";
import { href, param } from "../kit/router.js";
import { table } from "../kit/table.js";
import { badge, link, muted, row } from "../kit/ui.js";

const TOPICS_SHOWN = 3;

/** @param {string} state */
export const groupState = (state) =>
  badge(state, state === "Stable" ? "good" : state === "Empty" || state === "Dead" ? "plain" : "warn");

/** @param {import("../api.js").GroupSummary} group */
export function groupLag({ lag, lag_is_partial, uncommitted }) {
  if (lag_is_partial && lag != null) return `at least ${count(lag)}`;
  // Only a member that has not committed knows where it began.
  return Number(uncommitted) > 0 ? `up to ${count(String(BigInt(lag ?? 0) + BigInt(uncommitted)))}` : count(lag);
}

/** The order that the URL asks for. */
export const groupOrder = () =>
  /** @type {const} */ ({
    sort: param("sort") === "lag" ? "lag" : "id",
    order: param("order") === "desc" ? "desc" : "asc",
  });

/**
 * @param {import("../api.js").GroupSummary[]} rows
 * @param {import("../kit/query.js").Paging} paging
 * @param {import("../kit/dom.js").Child} empty
 */
export const groupTable = (rows, paging, empty) =>
  table({
    label: "Groups",
    rows,
    key: ({ id }) => id,
    paging,
    empty,
    columns: [
      { title: "Group", sort: "id", cell: ({ id }) => link(id, href`groups/${id}`) },
      { title: "State", cell: ({ state }) => groupState(state) },
      { title: "Protocol", wide: true, cell: ({ protocol }) => words(protocol) },
      { title: "Members", number: true, cell: ({ member_count }) => count(member_count) },
      { title: "Lag", sort: "lag", number: true, cell: groupLag },
      {
        title: "Topics",
        wide: true,
        cell: ({ topics }) =>
          row(
            topics.slice(0, TOPICS_SHOWN).map((name) => link(name, href`topics/${name}`)),
            topics.length > TOPICS_SHOWN && muted(`and ${topics.length - TOPICS_SHOWN} more`),
          ),
      },
    ],
  });
