// Every core of the cluster as a tile, and the partitions on the chosen one.
import { h, html, useRef } from "../kit/dom.js";
import { byteRate, compact, count, percent, plural } from "../kit/format.js";
import { useApi } from "../kit/query.js";
import { href, param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, link, meter, muted, segments } from "../kit/ui.js";

/** @typedef {import("../api.js").Routes["GET /cluster/load"]["answer"]["cores"][number]} Core */

const REFRESH_MS = 2000;
/** The classes heat-0 to heat-5. */
const LEVELS = 6;
/**
 * The hottest colour stands for at least `full`, so that an idle cluster looks cool.
 * @type {{ id: string, name: string, of: (core: Core) => number, format: (value: number) => string, full: number }[]}
 */
const MEASURES = [
  { id: "cpu", name: "CPU", of: (core) => core.busy, format: percent, full: 1 },
  { id: "in", name: "In", of: (core) => core.bytes_in, format: byteRate, full: 1024 },
  { id: "out", name: "Out", of: (core) => core.bytes_out, format: byteRate, full: 1024 },
  { id: "requests", name: "Requests", of: (core) => core.requests, format: (value) => `${compact(value)}/s`, full: 10 },
  { id: "leaders", name: "Leaders", of: (core) => core.leaders, format: count, full: 5 },
];

/** @param {{ nodes: number[] }} props */
export function HeatMap({ nodes }) {
  const load = useApi("GET /cluster/load", { since_ms: Number.MAX_SAFE_INTEGER }, REFRESH_MS);
  const measure = MEASURES.find(({ id }) => id === param("measure")) ?? MEASURES[0];
  const cores = load.data?.cores.filter(({ node }) => nodes.includes(node)) ?? [];
  const idOf = (/** @type {Core} */ { node, core }) => `${node}.${core}`;
  // The first choice is the hottest core. It stays, so that the table does not jump.
  const first = useRef("");
  if (!first.current && cores.length > 0)
    first.current = idOf(cores.toSorted((a, b) => measure.of(b) - measure.of(a))[0]);
  const chosen = cores.find((core) => idOf(core) === (param("core") || first.current));
  const values = cores.map(measure.of);
  // Only a core far above the mean is hottest, so an even load looks calm. A CPU is hottest when it is full.
  const mean = values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length);
  const full = Math.max(measure.full, ...values, measure.id === "cpu" ? 0 : 2.5 * mean);

  /** @param {Core} core */
  const tile = (core) => {
    const value = measure.format(measure.of(core));
    return html`<button
      type="button"
      class="tile heat-${Math.round((measure.of(core) / full) * (LEVELS - 1))}"
      aria-pressed=${core === chosen}
      onClick=${() => setParams({ core: idOf(core) })}
    >
      <span class="hidden">Node ${core.node}</span> <small>Core ${core.core}</small> <strong>${value}</strong>
    </button>`;
  };
  const line = (/** @type {number} */ node) => {
    const own = cores.filter((core) => core.node === node);
    return html`<div class="heat-row">
      ${link(`Node ${node}`, href`nodes/${node}`)}
      <div class="tiles">${own.length > 0 ? own.map(tile) : html`<span class="tile silent">No answer</span>`}</div>
    </div>`;
  };
  const choices = MEASURES.map(({ id, name }) => /** @type {[string, string]} */ ([id, name]));
  return html`<div class="columns">
    ${card(
      {
        title: "Heat map",
        about: "Choose a core.",
        actions: segments("Measure", choices, measure.id, (id) => setParams({ measure: id })),
      },
      loaded(
        load,
        () => html`<div class="heat-map">
        ${nodes.map(line)}
        <div class="heat-scale muted">
          ${measure.format(0)}
          ${Array.from({ length: LEVELS }, (_, level) => html`<i class="heat-${level}" />`)}
          ${measure.format(full)}
        </div>
      </div>`,
      ),
    )}
    ${chosen && h(CorePartitions, { chosen, key: idOf(chosen) })}
  </div>`;
}

/** @param {{ chosen: Core }} props */
function CorePartitions({ chosen: { node, core, busy, connections, leaders, replicas } }) {
  const partitions = useApi("GET /nodes/{node}/cores/{core}/partitions", { node, core }, 2 * REFRESH_MS);
  return card(
    {
      title: `Partitions on node ${node}, core ${core}`,
      about:
        `${percent(busy)} busy, ` +
        [plural(leaders, "leader"), plural(replicas, "replica"), plural(connections, "connection")].join(", "),
    },
    loaded(partitions, ({ items, whole_node }) => {
      const most = Math.max(1, ...items.map((one) => one.records_in ?? 0));
      return [
        whole_node &&
          html`<p>${muted("The listener does not show cores, so these are the partitions of the whole node.")}</p>`,
        table({
          label: "Partitions on the core",
          rows: items,
          pageRows: 5,
          empty: empty(
            "No partitions on this core",
            "A rebalance spreads partitions over all cores.",
            link("Plan a rebalance", href`nodes/rebalance`),
          ),
          columns: [
            {
              title: "Partition",
              cell: ({ topic, partition }) => link(`${topic} / ${partition}`, href`topics/${topic}/partitions`),
            },
            { title: "Role", cell: ({ leads }) => (leads ? badge("Leader", "info") : badge("Follower")) },
            {
              title: "Load",
              cell: ({ records_in }) => meter((records_in ?? 0) / most, "Share of the busiest partition"),
            },
            { title: "Records/s", number: true, cell: ({ records_in }) => compact(records_in) },
          ],
        }),
      ];
    }),
  );
}
