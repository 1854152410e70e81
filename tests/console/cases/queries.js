import assert from "node:assert/strict";
import { MARKUP } from "../visitor.js";

/** JavaScript's numbers would round this to ...992. */
const LARGE = "9007199254740993";

export async function a_select_shows_live_rows_and_becomes_a_query(visitor, cluster) {
  await cluster.api("POST /topics", { name: "tips", partitions: 1, replication_factor: 3 });
  const tip = (who, cents) =>
    cluster.api("POST /topics/tips/records", {
      records: [{ value: `{"who":${JSON.stringify(who)},"cents":${cents}}` }],
    });
  await tip(MARKUP, LARGE);

  await visitor.open("queries");
  await visitor.click("Both");
  await visitor.fill({ SELECT: "SELECT who, cents, {'all': [cents]} AS nested FROM tips" });
  await visitor.click("Run");
  await visitor.row("Results", MARKUP, `{"all":[${LARGE}]}`).waitFor();
  await tip("ann", 250);
  await visitor.row("Results", "ann", "250").waitFor();
  await visitor.check("queries");
  await visitor.click("Stop");

  await visitor.click("Store as query");
  await visitor.fill({ Name: "copy", Sink: "tips-copy" });
  await visitor.submit("Create query");
  await visitor.row("Tasks", "running").waitFor();
  await visitor.check("query");
  await visitor.click("Pause");
  await visitor.submit("Pause query");
  await visitor.see("It is paused");
  assert.equal((await cluster.api("GET /queries/copy")).state, "paused");
  await visitor.open("topics?search=copy");
  await visitor.row("Topics", "tips-copy").waitFor();
  assert.equal(await visitor.row("Topics", "_query.").count(), 0);
  await visitor.open("topics?search=copy&internal=1");
  await visitor.row("Topics", "_query.copy.rejected").waitFor();
  await cluster.api("DELETE /queries/copy");
  await visitor.open("queries");
  await visitor.see("No stored queries");
}
