import assert from "node:assert/strict";
import { until } from "../cluster.js";

const DAY_MS = 86_400_000;

const setting = (visitor, name) =>
  visitor.row("Settings").filter({ has: visitor.page.getByText(name, { exact: true }) });

/** Creates a topic whose records are three days old. */
async function createAged(cluster, name, settings = {}) {
  await cluster.api("POST /topics", { name, partitions: 1, settings });
  const record = { key: "k", value: '{"n":1}', timestamp_ms: Date.now() - 3 * DAY_MS };
  await cluster.api(`POST /topics/${name}/records`, { records: Array(800).fill(record) });
}

export async function a_lower_retention_says_what_goes_before_it_is_saved(visitor, cluster) {
  const own = async () => (await cluster.api("GET /topics/aged")).settings;
  await createAged(cluster, "aged");
  await cluster.api("POST /groups/archivers/seek", { to: "300", topics: ["aged"] });

  await visitor.open("nodes/settings");
  await visitor.fill({ "Search settings": "log.retention.ms" });
  await setting(visitor, "log.retention.ms").getByRole("button", { name: "Edit" }).click();
  await visitor.fill({ Value: "2d" });
  await visitor.click("Save");
  await visitor.see(/Up to \d+ records will be deleted from .*aged/);
  await visitor.click("Cancel");

  await visitor.open("topics/aged/settings");
  await setting(visitor, "retention.ms").getByRole("button", { name: "Edit" }).click();
  await visitor.fill({ Value: "30" });
  await visitor.see("30 ms");
  await visitor.fill({ Value: "1d" });
  await visitor.click("Save");
  await visitor.see("Up to 800 records will be deleted from topic aged");
  await visitor.see("retention.ms will be 1 day");
  await visitor.see("Group archivers reads aged, and loses up to 500 unread records");
  await visitor.check("settings-preview");
  assert.deepEqual(await own(), {});
  // A value that deletes nothing needs no second click.
  await visitor.fill({ Value: "4d" });
  await visitor.submit("Save");
  await setting(visitor, "retention.ms").filter({ hasText: "(4 d)" }).waitFor();

  await setting(visitor, "cleanup.policy").getByRole("button", { name: "Edit" }).click();
  await visitor.fill({ Value: "compact" });
  await visitor.click("Save");
  await visitor.see("Compaction keeps only the newest record of each key");
  await visitor.submit("Save and delete");
  await until("it is compacted", async () => (await own())["cleanup.policy"] === "compact");
  await visitor.open("topics");
  await cluster.api("DELETE /groups/archivers");
  await cluster.api("DELETE /topics/aged");
}

export async function a_reset_and_an_internal_topic_say_what_goes(visitor, cluster) {
  await createAged(cluster, "table", { "cleanup.policy": "compact", "retention.ms": "1d" });
  await visitor.open("topics/table/settings");
  await setting(visitor, "cleanup.policy").getByRole("button", { name: "Reset" }).click();
  await visitor.see("Up to 800 records will be deleted from topic table");

  await visitor.open("topics/_schemas/partitions");
  await visitor.click("Delete");
  await visitor.see("Topic _schemas holds every schema of the registry");
  assert.equal((await cluster.api("GET /topics/table")).settings["cleanup.policy"], "compact");
  await cluster.api("DELETE /topics/table");
}

export async function a_deleted_source_names_its_query_which_cannot_be_resumed(visitor, cluster) {
  visitor.expectError(/status of 404.*topics\/feed/);
  visitor.expectError(/status of 409.*resume/);
  await createAged(cluster, "feed");
  await cluster.api("POST /queries", { name: "relay", sql: "INSERT INTO relayed SELECT n FROM feed" });
  await until("it runs", async () => (await cluster.api("GET /queries/relay")).state === "running");

  await visitor.open("topics/feed/partitions");
  await visitor.click("Delete");
  await visitor.see("Query relay reads feed, and stops for good");
  await visitor.check("topic-delete");
  await visitor.fill({ "Type feed to confirm": "feed" });
  await visitor.submit("Delete topic");

  await visitor.open("queries/relay");
  await visitor.see("Its source feed was deleted");
  await visitor.see("Failing");
  await visitor.click("Pause");
  await visitor.submit("Pause query");
  await visitor.click("Resume");
  await visitor.click("Resume query");
  await visitor.see("Query relay can't go on");
  await visitor.click("Cancel");

  visitor.expectError(/status of 404.*queries\/relay/);
  await visitor.click("Delete");
  await visitor.see("Its sink relayed stays");
  await visitor.fill({ "Type relay to confirm": "relay" });
  await visitor.submit("Delete query");
  await cluster.api("DELETE /topics/relayed");
}
