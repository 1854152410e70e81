// The list of consumer groups and share groups.
import { searchBox } from "../kit/form.js";
import { usePages } from "../kit/query.js";
import { param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { card, page, segments, toolbar } from "../kit/ui.js";
import { groupOrder, groupTable } from "../parts/groups.js";

export default function Groups() {
  const [search, state, protocol] = [param("search"), param("state"), param("protocol")];
  const groups = usePages("GET /groups", { ...groupOrder(), search, state, protocol, partial: true }, 3000);
  const none =
    search || state || protocol
      ? empty("No group fits", "Try a shorter search, or fewer filters.", undefined, "search")
      : empty("No groups to show", "A group appears when a consumer with a group.id connects, if you may describe it.");
  return page(
    {
      title: "Groups",
      about: "Consumers that read topics together. Lag counts the records that they have yet to commit or acknowledge.",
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
        segments(
          "Protocol",
          [
            ["", "Any"],
            ["classic", "Classic"],
            ["consumer", "Consumer"],
            ["share", "Share"],
            ["streams", "Streams"],
          ],
          protocol,
          (chosen) => setParams({ protocol: chosen }),
        ),
      ),
      loaded(groups, ({ items }) => groupTable(items, groups.paging, none)),
    ),
  );
}
