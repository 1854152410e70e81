import assert from "node:assert/strict";
import { MARKUP } from "../visitor.js";

export async function a_group_shows_its_members_lag_and_history(visitor) {
  await visitor.open("groups");
  await visitor.row("Groups", "analytics", "Stable").waitFor();
  await visitor.row("Groups", "billing", "180", "orders").waitFor();
  await visitor.check("groups");
  await visitor.follow("billing");
  await visitor.page.locator(".legend", { hasText: "Records 180" }).waitFor();
  await visitor.page.goBack();
  await visitor.follow("analytics");
  await visitor.row("Members", "page-views 0, 1, 2, 3, 4, 5").waitFor();
  await visitor.page.locator(".chart .line").first().waitFor({ state: "attached" });
  await visitor.check("group");
  await visitor.click("Reset offsets");
  await visitor.see("Stop its consumers first");
}

export async function offsets_are_reset_after_a_preview(visitor, cluster) {
  const name = `${MARKUP}/?#%`;
  const path = `/groups/${encodeURIComponent(name)}`;
  const committed = async () => (await cluster.api(`GET ${path}/offsets`)).items.map((one) => one.committed);
  await cluster.api(`POST ${path}/seek`, { topics: ["orders"], to: "90" });
  await visitor.open("groups");
  await visitor.follow(name);
  await visitor.click("Reset offsets");
  await visitor.click("Preview");
  await visitor.row("Preview", "orders / 1", "Reads 90 again").waitFor();
  // An edit withdraws the preview.
  await visitor.fill({ Topic: "orders", "Move to": "Shift by a count", Count: "-15", Partitions: "0, 2" });
  await visitor.click("Preview");
  await visitor.row("Preview", "orders / 2", "Reads 15 again").waitFor();
  await visitor.check("group-reset");
  assert.deepEqual(await committed(), [90, 90, 90]);
  await visitor.submit("Reset offsets");
  assert.deepEqual(await committed(), [75, 90, 75]);
  await visitor.row("Offsets", "orders / 0", "75").waitFor();

  visitor.expectError(/status of 404.*groups/);
  await visitor.click("Delete");
  await visitor.see("will be deleted with 3 offsets in orders");
  await visitor.fill({ [`Type ${name} to confirm`]: name });
  await visitor.submit("Delete group");
  await assert.rejects(cluster.api(`GET ${path}`), /404/);
}

export async function a_group_named_with_dots_says_why_it_cannot_be_shown(visitor) {
  // Our calls could not create such a group either, so it joins the list on its way to the page.
  await visitor.page.route(/\/api\/v1\/groups\?/, async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, items: [{ ...json.items[0], id: ".." }] } });
  });
  await visitor.open("groups");
  await visitor.follow("..");
  await visitor.page.unrouteAll({ behavior: "ignoreErrors" });
  await visitor.page.reload();
  await visitor.see('A browser cannot put the name ".." into a URL');
}

export async function a_share_group_is_found_reset_and_configured(visitor, cluster) {
  await cluster.api("POST /groups/packers/seek", { topics: ["orders"], to: "70", share: true });
  await visitor.open("groups?protocol=share");
  await visitor.row("Groups", "packers", "Share", "90").waitFor();
  assert.equal(await visitor.row("Groups", "billing").count(), 0);
  await visitor.follow("packers");
  await visitor.row("Offsets", "orders / 0", "70", "30").waitFor();
  await visitor.check("share-group");
  await visitor.click("Reset offsets");
  await visitor.see("also those that were accepted");
  await visitor.click("Preview");
  await visitor.row("Preview", "orders / 1", "Reads 70 again").waitFor();
  await visitor.submit("Reset offsets");
  assert.equal((await cluster.api("GET /groups/packers")).lag, 300);
  await visitor.open("groups/packers/settings");
  await visitor.row("Settings", "share.delivery.count.limit").getByRole("button", { name: "Edit" }).click();
  await visitor.fill({ Value: "3" });
  await visitor.submit("Save");
  await visitor.row("Settings", "share.delivery.count.limit", "3", "Group").waitFor();
  await visitor.check("share-group-settings");
  await visitor.open("groups");
  await cluster.api("DELETE /groups/packers");
}

export async function a_time_is_labelled_with_the_zone_of_its_date(visitor, cluster) {
  await visitor.moveTo("Europe/Berlin");
  await visitor.open("groups/billing");
  await visitor.click("Reset offsets");
  await visitor.fill({ "Move to": "A time" });
  for (const [typed, zone, utc] of [
    ["2020-10-20T12:00", "UTC+2", "2020-10-20T10:00Z"],
    ["2020-01-20T12:00", "UTC+1", "2020-01-20T11:00Z"],
  ]) {
    await visitor.dialog.getByLabel(/^Time/).fill(typed);
    await visitor.see(`Time (${zone})`);
    const [sent] = await Promise.all([visitor.page.waitForRequest(/seek/), visitor.click("Preview")]);
    assert.equal(sent.postDataJSON().to, `timestamp:${Date.parse(utc)}`);
    await visitor.row("Preview", "orders / 0").waitFor();
  }
  assert.equal((await cluster.api("GET /groups/billing")).lag, 180);
}
