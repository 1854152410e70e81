import assert from "node:assert/strict";
import { Cluster, until } from "../cluster.js";
import { pushQueueTime } from "../wire.js";

export async function a_slow_client_is_shown_with_its_metrics(visitor, { binary }) {
  const open = new Cluster(binary, { open: true });
  try {
    await open.start(1);
    await visitor.page.goto(open.nodes[0].url);
    await visitor.follow("Clients");
    await visitor.see("No client has pushed metrics");
    open.command("client", "subscribe", "all");
    await until("the push is kept", async () => {
      await pushQueueTime(open.nodes[0].kafka, 250);
      return (await open.api("GET /clients")).total === 1;
    });
    await visitor.row("Clients", "test", "Its queue").waitFor();
    assert.equal(await visitor.page.getByText("This is not complete").count(), 0);
    await visitor.check("clients");
    await visitor.click("Details");
    await visitor.see("record.queue.time.avg");
    await visitor.check("client");
    await visitor.page.goto("about:blank");
  } finally {
    open.stop();
  }
}
