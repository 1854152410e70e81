// The health of the cluster. The top bar asks for it, and the overview shows the same answer.
import { Store, html, useEffect } from "../kit/dom.js";
import { useApi } from "../kit/query.js";
import { href } from "../kit/router.js";

const REFRESH_MS = 2000;

/** @typedef {import("../kit/query.js").Query<import("../api.js").ClusterHealth>} HealthQuery */

export const clusterHealth = new Store(/** @type {HealthQuery} */ ({ pending: true }));

export function HealthBadge() {
  const query = useApi("GET /cluster/health", {}, REFRESH_MS);
  const { data, error } = query;
  useEffect(() => clusterHealth.set(query), [data, error]);
  if (!data) return null;
  const [tone, text] = error ? ["plain", "Unknown"] : verdictOf(data);
  return html`<a class="badge health ${tone}" href=${href``} aria-label="Cluster health: ${text}"><i />${text}</a>`;
}

/** @param {import("../api.js").ClusterHealth} health */
function verdictOf({ healthy, has_controller, leaderless, full_disks }) {
  if (healthy) return ["good", "Healthy"];
  if (!has_controller || leaderless) return ["bad", "Unavailable"];
  return full_disks.length > 0 ? ["bad", "Disk full"] : ["warn", "Degraded"];
}
