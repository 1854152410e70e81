// The clients that push their metrics, and where each loses its time.
import { openDialog } from "../kit/dialog.js";
import { h, html } from "../kit/dom.js";
import { searchBox } from "../kit/form.js";
import { UNKNOWN, duration } from "../kit/format.js";
import { useApi } from "../kit/query.js";
import { param } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, facts, mono, muted, notice, page, row } from "../kit/ui.js";

/** @typedef {import("../api.js").ClientReport} Client */

const REFRESH_MS = 5000;
/** The name of each slow part, and what to look at. */
const PARTS = {
  queue: ["Its queue", "Records wait in the producer. Look at linger.ms, and whether it sends more than it can."],
  wire: ["The wire", "Requests take long. If the nodes show no slow requests, look at the network and the quotas."],
  loop: ["Its own loop", "The application is busy between two polls. Make it faster, or add consumers."],
};

export default function Clients() {
  const clients = useApi("GET /clients", { limit: 500, search: param("search") || undefined }, REFRESH_MS);
  return page(
    { title: "Clients", about: "The averages that clients push, the slowest client first." },
    card(
      { title: "Clients that push", actions: searchBox("Search by client id") },
      loaded(clients, (all) => [
        notices(all),
        table({
          label: "Clients",
          rows: all.items,
          empty: empty(
            "No client has pushed metrics",
            "With the setting clients.metrics, the command “streambus client subscribe” asks for them.",
          ),
          columns: [
            { title: "Client", cell: (one) => row(one.client_id, one.is_closed && badge("Closed")) },
            { title: "Slow in", cell: ({ slow_in }) => (slow_in ? badge(PARTS[slow_in][0], "warn") : muted("Nothing")) },
            { title: "Queue", number: true, cell: ({ figures }) => delay(figures.queue_ms) },
            { title: "Request", number: true, cell: ({ figures }) => delay(figures.request_ms) },
            { title: "Commit", number: true, wide: true, cell: ({ figures }) => delay(figures.commit_ms) },
            { title: "Polls", number: true, wide: true, cell: ({ figures }) => delay(figures.between_polls_ms) },
            { title: "User", wide: true, cell: user },
            {
              title: "",
              cell: (client) =>
                button("Details", () => openDialog({ title: client.client_id, size: "wide" }, h(Details, { client })), {
                  small: true,
                }),
            },
          ],
        }),
      ]),
    ),
  );
}

/** @param {number | null | undefined} ms */
const delay = (ms) => (typeof ms === "number" ? duration(ms) : UNKNOWN);

/** @param {Client} client */
const user = (client) => (client.tenant ? `${client.tenant}/${client.user}` : client.user);

/** @param {import("../api.js").ClientReports} all */
const notices = ({ items, total, fenced_nodes, full_nodes, nodes_without_metrics }) => [
  fenced_nodes.length > 0 &&
    notice("warn", `Node ${fenced_nodes.join(", ")} is out of service`, "Its clients are missing until they push again."),
  full_nodes.length > 0 &&
    notice("warn", `Node ${full_nodes.join(", ")} has dropped pushes`, "Subscribe to fewer metrics or clients."),
  nodes_without_metrics.length > 0 &&
    notice("info", `Node ${nodes_without_metrics.join(", ")} asks for no metrics`, "Start it with clients.metrics=true."),
  total > items.length && notice("info", `The slowest ${items.length} of ${total} clients`, "Search to find another."),
];

/** @param {{ client: Client }} props */
function Details({ client }) {
  const found = useApi("GET /clients", { instance_id: client.instance_id }, REFRESH_MS);
  const body = loaded(found, ({ items }) => {
    const one = items.find((other) => user(other) === user(client)) ?? client;
    return [
      one.slow_in && notice("warn", `Slow in: ${PARTS[one.slow_in][0].toLowerCase()}`, PARTS[one.slow_in][1]),
      one.problem && notice("warn", "Metrics are missing", one.problem),
      facts([
        ["Instance id", mono(one.instance_id)],
        ["Library", one.software || UNKNOWN],
        ["Address", one.address],
        ["Last push", `${duration(one.age_ms)} ago, to node ${one.node}`],
      ]),
      table({
        label: "Metrics",
        rows: one.metrics,
        pageRows: 15,
        empty: empty("No metrics", "Its last push had no values."),
        columns: [
          { title: "Metric", cell: ({ name }) => name.replace("org.apache.kafka.", ""), value: ({ name }) => name },
          { title: "Labels", cell: ({ labels }) => Object.entries(labels).map((pair) => badge(pair.join("="))) },
          { title: "Value", number: true, cell: ({ value }) => String(Math.round(value * 1000) / 1000) },
        ],
      }),
    ];
  });
  return html`<div class="dialog-body">${body}</div>`;
}
