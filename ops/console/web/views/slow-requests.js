// The latest slow requests of all nodes, and the stage in which each lost its time.
import { openDialog } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { isSought, searchBox } from "../kit/form.js";
import { UNKNOWN, duration, time } from "../kit/format.js";
import { refresh, useApi } from "../kit/query.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, facts, notice, row, toolbar } from "../kit/ui.js";
import { nodesPage } from "../parts/nodes.js";

/** @typedef {import("../api.js").Routes["GET /slow-requests"]["answer"]["items"][number]} Request */
/** @typedef {{ name: string, duration_ms: number }} Stage */

/** @type {Record<string, [number, string]>} The colour of each stage, and what it means if it is long. */
const STAGES = {
  parse: [1, "The batches are large or must be validated, or the lane is full."],
  hop: [4, "The partition is on another core, and that core is busy."],
  queue: [2, "An earlier commit, or an earlier request of the connection, takes long."],
  sync: [0, "The disk is slow."],
  replication: [3, "A follower or the network is slow."],
  wait: [5, "There were no records. This is normal."],
  read: [6, "The records come from the disk."],
  respond: [5, "The response names many partitions."],
};

export default function SlowRequests() {
  const slow = useApi("GET /slow-requests", { limit: 500 });
  const items =
    slow.data?.items.filter((request) => isSought(`${request.name} ${Object.values(request.attributes).join(" ")}`)) ??
    [];
  const totals = Object.keys(STAGES)
    .filter((name) => name !== "wait")
    .map((name) => ({
      name,
      duration_ms: items
        .flatMap(({ stages }) => stages)
        .reduce((sum, stage) => sum + (stage.name === name ? stage.duration_ms : 0), 0),
    }))
    .filter((stage) => stage.duration_ms > 0);
  return nodesPage(
    totals.length > 0 &&
      card(
        { title: "Where the time goes", about: `In the requests below, most time goes to ${advice(totals)}` },
        breakdown(totals),
      ),
    card(
      {},
      toolbar(
        searchBox("Search by request, topic or client"),
        html`<span class="end">${button("Refresh", refresh, { icon: "refresh" })}</span>`,
      ),
      loaded(slow, ({ silent_nodes }) => [
        silent_nodes.length > 0 &&
          notice("warn", `No answer from node ${silent_nodes.join(", ")}`, "Its requests are missing here."),
        table({
          label: "Slow requests",
          rows: items,
          pageRows: 15,
          empty: empty(
            "No slow requests",
            "A request appears here if it takes longer than the setting tracing.slow_request_ms.",
            undefined,
            "good",
          ),
          columns: [
            {
              title: "Request",
              cell: ({ name, error }) => row(name, error && badge(error, "bad")),
              value: ({ name }) => name,
            },
            {
              title: "Time",
              wide: true,
              cell: (request) => html`<span class="nowrap">${time(Date.parse(request.time))}</span>`,
              value: (request) => request.time,
            },
            { title: "Node", number: true, cell: ({ node }) => node },
            { title: "Topic", cell: ({ attributes }) => String(attributes["messaging.destination.name"] ?? UNKNOWN) },
            {
              title: "Took",
              number: true,
              cell: ({ duration_ms }) => duration(duration_ms),
              value: ({ duration_ms }) => duration_ms,
            },
            { title: "Stages", wide: true, cell: ({ stages }) => stages.length > 0 && bar(stages) },
            { title: "", cell: (request) => button("Details", () => show(request), { small: true }) },
          ],
        }),
      ]),
    ),
  );
}

/** @param {Stage} stage */
const colourOf = ({ name }) => `series-${STAGES[name]?.[0] ?? 5}`;

/** @param {Stage} stage */
const describe = ({ name, duration_ms }) => `${name} ${duration(duration_ms)}`;

/** @param {Stage[]} stages */
function advice(stages) {
  const { name } = stages.toSorted((a, b) => b.duration_ms - a.duration_ms)[0];
  return `the stage “${name}”. ${STAGES[name]?.[1] ?? ""}`;
}

/** @param {Stage[]} stages */
const bar = (stages) => html`<div class="stages" role="img" aria-label=${stages.map(describe).join(", ")}>
  ${stages.map((stage) => {
    const style = { flexGrow: stage.duration_ms * 1000 };
    return html`<i class=${colourOf(stage)} title=${describe(stage)} style=${style} />`;
  })}
</div>`;

/** @param {Stage[]} stages */
const breakdown = (stages) => html`<div class="job">
  ${bar(stages)}
  <div class="legend">${stages.map((stage) => html`<span class=${colourOf(stage)}><i />${describe(stage)}</span>`)}</div>
</div>`;

/** @param {Request} request */
function show({ name, node, time: began, duration_ms, stages, attributes }) {
  openDialog(
    { title: `${name} took ${duration(duration_ms)}`, size: "wide" },
    html`<div class="dialog-body">
      ${stages.length > 0 && [html`<p>Most time went to ${advice(stages)}</p>`, breakdown(stages)]}
      ${facts([
        ["Time", time(Date.parse(began), { millis: true })],
        ["Node", node],
        ...Object.entries(attributes).map(([key, value]) => /** @type {[string, string]} */ ([key, String(value)])),
      ])}
    </div>`,
  );
}
