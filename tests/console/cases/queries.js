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
  await visitor.figure("Written", "2 in all");
  await visitor.click("Pause");
  await visitor.submit("Pause query");
  await visitor.see("It is paused");
  await visitor.see("the button Resume lets it go on");
  await visitor.figure("Read", "2 in all");
  await visitor.figure("Written", "2 in all");
  assert.equal((await cluster.api("GET /queries/copy")).state, "paused");
  await visitor.open("topics/tips-copy");
  await visitor.figure("Records", `up to ${(await cluster.api("GET /topics/tips-copy")).records}`);
  await visitor.open("topics?search=copy");
  await visitor.row("Topics", "tips-copy").waitFor();
  assert.equal(await visitor.row("Topics", "_query.").count(), 0);
  await visitor.open("topics?search=copy&internal=1");
  await visitor.row("Topics", "_query.copy.rejected").waitFor();
  await cluster.api("DELETE /queries/copy");
  await visitor.open("queries");
  await visitor.see("No stored queries");
}

export async function results_show_all_columns_or_say_so_and_null_is_no_text(visitor, cluster) {
  await cluster.api("POST /topics", { name: "broad", partitions: 1 });
  const run = async (fields) => {
    const row = Object.fromEntries(Array.from({ length: fields }, (_, index) => [`f${index}`, index]));
    await cluster.api("POST /topics/broad/records", {
      records: [{ value: JSON.stringify({ ...row, f0: "NULL", f1: null }) }],
    });
    await visitor.click("Run");
  };
  await visitor.open("queries");
  await visitor.fill({ SELECT: "SELECT * FROM broad" });
  await run(45);
  await visitor.see("Complete. 1 row");
  const cells = visitor.row("Results").locator("td");
  assert.equal(await cells.count(), 45);
  assert.equal(await cells.locator(".absent").count(), 1);
  assert.deepEqual((await cells.allInnerTexts()).slice(0, 2), ["NULL", "null"]);
  await run(205);
  await visitor.see("These are the first 200 of 205 columns");
}

export async function an_error_is_at_the_line_that_was_typed(visitor) {
  visitor.expectError(/status of 400/);
  await visitor.open("queries");
  await visitor.click("Store as query");
  await visitor.fill({ Name: "broken", Sink: "nothing", SELECT: "SELECT id\nFROM orders WHERE nope(id)" });
  await visitor.click("Create query");
  await visitor.see("Line 2, column 19");
}
