import assert from "node:assert/strict";

export async function a_new_node_gets_partitions_and_is_decommissioned(visitor, cluster) {
  await cluster.addNode();
  await visitor.open("nodes/rebalance");
  await visitor.see("The cluster is not balanced");
  await visitor.click("Plan a rebalance");
  await visitor.row("Plan", "Node 3", /0 → [1-9]/).waitFor();
  await visitor.check("rebalance");
  await visitor.submit("Rebalance");
  await visitor.see("The cluster is balanced");
  assert.ok((await cluster.api("GET /nodes/3")).replicas > 0);

  await visitor.open("nodes/3");
  await visitor.click("Decommission");
  await visitor.see(/[1-9]\d* replicas? will move/);
  await visitor.submit("Decommission");
  await visitor.see("Stop its process, then remove it here.");
  await cluster.kill(3);
  await visitor.see("Ready to remove");
  assert.equal(await visitor.page.locator(".notice.bad").count(), 0);
  await visitor.follow("Overview");
  await visitor.see("Node 3 has stopped, and is empty");
  assert.equal(await visitor.page.locator("main .bad").count(), 0);
  await visitor.follow("Remove node 3");
  visitor.expectError(/status of 404.*nodes\/3/);
  await visitor.click("Remove node");
  await visitor.fill({ "Type node 3 to confirm": "node 3" });
  await visitor.submit("Remove node");
  await visitor.row("Nodes", "Node 2").waitFor();
  await visitor.row("Nodes", "Node 3").waitFor({ state: "detached" });
}

export async function a_node_dies_while_the_console_is_open(visitor, cluster) {
  await cluster.healthy();
  await visitor.logIn("admin", cluster.password, 2);
  const own = await visitor.context.newPage();
  await own.goto(`${cluster.nodes[2].url}/ui/topics/orders?from=live`);
  await own.getByText("order-299").waitFor();
  await visitor.logIn("admin", cluster.password);
  await visitor.open("");
  await visitor.see("The cluster is healthy");

  await cluster.kill(2);
  await own.getByText("Every other node serves the console too.").waitFor();
  await own.getByText("Reconnecting").waitFor();
  await own.close();
  await visitor.see("Node 2 is down");
  await visitor.see("2 of 3");
  await visitor.see("Degraded");
  await visitor.check("node-down");
  await visitor.follow("See node 2");
  await visitor.see("The node is down");
  await visitor.open("topics");
  await visitor.see("node 2: no answer, so rates and lags may be too low");
  await visitor.check("topics-with-a-gap");
  await visitor.open("topics/orders/partitions");
  await visitor.see("under-replicated");
  await visitor.follow("Records");
  await visitor.row("Records", "order-299").waitFor();

  await visitor.follow("Overview");
  await cluster.startNode(2);
  await visitor.see("The cluster is healthy");
}

export async function a_node_that_hangs_is_not_shown_as_healthy(visitor, cluster) {
  await cluster.healthy();
  await visitor.open("");
  await visitor.see("The cluster is healthy");
  await visitor.page.route(/\/api\//, () => {});
  await visitor.see("The health is unknown");
  await visitor.see("has not answered since");
  await visitor.page.unrouteAll({ behavior: "ignoreErrors" });
}

export async function problems_and_gaps_in_answers_are_shown(visitor) {
  const amend = (url, more) =>
    visitor.page.route(url, async (route) =>
      route.fulfill({ json: { ...(await (await route.fetch()).json()), ...more } }),
    );
  const problems = [{ node: 1, code: "full_disk", severe: true, message: "produce is refused" }];
  await amend(/health\?|nodes\/1\?/, { healthy: false, full_disks: [1], state: "full-disk", problems });
  await amend(/v1\/(nodes|groups)\?/, { missing: [{ parts: ["broker 7"], message: "broker 7: no answer" }] });
  await visitor.open("");
  await visitor.see("Node 1 has a full disk");
  await visitor.follow("See node 1");
  await visitor.see("Free space");
  await visitor.check("node-full");
  await visitor.open("nodes");
  await visitor.see("broker 7: no answer");
  await visitor.page.keyboard.press("Control+k");
  await visitor.fill({ Name: "nothing" });
  await visitor.see("Names may be missing");
  await visitor.page.unrouteAll({ behavior: "ignoreErrors" });
}

export async function with_two_of_three_nodes_dead_no_figure_looks_current(visitor, cluster) {
  await cluster.healthy();
  await visitor.open("groups/billing");
  await visitor.figure("Lag", "180");
  await Promise.all([cluster.kill(1), cluster.kill(2)]);
  try {
    // The cards below the figures have notices of their own.
    await visitor.page.locator("main > .stack > .notice", { hasText: "This may be out of date" }).waitFor();
    await visitor.page.locator(".page-title").getByText("Unknown").waitFor();
    await visitor.follow("Overview");
    await visitor.see("The cluster has no controller");
    await visitor.figure("Nodes in service", "1 of 3");
    await visitor.check("no-controller");
    await visitor.page.goto("about:blank");
  } finally {
    await Promise.all([cluster.startNode(1), cluster.startNode(2)]);
  }
}
