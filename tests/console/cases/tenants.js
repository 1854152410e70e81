import assert from "node:assert/strict";
import { until } from "../cluster.js";
import { MARKUP } from "../visitor.js";

export async function quotas_are_edited_and_their_use_is_shown(visitor, cluster) {
  const setLimit = async (quota, values) => {
    await visitor.row("Quotas", quota).getByRole("button").click();
    await visitor.fill(values);
    await visitor.submit("Save");
  };
  await visitor.open("tenants");
  await visitor.click("Create tenant");
  await visitor.fill({ Id: "garden", Name: MARKUP, Admins: "alice" });
  await visitor.submit("Create");
  await setLimit("Topics", { Limit: "1" });
  await setLimit("Throughput", { Limit: "1.5", Unit: "MiB/s" });
  const { quotas } = await cluster.api("GET /tenants/garden");
  assert.deepEqual([quotas.topics, quotas.bytes_per_second, quotas.groups], [1, 1_572_864, -1]);

  // The tenant's own admin sees only what is the tenant's, and no call of the pages is refused.
  await cluster.api("PUT /users/garden%2Falice", { password: "first day" });
  await visitor.page.goto("about:blank");
  await until("the user can log in", () => visitor.logIn("garden/alice", "first day").then(() => true));
  await visitor.open("");
  await visitor.see("No topics to show");
  assert.equal(await visitor.page.getByRole("link", { name: /Nodes|Tenants/ }).count(), 0);
  await visitor.click("Create topic");
  await visitor.fill({ Name: "orders", Partitions: "1" });
  await visitor.submit("Create");
  await visitor.see("No records here");
  await visitor.follow("Partitions");
  await visitor.row("Partitions", "Partition 0").waitFor();
  for (const [name, text] of [
    ["Groups", "No groups to show"],
    ["Transactions", "No transactional ids"],
    ["Schemas", "No subjects to show"],
    ["Security", "alice"],
  ]) {
    await visitor.follow(name);
    await visitor.page.getByRole("main").getByText(text).first().waitFor();
  }

  await visitor.page.goto("about:blank");
  await visitor.logIn("admin", cluster.password);
  await visitor.open("tenants");
  await visitor.row("Tenants", MARKUP, "Topics: 100%").waitFor();
  await visitor.check("tenants");
  await visitor.follow("garden");
  await visitor.row("Quotas", "Topics", "100%").waitFor();
  await visitor.check("tenant");
  await visitor.click("Suspend");
  await visitor.submit("Suspend");
  await visitor.see("Suspended");

  visitor.expectError(/status of 404.*tenants\/garden/);
  await visitor.click("Delete");
  await visitor.fill({ "Also delete its topics, and close its connections": true, "Type garden to confirm": "garden" });
  await visitor.click("Preview");
  await visitor.see("Its topics will be deleted (1): orders");
  await visitor.submit("Delete tenant");
  await until("the tenant is gone", async () =>
    (await cluster.api("GET /tenants")).items.every(({ id }) => id !== "garden"),
  );
}

export async function the_user_of_a_suspended_tenant_is_told_so_and_can_log_out(visitor, cluster) {
  await cluster.api("POST /tenants", { id: "stall" });
  await cluster.api("PUT /users/stall%2Fbob", { password: "first day" });
  await until("the user can log in", () => visitor.logIn("stall/bob", "first day").then(() => true));
  visitor.expectError(/status of 403/);
  await visitor.open("");
  await visitor.see("No topics to show");
  await cluster.api("PUT /tenants/stall", { status: "suspended" });
  for (const look of [() => null, () => visitor.page.reload()]) {
    await look();
    await visitor.see("tenant is suspended");
    assert.doesNotMatch(await visitor.page.getByRole("main").innerText(), /ACL/);
  }
  await visitor.check("suspended");
  await visitor.click("Log out");
  await visitor.see("Log in to StreamBus");
}
