// The list of topics. The server searches, sorts and makes the pages.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { fields, input, nameInput, numberOf, pairsOf, searchBox, select, textarea, toggle } from "../kit/form.js";
import { byteRate, bytes, count } from "../kit/format.js";
import { usePages } from "../kit/query.js";
import { href, navigate, param } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, changeButton, link, page, row, toolbar } from "../kit/ui.js";
import { topicBadges } from "../parts/topics.js";

const SORTS = /** @type {const} */ (["name", "partitions", "size", "rate", "lag"]);
const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];

export default function Topics() {
  const search = param("search");
  const sort = SORTS.find((name) => name === param("sort"));
  const order = param("order") === "desc" ? "desc" : "asc";
  const internal = Boolean(param("internal"));
  const topics = usePages("GET /topics", { search, sort, order, internal, services: internal, load: true }, 5000);
  const total = topics.data?.total;
  return page(
    {
      title: "Topics",
      about: total === undefined ? "Logs of records." : `${count(total)} ${search ? "found" : "in this cluster"}`,
      actions: changeButton("Create topic", create, { kind: "primary", icon: "plus" }),
    },
    card(
      {},
      toolbar(searchBox("Search topics"), toggle("Show internal topics", "internal")),
      loaded(topics, ({ items }) =>
        table({
          label: "Topics",
          rows: items,
          key: ({ name }) => name,
          paging: topics.paging,
          empty: search
            ? empty("No topic has this in its name", "Try a shorter search.", undefined, "search")
            : empty(
                "No topics to show",
                "Create the first one. If the cluster has topics, ask an admin for the right to describe them.",
              ),
          columns: [
            {
              title: "Name",
              sort: "name",
              cell: (topic) => row(link(topic.name, href`topics/${topic.name}`), topicBadges(topic)),
            },
            { title: "Partitions", sort: "partitions", number: true, cell: (topic) => count(topic.partitions) },
            { title: "Replicas", number: true, cell: (topic) => topic.replication_factor },
            { title: "Local size", sort: "size", number: true, cell: (topic) => bytes(topic.size_bytes) },
            { title: "Rate in", sort: "rate", number: true, cell: (topic) => byteRate(topic.bytes_in) },
            { title: "Rate out", number: true, cell: (topic) => byteRate(topic.bytes_out) },
            { title: "Lag", sort: "lag", number: true, cell: (topic) => count(topic.lag) },
          ],
        }),
      ),
    ),
  );
}

function create() {
  /** @type {[string, string][]} */
  const retentions = [
    ["", "Default"],
    [`${HOUR_MS}`, "1 hour"],
    [`${DAY_MS}`, "1 day"],
    [`${7 * DAY_MS}`, "7 days"],
    [`${30 * DAY_MS}`, "30 days"],
    ["-1", "Forever"],
  ];
  openForm({
    title: "Create a topic",
    fields: ({ policy }) => [
      nameInput("name", "Name", { hint: "Letters, digits, dots, hyphens and underscores." }),
      fields(
        input("partitions", "Partitions", { type: "number", min: 1, placeholder: "Default" }),
        input("replicas", "Replicas", { type: "number", min: 1, placeholder: "Default" }),
      ),
      fields(
        select("policy", "Cleanup", [
          ["", "Default"],
          ["delete", "Delete old records"],
          ["compact", "Keep the newest of each key"],
          ["compact,delete", "Both"],
        ]),
        select("retention", "Retention", retentions, { disabled: policy === "compact" }),
      ),
      textarea("settings", "More settings", {
        rows: 2,
        placeholder: "max.message.bytes=2000000",
        hint: "One NAME=VALUE a line.",
      }),
    ],
    action: "Create",
    submit: async ({ name, partitions, replicas, policy, retention, settings: more }) => {
      const chosen = Object.entries({ "cleanup.policy": policy, "retention.ms": retention }).filter(
        ([, value]) => value,
      );
      const settings = Object.fromEntries([...chosen, ...pairsOf(more)]);
      const made = await api(
        "POST /topics",
        {},
        { name, partitions: numberOf(partitions), replication_factor: numberOf(replicas), settings },
      );
      navigate(href`topics/${made.name}`);
      return `The topic ${made.name} is created.`;
    },
  });
}
