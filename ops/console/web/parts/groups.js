// What the views of groups share.
import { count } from "../kit/format.js";
import { href } from "../kit/router.js";
import { table } from "../kit/table.js";
import { badge, link, muted, row } from "../kit/ui.js";

const TOPICS_SHOWN = 3;

/** @param {string} state */
export const groupState = (state) =>
  badge(state, state === "Stable" ? "good" : state === "Empty" || state === "Dead" ? "plain" : "warn");

/** @param {import("../api.js").GroupSummary} group */
export const groupLag = ({ lag, lag_is_partial }) =>
  lag_is_partial && lag != null ? `at least ${count(lag)}` : count(lag);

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
      { title: "Group", cell: ({ id }) => link(id, href`groups/${id}`) },
      { title: "State", cell: ({ state }) => groupState(state) },
      { title: "Members", number: true, cell: ({ member_count }) => count(member_count) },
      { title: "Lag", number: true, cell: groupLag },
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
