import assert from "node:assert/strict";
import { until } from "../cluster.js";
import { MARKUP } from "../visitor.js";

export async function the_list_searches_and_sorts_by_size_rate_and_lag(visitor, cluster) {
  const first = (name) => visitor.row("Topics").first().filter({ hasText: name }).waitFor();
  await cluster.api("POST /topics", { name: "bulk", partitions: 52, replication_factor: 1 });
  await cluster.api("POST /topics/bulk/records", { records: Array(5).fill({ value: "x".repeat(900_000) }) });
  await visitor.open("topics");
  const names = (await cluster.api("GET /topics?services=false")).items.map(({ name }) => name).sort();
  await first(names[0]);
  await visitor.click("Name");
  await first(names.at(-1));
  await visitor.click("Local size");
  await first("bulk");
  await visitor.click("Lag");
  await first("page-views");
  await visitor.check("topics");
  await visitor.open("topics/bulk/partitions");
  await visitor.click("Next page");
  await visitor.see("51–52 of 52");
  await visitor.row("Partitions", "Partition 51").waitFor();
  await visitor.click("Previous page");
  await visitor.row("Partitions", "Partition 49").waitFor();
  await visitor.follow("Topics");
  await cluster.api("DELETE /topics/bulk");
  await visitor.click("Rate in");
  await first(/page-views.*iB\/s/);

  await visitor.fill({ "Search topics": MARKUP });
  await visitor.see("No topic has this in its name");
  await visitor.fill({ "Search topics": "pri" });
  await first("prices");
  await visitor.page.reload();
  await first("prices");
  assert.equal(await visitor.row("Topics").count(), 1);
}

export async function a_topic_is_created_changed_trimmed_and_deleted(visitor, cluster) {
  visitor.expectError(/status of 400.*topics\?/);
  visitor.expectError(/status of 404.*topics\/returns/);
  await visitor.open("topics");
  await visitor.click("Create topic");
  await visitor.fill({ Name: MARKUP, Partitions: "2", Retention: "1 day" });
  await visitor.click("Create");
  await visitor.see("That did not work");
  await visitor.check("topic-create");
  await visitor.fill({ Name: "returns" });
  await visitor.submit("Create");
  await visitor.see("No records here");

  await visitor.follow("Settings");
  const retention = visitor.row("Settings").filter({ has: visitor.page.getByText("retention.ms", { exact: true }) });
  await retention.filter({ hasText: /\(1 d\).*\(7 d\)/ }).waitFor();
  await visitor.check("topic-settings");
  await retention.getByRole("button", { name: "Edit" }).click();
  await visitor.fill({ Value: "7200000" });
  await visitor.submit("Save");
  await retention.filter({ hasText: "(2 h)" }).getByRole("button", { name: "Reset" }).click();
  await visitor.submit("Reset");
  await until(
    "the setting is gone",
    async () => !("retention.ms" in (await cluster.api("GET /topics/returns")).settings),
  );

  await cluster.api("POST /topics/returns/records", { records: Array(10).fill({ value: "x", partition: 1 }) });
  await visitor.click("Resize");
  await visitor.fill({ Partitions: "3" });
  await visitor.submit("Resize");
  await visitor.follow("Partitions");
  await visitor.row("Partitions", "Partition 2", "Node 0", "Node 1", "Node 2").waitFor();
  await visitor.check("topic-partitions");
  await visitor.row("Partitions", "Partition 1").getByRole("button", { name: "Trim" }).click();
  await visitor.fill({ "Delete records before offset": "4" });
  await visitor.click("Preview");
  await visitor.see("Up to 4 records will be deleted");
  assert.equal((await cluster.api("GET /topics/returns/partitions/1")).start_offset, 0);
  await visitor.submit("Delete records");
  assert.equal((await cluster.api("GET /topics/returns/partitions/1")).start_offset, 4);

  await visitor.click("Delete");
  await visitor.fill({ "Type returns to confirm": "return" });
  assert.ok(await visitor.dialog.getByRole("button", { name: "Delete topic" }).isDisabled());
  await visitor.fill({ "Type returns to confirm": "returns" });
  await visitor.submit("Delete topic");
  await visitor.open("topics/returns");
  await visitor.see("Not found");
  await visitor.open("topics/orders/consumers");
  await visitor.row("Groups", "billing", "180").waitFor();
}

export async function a_tiered_topic_shows_both_tiers_and_its_problem(visitor, cluster) {
  await cluster.api("POST /topics", { name: "history", partitions: 2, settings: { "remote.storage.enable": "true" } });
  await cluster.api("POST /topics/history/records", { records: [{ value: "x".repeat(5000) }] });
  await visitor.open("topics/history/partitions");
  await visitor.see(/In the store\s*[\d.]+\sKiB/);
  await visitor.page.route(/\/history\/tiers/, async (route) => {
    const json = await (await route.fetch()).json();
    Object.assign(json.items[0], { state: "failing", problem: MARKUP });
    Object.assign(json.items[1], { state: "stalled", waiting_bytes: 100, waiting_ms: 720_000 });
    await route.fulfill({ json });
  });
  await visitor.see(`Partition 0: ${MARKUP}`);
  await visitor.see("Uploads are overdue in 1 partition");
  await visitor.see(/Oldest waiting byte\s*12/);
  await visitor.check("topic-tiers");
  await visitor.page.unrouteAll({ behavior: "wait" });
  await visitor.follow("Topics");
  await cluster.api("DELETE /topics/history");
}

export async function a_view_is_created_read_and_gets_other_keys(visitor, cluster) {
  await cluster.api("POST /topics", { name: "quotes", partitions: 1 });
  const records = ["ACME", "INIT"].map((key) => ({ key, value: `price of ${key}` }));
  await cluster.api("POST /topics/quotes/records", { records });
  await visitor.open("topics/quotes");
  await visitor.click("Create view");
  await visitor.fill({ Name: "my-quotes", Keys: "ACME" });
  await visitor.submit("Create");
  await visitor.see("View of quotes");
  await visitor.see("price of ACME");
  assert.equal(await visitor.page.getByText("price of INIT").count(), 0);
  assert.equal(await visitor.page.getByRole("button", { name: "Produce" }).count(), 0);
  await visitor.check("topic-view");

  await visitor.click("Change keys");
  await visitor.fill({ Add: "INIT", Remove: "ACME" });
  await visitor.submit("Change");
  await visitor.page.reload();
  await visitor.see("price of INIT");
  await visitor.follow("quotes");
  await visitor.see("my-quotes");
  await visitor.check("topic-with-views");
  await visitor.open("topics");
  await cluster.api("DELETE /topics/quotes");
}
