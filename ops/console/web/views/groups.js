// The list of consumer groups.
import { searchBox } from "../kit/form.js";
import { usePages } from "../kit/query.js";
import { param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { card, page, segments, toolbar } from "../kit/ui.js";
import { groupOrder, groupTable } from "../parts/groups.js";

export default function Groups() {
  const [search, state] = [param("search"), param("state")];
  const groups = usePages("GET /groups", { ...groupOrder(), search, state, partial: true }, 3000);
  const none =
    search || state
      ? empty("No group fits", "Try a shorter search, or all states.", undefined, "search")
      : empty("No groups to show", "A group appears when a consumer with a group.id connects, if you may describe it.");
  return page(
    {
      title: "Groups",
      about:
        "Consumers that share the partitions of their topics. Lag counts the records that they have yet to commit.",
    },
    card(
      {},
      toolbar(
        searchBox("Search groups"),
        segments(
          "State",
          [
            ["", "All"],
            ["Stable", "Stable"],
            ["Empty", "Empty"],
          ],
          state,
          (chosen) => setParams({ state: chosen }),
        ),
      ),
      loaded(groups, ({ items }) => groupTable(items, groups.paging, none)),
    ),
  );
}
