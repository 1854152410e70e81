import { Cluster } from "../cluster.js";

export async function health_is_in_words_and_the_plots_move(visitor, cluster) {
  const { page } = visitor;
  await visitor.open("");
  await visitor.see("The cluster is healthy");
  await visitor.see("3 of 3");
  const { items } = await cluster.api("GET /topics?services=false");
  const own = items.reduce((sum, { partitions }) => sum + partitions, 0);
  await page.locator(".stat", { hasText: "with internal ones" }).getByText(`${own}`, { exact: true }).waitFor();
  for (const figure of [/In [\d.]+ KiB\/s/, /p99 [\d.]+ m?s/, /Records [1-9]/])
    await page.locator(".legend", { hasText: figure }).waitFor();
  const drawn = await page.locator(".chart .line").first().getAttribute("d");
  await page.waitForFunction((before) => document.querySelector(".chart .line").getAttribute("d") !== before, drawn);
  await visitor.row("Topics with the most lag", "orders", "180").waitFor();
  await visitor.check("overview");
}

export async function the_sums_of_201_topics_leave_out_internal_ones(visitor, { binary }) {
  const own = new Cluster(binary, { open: true });
  try {
    await own.start(1);
    for (let index = 0; index < 201; index++) await own.api("POST /topics", { name: `t${index}`, partitions: 1 });
    await own.api("POST /topics/t200/records", { records: [{ value: "x".repeat(3000) }] });
    await own.api("POST /groups/g/seek", { topics: ["t0"], to: "start" });
    await visitor.page.goto(`${own.nodes[0].url}/ui/`);
    await visitor.figure("Partitions", "204 with internal ones");
    await visitor.figure("Partitions", "201");
    await visitor.figure("Size of topics", "3 KiB");
    await visitor.page.goto("about:blank");
  } finally {
    own.stop();
  }
}
