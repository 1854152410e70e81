// What the disks and the store have of a tiered topic.
import { all } from "../kit/api.js";
import { bytes, duration, plural } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { loaded } from "../kit/states.js";
import { notice, stats } from "../kit/ui.js";

/** @typedef {import("../api.js").TierView} Tier */

const REFRESH_MS = 3000;

/** @param {{ topic: string }} props */
export function Tiers({ topic }) {
  const tiers = useQuery(() => all("GET /topics/{topic}/tiers", { topic }), [topic], REFRESH_MS);
  return loaded(tiers, (items) => items.some(({ state }) => state !== "off") && [problems(items), figures(items)]);
}

/** @param {Tier[]} items */
function problems(items) {
  const [failing, stalled] = ["failing", "stalled"].map((state) => items.filter((one) => one.state === state));
  return [
    failing.length > 0 &&
      notice(
        "bad",
        `Tiered storage fails in ${plural(failing.length, "partition")}`,
        `Partition ${failing[0].partition}: ${failing[0].problem ?? "the cluster's operator sees the reason"}`,
      ),
    stalled.length > 0 &&
      notice(
        "warn",
        `Uploads are overdue in ${plural(stalled.length, "partition")}`,
        `Partition ${stalled[0].partition}: ${stalled[0].problem ?? "a slow store or an open transaction may be the cause"}`,
      ),
  ];
}

/** @param {Tier[]} items */
function figures(items) {
  const least = "missing" in items ? "at least " : "";
  /** @param {"local_bytes" | "remote_bytes" | "waiting_bytes"} field */
  const total = (field) => least + bytes(items.reduce((sum, one) => sum + one[field], 0));
  const waits = items.filter((one) => one.waiting_bytes > 0).map((one) => one.waiting_ms);
  const oldest = least || waits.length > 0 ? least + duration(Math.max(0, ...waits)) : "None";
  return stats([
    { label: "On the leaders' disks", value: total("local_bytes") },
    { label: "In the store", value: total("remote_bytes") },
    { label: "Waiting for upload", value: total("waiting_bytes") },
    { label: "Oldest waiting byte", value: items.some(({ state }) => state === "paused") ? "Paused" : oldest },
  ]);
}
