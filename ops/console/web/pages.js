// The views of the console and their places in the menu. A view is loaded when it is first opened.
import { session } from "./kit/session.js";

/**
 * A view gets the names of its path as properties.
 * @typedef {{ default: (names: any) => import("./kit/dom.js").Child }} ViewModule
 */

/** @type {[string, () => Promise<ViewModule>][]} Paths under /ui/. The first that fits wins. */
export const VIEWS = [
  ["", () => import("./views/overview.js")],
  ["nodes", () => import("./views/nodes.js")],
  ["nodes/slow", () => import("./views/slow-requests.js")],
  ["nodes/rebalance", () => import("./views/rebalance.js")],
  ["nodes/settings", () => import("./views/cluster-settings.js")],
  ["nodes/:node/:tab?", () => import("./views/node.js")],
  ["topics", () => import("./views/topics.js")],
  ["topics/:topic/:tab?", () => import("./views/topic.js")],
  ["groups", () => import("./views/groups.js")],
  ["groups/:group/:tab?", () => import("./views/group.js")],
  ["clients", () => import("./views/clients.js")],
  ["transactions", () => import("./views/transactions.js")],
  ["queries/:name?", () => import("./views/queries.js")],
  ["mirrors/:name?", () => import("./views/mirrors.js")],
  ["schemas", () => import("./views/schemas.js")],
  ["schemas/:subject", () => import("./views/subject.js")],
  ["security", () => import("./views/users.js")],
  ["security/acls", () => import("./views/acls.js")],
  ["security/explain", () => import("./views/explain.js")],
  ["security/audit", () => import("./views/audit.js")],
  ["tenants", () => import("./views/tenants.js")],
  ["tenants/:id", () => import("./views/tenant.js")],
];

/** @type {{ section: string, name: string, path: string, icon: import("./kit/icons.js").IconName }[]} */
const MENU = [
  { section: "Cluster", name: "Overview", path: "", icon: "overview" },
  { section: "Cluster", name: "Nodes and cores", path: "nodes", icon: "nodes" },
  { section: "Data", name: "Topics", path: "topics", icon: "topics" },
  { section: "Data", name: "Groups", path: "groups", icon: "groups" },
  { section: "Data", name: "Clients", path: "clients", icon: "clock" },
  { section: "Data", name: "Transactions", path: "transactions", icon: "transactions" },
  { section: "Data", name: "Schemas", path: "schemas", icon: "schemas" },
  { section: "Data", name: "Queries", path: "queries", icon: "queries" },
  { section: "Data", name: "Mirrors", path: "mirrors", icon: "mirrors" },
  { section: "Access", name: "Security", path: "security", icon: "security" },
  { section: "Access", name: "Tenants", path: "tenants", icon: "tenants" },
];

/** These pages need no right on the cluster, which the users of a tenant never have. */
const OF_EVERYBODY = ["topics", "groups", "clients", "transactions", "schemas", "queries", "security"];

/** The entries of the menu for who is logged in. */
export const ownMenu = () => MENU.filter(({ path }) => session.value?.sees_cluster || OF_EVERYBODY.includes(path));
