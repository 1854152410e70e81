import { until } from "../cluster.js";

export async function the_heat_map_leads_to_the_partitions_of_a_core(visitor, cluster) {
  const { page } = visitor;
  await visitor.open("nodes");
  await until(
    "all six cores have tiles",
    async () => (await page.getByRole("button", { name: /^Node \d Core \d \d+%$/ }).count()) === 6,
  );
  await visitor.click("In");
  const { leader, replicas } = await cluster.api("GET /topics/page-views/partitions/0");
  const { node, core } = replicas.find(({ broker }) => broker === leader);
  await page.getByRole("button", { name: `Node ${node} Core ${core}` }).click();
  await visitor.see(`Partitions on node ${node}, core ${core}`);
  await visitor.row("Partitions on the core", "page-views / 0", "Leader").waitFor();
  await visitor.check("nodes");

  await visitor.follow("Slow requests");
  await visitor.see("most time goes to the stage");
  await visitor.check("slow-requests");
  await visitor.row("Slow requests", "Produce", "page-views").first().getByRole("button").click();
  await visitor.dialog.getByText("replication").first().waitFor();
  await visitor.click("Close");
  await visitor.follow("Settings");
  await visitor.row("Settings", "min.insync.replicas").waitFor();
}

export async function maintenance_takes_the_leaders_from_a_node(visitor, cluster) {
  await visitor.open("nodes/1");
  await visitor.click("Begin maintenance");
  await visitor.submit("Begin maintenance");
  await visitor.see("It leads no partition.");
  await until("the node leads nothing", async () => (await cluster.api("GET /nodes/1")).leaders === 0);
  await visitor.check("node");
  await visitor.click("End maintenance");
  await visitor.submit("End maintenance");
  await visitor.see("Running");
}
