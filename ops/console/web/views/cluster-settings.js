// The settings that all nodes share.
import { all, api } from "../kit/api.js";
import { h } from "../kit/dom.js";
import { nodesPage } from "../parts/nodes.js";
import { Settings } from "../parts/settings.js";

export default function ClusterSettings() {
  return nodesPage(
    h(Settings, {
      scope: "cluster",
      load: () => all("GET /cluster/settings"),
      save: (settings, dry_run) => api("PATCH /cluster/settings", { dry_run }, { settings }),
    }),
  );
}
