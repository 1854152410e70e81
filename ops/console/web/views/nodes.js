// All nodes, and the heat map of their cores.
import { all } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { count, words } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { href } from "../kit/router.js";
import { loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, link, mono } from "../kit/ui.js";
import { HeatMap } from "../parts/heat-map.js";
import { freeSpace, nodeState, nodesPage } from "../parts/nodes.js";

export default function Nodes() {
  const nodes = useQuery(() => all("GET /nodes"), [], 3000);
  return nodesPage(
    nodes.data && h(HeatMap, { nodes: nodes.data.map(({ node }) => node) }),
    card(
      { title: "Nodes", about: "Open a node for maintenance and decommissioning." },
      loaded(nodes, (rows) =>
        table({
          label: "Nodes",
          rows,
          key: ({ node }) => node,
          columns: [
            { title: "Node", cell: ({ node }) => link(`Node ${node}`, href`nodes/${node}`), value: ({ node }) => node },
            { title: "State", cell: nodeState, value: ({ state }) => state },
            { title: "Role", cell: ({ role }) => words(role) },
            { title: "Rack", cell: ({ rack }) => rack ?? count(null) },
            { title: "Host", wide: true, cell: ({ host }) => mono(host ?? count(null)) },
            { title: "Free space", number: true, cell: freeSpace },
            { title: "Cores", number: true, cell: ({ cores }) => count(cores.length || null) },
            {
              title: "Leaders",
              number: true,
              cell: ({ leaders }) => count(leaders),
              value: ({ leaders }) => leaders ?? 0,
            },
            {
              title: "Replicas",
              number: true,
              cell: ({ replicas }) => count(replicas),
              value: ({ replicas }) => replicas ?? 0,
            },
          ],
        }),
      ),
    ),
  );
}
