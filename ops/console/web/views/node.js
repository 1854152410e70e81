// One node: its cores, its settings, and taking work from it.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { h, html } from "../kit/dom.js";
import { bytes, count, plural, words } from "../kit/format.js";
import { useApi } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { loaded, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, changeButton, columns, meter, notice, page, stats, tabs } from "../kit/ui.js";
import { HeatMap } from "../parts/heat-map.js";
import { freeSpace, nodeState, problemTitle, useProgress } from "../parts/nodes.js";
import { previewOf } from "../parts/preview.js";
import { Settings } from "../parts/settings.js";

const REFRESH_MS = 2000;

/** @param {{ node: string, tab?: string }} props */
export default function Node({ node: name, tab }) {
  const node = Number(name);
  const details = useApi("GET /nodes/{node}", { node }, REFRESH_MS);
  const own = details.data;
  return page(
    {
      title: `Node ${name}`,
      parent: ["Nodes and cores", href`nodes`],
      status: own && nodeState(details.error ? { state: "unknown" } : own),
      about: own?.host,
    },
    own
      ? [
          loaded(details, ({ problems }) =>
            problems.map((one) => notice(one.severe ? "bad" : "warn", problemTitle(one), sentence(one.message))),
          ),
          stats([
            { label: "Role", value: words(own.role) },
            { label: "Cores", value: count(own.cores.length || null) },
            { label: "Leaders", value: count(own.leaders) },
            { label: "Replicas", value: count(own.replicas) },
            { label: own.disks.length > 1 ? "Free on the fullest disk" : "Free space", value: freeSpace(own) },
          ]),
          own.disks.length > 1 && disks(own),
          tabs([
            ["Work", href`nodes/${node}`],
            ["Settings", href`nodes/${node}/settings`],
          ]),
          tab === "settings"
            ? h(Settings, {
                scope: "node",
                load: () => all("GET /nodes/{node}/settings", { node }),
                save: (settings, dry_run) => api("PATCH /nodes/{node}/settings", { node, dry_run }, { settings }),
              })
            : [columns(!own.removable && h(Maintenance, { own }), h(Decommission, { own })), h(HeatMap, { nodes: [node] })],
        ]
      : card(
          {},
          loaded(details, () => null),
        ),
  );
}

/** @param {import("../api.js").NodeView} node */
const disks = (node) =>
  card(
    { title: "Disks" },
    table({
      label: "Disks",
      rows: node.disks,
      key: (disk) => disk.path,
      columns: [
        { title: "Directory", wide: true, cell: (disk) => disk.path },
        { title: "Size", number: true, cell: (disk) => bytes(disk.total_bytes) },
        { title: "Free", number: true, cell: (disk) => bytes(disk.free_bytes) },
      ],
    }),
  );

/** @param {{ own: import("../api.js").NodeView }} props */
function Maintenance({ own: { node, state, leaders } }) {
  const safety = useApi("GET /nodes/{node}/restart-safety", { node }, REFRESH_MS);
  const progress = useProgress(leaders ?? 0);
  const isOn = state === "maintenance";
  const action = isOn ? "End maintenance" : "Begin maintenance";
  const ask = () =>
    openForm({
      title: `${action} of node ${node}?`,
      about: isOn
        ? "The node will lead partitions again."
        : "Other nodes take over the partitions that it leads. It keeps its replicas, and clients go on.",
      action,
      submit: async () => {
        await api(isOn ? "DELETE /nodes/{node}/maintenance" : "PUT /nodes/{node}/maintenance", { node });
        return `Maintenance of node ${node} has ${isOn ? "ended" : "begun"}.`;
      },
    });
  return card(
    {
      title: "Maintenance",
      about: "Hand over leadership before work on the machine.",
      actions: changeButton(action, ask, { disabled: state === "down" }),
    },
    isOn && job(leaders ? `It still leads ${plural(leaders, "partition")}.` : "It leads no partition.", progress),
    state === "down"
      ? notice("bad", "The node is down", "Start it again. If it is lost, decommission it.")
      : loaded(safety, ({ safe, reasons, warnings }) => {
          const why = [...reasons, ...warnings].map(({ message }) => html`<div>${sentence(message)}</div>`);
          if (!safe) return notice("bad", "Do not stop this node now", why);
          return why.length > 0
            ? notice("warn", "Stopping it has a cost", why)
            : notice("good", "It is safe to restart", "All partitions would stay available.");
        }),
  );
}

/** @param {{ own: import("../api.js").NodeView }} props */
function Decommission({ own: { node, state: nodeIs } }) {
  const status = useApi("GET /nodes/{node}/decommission", { node }, REFRESH_MS);
  const progress = useProgress(status.data?.replicas_left);
  const state = status.data?.state;
  const begin = () =>
    openForm({
      title: `Decommission node ${node}?`,
      about: "All its replicas move to other nodes. Clients go on meanwhile.",
      preview: async () => {
        const { moves } = await api("PUT /nodes/{node}/decommission", { node, dry_run: true });
        return notice("info", `${plural(moves?.length ?? 0, "replica")} will move`);
      },
      previewAction: "Check",
      action: "Decommission",
      danger: true,
      submit: () => api("PUT /nodes/{node}/decommission", { node }).then(() => `Node ${node} is being decommissioned.`),
    });
  const stop = () =>
    openForm({
      title: `Keep node ${node}?`,
      about: "No further replicas leave it, and its maintenance ends. A rebalance brings replicas back.",
      action: "Keep the node",
      submit: () => api("DELETE /nodes/{node}/decommission", { node }).then(() => `Node ${node} stays.`),
    });
  const remove = () =>
    openForm({
      title: `Remove node ${node} from the cluster?`,
      preview: () => api("DELETE /nodes/{node}", { node, dry_run: true }).then(previewOf),
      typeToConfirm: `node ${node}`,
      action: "Remove node",
      danger: true,
      submit: async () => {
        await api("DELETE /nodes/{node}", { node });
        navigate(href`nodes`);
        return `Node ${node} is removed.`;
      },
    });
  const isDone = state === "done";
  const actions = [
    state && !isDone && !status.data?.running && changeButton(state === "none" ? "Decommission" : "Continue", begin),
    (state === "moving" || (isDone && nodeIs !== "down")) && changeButton("Keep the node", stop),
    isDone && nodeIs === "down" && changeButton("Remove node", remove, { kind: "danger" }),
  ];
  return card(
    { title: "Decommissioning", about: "Move all replicas away, to remove the node.", actions },
    loaded(status, ({ replicas_left, keeps_last_copies, error }) => [
      error && notice("bad", "The job has stopped", sentence(error)),
      keeps_last_copies &&
        notice("bad", "It may have last copies", "Keep the node until the other replicas are back in sync."),
      state === "none" &&
        !keeps_last_copies &&
        notice("plain", `It holds ${plural(replicas_left, "replica")}`, "You see the plan before anything moves."),
      state === "moving" && job(`${plural(replicas_left, "replica")} left to move.`, progress),
      isDone &&
        notice(
          "good",
          "The node is empty",
          nodeIs === "down" ? "It has stopped. Remove it from the cluster." : "Stop its process, then remove it here.",
        ),
    ]),
  );
}

/** @type {(text: string, share: number) => import("../kit/dom.js").Child} */
const job = (text, share) => html`<div class="job">${text}${meter(share, "Progress")}</div>`;
