// The cluster at a glance: its health in words, and plots of the last minutes.
import { all } from "../kit/api.js";
import { chart } from "../kit/chart.js";
import { html } from "../kit/dom.js";
import { byteRate, bytes, compact, count, duration, percent, plural } from "../kit/format.js";
import { icon } from "../kit/icons.js";
import { useApi, useQuery } from "../kit/query.js";
import { href, param, setParams } from "../kit/router.js";
import { empty, loaded, outdated, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, columns, link, page, muted, notice, segments, stats } from "../kit/ui.js";
import { clusterHealth } from "../parts/health.js";
import { problemTitle } from "../parts/nodes.js";

const REFRESH_MS = 2000;
const LISTS_MS = 10_000;
const TOP = 5;
/** @type {Record<string, [Finding["tone"], string]>} */
const OUTLIERS = {
  weaker_node: ["warn", "is less secured than the others"],
  quorum_rack: ["info", "is in a rack that can stop the cluster"],
};

export default function Overview() {
  const cluster = useApi("GET /cluster", {}, LISTS_MS).data;
  const health = clusterHealth.use();
  const load = useApi("GET /cluster/load", {}, REFRESH_MS);
  const top = /** @type {const} */ ({ load: true, services: false, order: "desc", limit: TOP });
  const busiest = useApi("GET /topics", { ...top, sort: "rate" }, LISTS_MS);
  const slowest = useApi("GET /topics", { ...top, sort: "lag" }, LISTS_MS);
  const topics = useQuery(() => all("GET /topics", { services: false }), [], LISTS_MS);
  const minutes = param("minutes") || "5";
  const [cores, silent] = [load.data?.cores, load.data?.silent_nodes ?? []];
  const known = health.error ? undefined : health.data;
  const hottest = cores?.toSorted((a, b) => b.busy - a.busy)[0];
  const own = topics.data;
  const allPartitions = known?.partitions;
  const partitions = own && sum(own.map((topic) => topic.partitions));
  return page(
    {
      title: "Overview",
      about: cluster && `Cluster ${cluster.cluster_id}, StreamBus ${cluster.release}`,
      actions: segments(
        "Time shown",
        [
          ["1", "1 min"],
          ["5", "5 min"],
          ["15", "15 min"],
        ],
        minutes,
        (chosen) => setParams({ minutes: chosen }),
      ),
    },
    health.data
      ? health.error
        ? verdict({ tone: "warn", title: "The health is unknown", advice: sentence(health.error) })
        : findingsOf(health.data).map(verdict)
      : card(
          {},
          loaded(health, () => null),
        ),
    outdated(topics, load),
    stats([
      {
        label: "Nodes in service",
        value: known ? `${known.nodes_in_service} of ${known.nodes}` : count(null),
        tone: known && known.nodes_in_service + known.nodes_removable.length < known.nodes ? "bad" : undefined,
      },
      { label: "Topics", value: count(busiest.data?.total) },
      {
        label: "Partitions",
        value: count(partitions),
        note: allPartitions && allPartitions !== partitions ? `${count(allPartitions)} with internal ones` : undefined,
      },
      { label: "Size of topics", value: bytes(own && sum(own.map((topic) => topic.size_bytes))) },
      { label: "Records/s", value: compact(load.data?.points.at(-1)?.records_in) },
      {
        label: "Disk space",
        value: bytes(cores && sum(cores.map((core) => core.disk_bytes))),
        note: "with replicas and reserves",
      },
      { label: "Busiest core", value: percent(hottest?.busy) },
    ]),
    load.data
      ? plots(load.data.points, Number(minutes))
      : !(health.error && !health.data) &&
          card(
            { title: "Throughput, latency and lag" },
            loaded(load, () => null),
          ),
    silent.length > 0 && muted(`The figures lack node ${silent.join(", ")}, which does not answer.`),
    columns(
      card(
        { title: "Busiest topics", actions: link("All topics", href`topics?sort=rate&order=desc`) },
        loaded(busiest, ({ items }) =>
          table({
            label: "Busiest topics",
            rows: items,
            empty: empty(
              "No topics yet",
              "Create one, or point a Kafka client at this cluster.",
              link("Go to topics", href`topics`),
            ),
            columns: [
              { title: "Topic", cell: ({ name }) => link(name, href`topics/${name}`) },
              { title: "In", number: true, cell: (topic) => byteRate(topic.bytes_in) },
              { title: "Out", number: true, cell: (topic) => byteRate(topic.bytes_out) },
            ],
          }),
        ),
      ),
      card(
        { title: "Most lag", actions: link("All groups", href`groups?sort=lag&order=desc`) },
        loaded(slowest, ({ items }) =>
          table({
            label: "Topics with the most lag",
            rows: items.filter(({ lag }) => Number(lag) > 0),
            empty: empty("No group is behind", "Topics appear here when their consumers lag.", undefined, "good"),
            columns: [
              { title: "Topic", cell: ({ name }) => link(name, href`topics/${name}/consumers`) },
              { title: "Lag of its slowest group", number: true, wide: true, cell: ({ lag }) => count(lag) },
            ],
          }),
        ),
      ),
    ),
  );
}

/**
 * Null if a figure is unknown.
 * @param {(number | null | undefined)[]} figures
 */
const sum = (figures) => (figures.some((one) => one == null) ? null : figures.map(Number).reduce((a, b) => a + b, 0));

/**
 * @param {import("../api.js").Routes["GET /cluster/load"]["answer"]["points"]} history
 * @param {number} minutes
 */
