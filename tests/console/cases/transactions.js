import assert from "node:assert/strict";
import { until } from "../cluster.js";
import { MARKUP } from "../visitor.js";
import { initProducer, writeWithoutCoordinator } from "../wire.js";

/** JavaScript's numbers would round this to ...992. */
const PRODUCER = "9007199254740993";

export async function a_hanging_transaction_is_found_and_aborted(visitor, cluster) {
  await cluster.api("POST /topics", { name: "ledger", partitions: 1, replication_factor: 3 });
  for (const id of ["checkout-1", MARKUP])
    await until("a producer has its id", () => initProducer(cluster.nodes[0].kafka, id));
  await until("the leader takes the record", async () => {
    const { leader } = await cluster.api("GET /topics/ledger/partitions/0");
    const cores = (await cluster.api("GET /nodes")).items.flatMap((node) => node.cores);
    return writeWithoutCoordinator(cores.find((core) => core.broker === leader).port, "ledger", PRODUCER);
  });

  await visitor.open("transactions");
  await visitor.see("No transaction hangs");
  await visitor.click("Any age");
  await visitor.row("Hanging transactions", "ledger", PRODUCER).waitFor();
  await visitor.check("transactions");
  await visitor.row("Transactional ids", MARKUP).getByRole("button").click();
  await visitor.see("Timeout");
  await visitor.click("Close");

  await visitor.click("Abort");
  await visitor.submit("Abort transaction");
  await visitor.see("No transaction hangs");
  assert.equal((await cluster.api("GET /hanging-transactions?older_than_ms=0")).total, 0);
}
