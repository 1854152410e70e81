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
