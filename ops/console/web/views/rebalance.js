// Spreads replicas and leaders over the nodes, and shows the partitions that move.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { count, plural } from "../kit/format.js";
import { useApi, usePages } from "../kit/query.js";
import { href } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, changeButton, link, meter, notice } from "../kit/ui.js";
import { nodesPage, useProgress } from "../parts/nodes.js";

const REFRESH_MS = 2000;

export default function Rebalance() {
  const status = useApi("GET /cluster/rebalance", {}, REFRESH_MS);
  const moving = usePages("GET /reassignments", {}, REFRESH_MS);
  const progress = useProgress(status.data && status.data.moves_left + status.data.reassigning);
  return nodesPage(
    card(
      {
        title: "Balance",
        about: "A rebalance gives all nodes and cores a like share of replicas and leaders.",
        actions: status.data?.running
          ? changeButton("Stop", stop)
          : changeButton("Plan a rebalance", plan, { kind: "primary" }),
      },
      loaded(status, ({ running, balanced, moves_left, reassigning, error }) => [
        error && notice("bad", "The rebalance has stopped", error),
        running || reassigning > 0
          ? html`<div class="job">${count(reassigning)} moving, ${count(moves_left)} waiting${meter(progress, "Progress")}</div>`
          : balanced
            ? notice("good", "The cluster is balanced", "Nothing needs to move.")
            : notice(
                "info",
                "The cluster is not balanced",
                `A rebalance would make ${plural(moves_left, "move")}. You see the plan first.`,
              ),
      ]),
    ),
    card(
      { title: "Partitions that move" },
      loaded(moving, ({ items }) =>
        table({
          label: "Partitions that move",
          rows: items,
          paging: moving.paging,
          empty: empty(
            "No partition is moving",
            "Moves appear here during a rebalance or a decommissioning.",
            undefined,
            "transactions",
          ),
          columns: [
            {
              title: "Partition",
              cell: ({ topic, partition }) => link(`${topic} / ${partition}`, href`topics/${topic}/partitions`),
            },
            { title: "From brokers", cell: ({ removing }) => removing.join(", ") },
            { title: "To brokers", cell: ({ adding }) => adding.join(", ") },
            { title: "", cell: (move) => changeButton("Cancel move", () => cancel(move), { small: true }) },
          ],
        }),
      ),
    ),
  );
}

function plan() {
  const change = (/** @type {number} */ before, /** @type {number} */ after) => `${count(before)} → ${count(after)}`;
  openForm({
    title: "Rebalance the cluster",
    about: "Replicas are copied before the old ones go, so clients go on meanwhile.",
    preview: async () => {
      const { moves, nodes, notes } = await api("POST /cluster/rebalance", { dry_run: true });
      return [
        notice(
          "info",
          moves.length > 0 ? `${plural(moves.length, "partition")} will move` : "Nothing needs to move",
          notes.join(" "),
        ),
        table({
          label: "Plan",
          rows: nodes,
          columns: [
            { title: "Node", cell: ({ node }) => `Node ${node}` },
            { title: "Replicas", number: true, cell: ({ before, after }) => change(before.replicas, after.replicas) },
            { title: "Leaders", number: true, cell: ({ before, after }) => change(before.leaders, after.leaders) },
          ],
        }),
      ];
    },
    previewAction: "Plan",
    action: "Rebalance",
    submit: () =>
      api("POST /cluster/rebalance").then(({ moves }) => (moves.length > 0 ? "The rebalance has begun." : undefined)),
  });
}

function stop() {
  openForm({
    title: "Stop the rebalance?",
    about: "Moves that have begun will finish, and no further ones begin.",
    action: "Stop the rebalance",
    submit: () => api("DELETE /cluster/rebalance").then(() => "The rebalance is stopped."),
  });
}

/** @param {import("../api.js").Reassignment} move */
function cancel({ topic, partition }) {
  openForm({
    title: `Cancel the move of ${topic} / ${partition}?`,
    about: "The partition keeps the replicas that it had.",
    action: "Cancel move",
    submit: () =>
      api("DELETE /reassignments/{topic}/{partition}", { topic, partition }).then(() => "The move is cancelled."),
  });
}