function plots(history, minutes) {
  const end = history.at(-1)?.time_ms ?? 0;
  const points = history.filter((point) => point.time_ms >= end - (minutes || 5) * 60_000);
  const times = points.map((point) => point.time_ms);
  /** @type {(name: string, field: keyof (typeof points)[number]) => { name: string, values: (number | null)[] }} */
  const line = (name, field) => ({
    name,
    values: points.map((point) => (point[field] == null ? null : Number(point[field]))),
  });
  const [flow, latency] = [
    [line("In", "bytes_in"), line("Out", "bytes_out")],
    [line("p99", "produce_p99_ms"), line("p50", "produce_p50_ms")],
  ];
  return columns(
    card(
      { title: "Throughput" },
      chart({ label: "Throughput", times, series: flow, format: byteRate, binary: true, least: 1024 }),
    ),
    card(
      { title: "Produce latency" },
      chart({ label: "Produce latency", times, series: latency, format: duration, least: 1 }),
    ),
    card(
      { title: "Consumer lag", about: "Of the committed offsets of all groups, also those hidden from you." },
      points.some((point) => point.lag_is_partial) &&
        notice("warn", "This may be too low", "A leader has not answered, or groups are past metrics.groups_max."),
      chart({ label: "Consumer lag", times, series: [line("Records", "lag")], format: compact }),
    ),
  );
}

/** @typedef {{ tone: "good" | "warn" | "bad" | "info", title: string, advice: string, next?: [string, string] }} Finding */

/**
 * What is wrong, the worst first, each with the next step.
 * @param {import("../api.js").ClusterHealth} health
 * @returns {Finding[]}
 */
function findingsOf({
  healthy,
  has_controller,
  nodes_down,
  nodes_removable,
  slow_disks,
  problems,
  outliers,
  leaderless,
  under_replicated,
  reassigning,
  details,
}) {
  /** @param {Record<string, number[]>} topics */
  const listed = (topics) => Object.keys(topics).sort((a, b) => Number(a[0] === "_") - Number(b[0] === "_"));
  /** @param {Record<string, number[]>} topics */
  const names = (topics) => {
    const sorted = listed(topics);
    return sorted.slice(0, 3).join(", ") + (sorted.length > 3 ? ` and ${plural(sorted.length - 3, "more topic")}` : "");
  };
  /** @type {(topics: Record<string, number[]>) => [string, string] | undefined} */
  const firstOf = (topics) =>
    listed(topics).map(
      (name) => /** @type {[string, string]} */ (["See partitions", href`topics/${name}/partitions`]),
    )[0];
  /** @type {Finding[]} */
  const found = [];
  /** @type {(tone: Finding["tone"], title: string, advice: string, next?: [string, string]) => unknown} */
  const add = (tone, title, advice, next) => found.push({ tone, title, advice, next });

  if (!has_controller) {
    add(
      "bad",
      "The cluster has no controller",
      "Most voters are down, or this node cannot reach them. Start them, or mend the network.",
      ["See nodes", href`nodes`],
    );
  }
  if (leaderless) {
    add(
      "bad",
      `No leader for ${plural(leaderless, "partition")}`,
      `Clients cannot use them, in ${names(details.leaderless)}. Start a node that has their replicas.`,
      firstOf(details.leaderless),
    );
  }
  for (const node of nodes_down.filter((node) => !nodes_removable.includes(node))) {
    add("bad", `Node ${node} is down`, "Start it again, and it catches up by itself. If it is lost, decommission it.", [
      `See node ${node}`,
      href`nodes/${node}`,
    ]);
  }
  for (const problem of problems) {
    const { node, severe, message } = problem;
    add(severe ? "bad" : "warn", problemTitle(problem), sentence(message), [`See node ${node}`, href`nodes/${node}`]);
  }
  for (const node of slow_disks) {
    add("warn", `Node ${node} has a slow disk`, "Other nodes lead its partitions meanwhile. Check its disk.", [
      `See node ${node}`,
      href`nodes/${node}`,
    ]);
  }
  if (under_replicated) {
    const advice =
      nodes_down.length > nodes_removable.length
        ? "Stop no other node until they are in sync."
        : "If they do not catch up, look for a slow disk or network.";
    add(
      "warn",
      `Replicas are behind in ${plural(under_replicated, "partition")}`,
      `They belong to ${names(details.under_replicated)}. ${advice}`,
      firstOf(details.under_replicated),
    );
  }
  for (const node of nodes_removable) {
    add("info", `Node ${node} has stopped, and is empty`, "Remove it from the cluster, unless you still need it.", [
      `Remove node ${node}`,
      href`nodes/${node}`,
    ]);
  }
  if (found.length === 0 && healthy)
    add("good", "The cluster is healthy", "All nodes run, every partition has a leader, and all replicas are in sync.");
  if (found.length === 0)
    add("warn", "The cluster is not healthy", "The details need the right to describe the cluster. Ask an admin.");
  for (const { node, code, message } of outliers) {
    const [tone, title] = OUTLIERS[code] ?? ["info", "has something slow"];
    add(tone, `Node ${node} ${title}`, sentence(message), [`See node ${node}`, href`nodes/${node}`]);
  }
  if (reassigning)
    add("info", `Moving ${plural(reassigning, "partition")}`, "Clients go on meanwhile.", [
      "See progress",
      href`nodes/rebalance`,
    ]);
  return found;
}

/** @param {Finding} finding */
const verdict = ({ tone, title, advice, next }) => html`
  <section class="verdict ${tone}">
    <span class="verdict-icon">${icon(tone)}</span>
    <div><h2>${title}</h2><p>${advice}</p></div>
    ${next && html`<a class="button" href=${next[1]}>${next[0]}</a>`}
  </section>
`;
