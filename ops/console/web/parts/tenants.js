// What the views of tenants share.
import { input } from "../kit/form.js";
import { byteRate, bytes, count, duration, words } from "../kit/format.js";
import { badge } from "../kit/ui.js";

/** @typedef {import("../api.js").Routes["GET /tenants/{id}"]["answer"]} Tenant */
/**
 * @typedef {object} Quota
 * @property {keyof Tenant["quotas"]} name
 * @property {string} title
 * @property {(value: import("../kit/format.js").Amount) => string} format
 * @property {[string, number][]} [units] in which a limit can be entered
 */

/** @type {[string, number][]} */
const SIZES = [
  ["B", 1],
  ["KiB", 2 ** 10],
  ["MiB", 2 ** 20],
  ["GiB", 2 ** 30],
  ["TiB", 2 ** 40],
];
/** @type {[string, number][]} */
const TIMES = [
  ["ms", 1],
  ["seconds", 1000],
  ["minutes", 60_000],
  ["hours", 3_600_000],
  ["days", 86_400_000],
];

/** @type {Quota[]} */
export const QUOTAS = [
  {
    name: "bytes_per_second",
    title: "Throughput",
    format: byteRate,
    units: SIZES.map(([unit, size]) => [`${unit}/s`, size]),
  },
  { name: "records_per_second", title: "Records a second", format: count },
  { name: "requests_per_second", title: "Requests a second", format: count },
  { name: "stored_bytes", title: "Storage", format: bytes, units: SIZES },
  { name: "connections", title: "Connections", format: count },
  { name: "topics", title: "Topics", format: count },
  { name: "partitions", title: "Partitions", format: count },
  { name: "producers", title: "Producers", format: count },
  { name: "consumers", title: "Consumers", format: count },
  { name: "groups", title: "Groups", format: count },
  { name: "retention_ms", title: "Longest retention", format: duration, units: TIMES },
];

/** @param {number} share */
export const toneOf = (share) => (share >= 1 ? "bad" : share >= 0.8 ? "warn" : "info");

/** @param {string} status */
export const tenantStatus = (status) => badge(words(status), status === "active" ? "good" : "warn");

/** @param {string[]} admins */
export const adminsField = (admins) =>
  input("admins", "Admins", {
    value: admins.join(", "),
    hint: "Users of the tenant who manage its users and ACLs, with commas between them.",
  });

/** @param {string} text */
export const adminsOf = (text) =>
  text
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
