// Starts the cluster and the browser, and runs every function that a file in cases/ exports.
import { mkdirSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { chromium } from "playwright-core";
import { Cluster } from "./cluster.js";
import { seed } from "./data.js";
import { Visitor } from "./visitor.js";

/** These cases stop nodes, which would disturb the others. */
const LAST = "failures.js";
const QUIET = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"];

const { values, positionals: words } = parseArgs({
  allowPositionals: true,
  options: {
    broker: { type: "string", default: fileURLToPath(new URL("../../target/debug/streambus", import.meta.url)) },
    "from-disk": { type: "boolean" },
    screenshots: { type: "string" },
    patience: { type: "string" },
  },
});
const options = {
  fromDisk: values["from-disk"],
  screenshots: values.screenshots,
  patienceMs: values.patience && values.patience * 1000,
};
if (options.screenshots) mkdirSync(options.screenshots, { recursive: true });

const cases = [];
const files = readdirSync(new URL("cases", import.meta.url)).sort();
for (const file of [...files.filter((file) => file !== LAST), ...files.filter((file) => file === LAST)]) {
  for (const [name, run] of Object.entries(await import(`./cases/${file}`))) {
    const title = `${file.replace(".js", "")}: ${name}`;
    if (words.length === 0 || words.some((word) => title.includes(word))) cases.push({ title, name, run });
  }
}
if (cases.length === 0) throw new Error(`no case has ${words.join(" or ")} in its name`);

const cluster = new Cluster(resolve(values.broker));
process.on("exit", () => cluster.stop());
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(130));
const [browser] = await Promise.all([
  chromium.launch({ executablePath: process.env.CHROMIUM, args: QUIET }),
  cluster.start(3).then(seed),
]);
console.log(`the cluster has its data after ${Math.round(process.uptime())} s`);

let failed = 0;
for (const { title, name, run } of cases) {
  const [visitor, started, problems] = [new Visitor(cluster, options), Date.now(), []];
  try {
    await visitor.begin(browser);
    await run(visitor, cluster);
  } catch (error) {
    const shown = await visitor.page
      ?.locator("dialog[open], body:not(:has(dialog[open])) main")
      .innerText({ timeout: 2000 })
      .catch(() => "");
    problems.push(error.stack, `The page shows: ${shown?.replace(/\s+/g, " ").slice(0, 1000)}`);
    if (options.screenshots) await visitor.page?.screenshot({ path: join(options.screenshots, `failed-${name}.png`) });
  }
  problems.push(...new Set(visitor.unexpectedErrors()));
  await visitor.context?.close();
  failed += Number(problems.length > 0);
  console.log(
    [
      `${title}: ${problems.length > 0 ? "FAILED" : "ok"}, ${Math.round((Date.now() - started) / 1000)} s`,
      ...problems,
    ].join("\n  "),
  );
}
await browser.close();
console.log(`console: ${cases.length - failed} passed, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);
