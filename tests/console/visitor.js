// One person at one browser tab. It fails the case on any error in the browser's log that the case has not expected.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import axe from "axe-core";
import { PATIENCE_MS } from "./cluster.js";

const WEB = fileURLToPath(new URL("../../ops/console/web", import.meta.url));
const LAPTOP = { width: 1366, height: 850 };
const PHONE = { width: 390, height: 800 };

/** A name that would show an image, run a script or break out of an attribute if a page took it for markup. */
export const MARKUP = `"'><img src=x onerror=alert(1)><b>&amp;`;

export class Visitor {
  #errors = [];
  #expected = [];

  constructor(cluster, options) {
    this.cluster = cluster;
    this.options = options;
  }

  async begin(browser, timezoneId = "Asia/Kolkata") {
    this.context = await browser.newContext({
      viewport: LAPTOP,
      timezoneId,
      locale: "en-US",
      reducedMotion: "reduce",
    });
    this.context.setDefaultTimeout(this.options.patienceMs ?? PATIENCE_MS);
    if (this.options.fromDisk) await this.context.route(/:\d+\/(ui\/|console\/|$)/, serveFromDisk);
    this.page = await this.context.newPage();
    this.dialog = this.page.getByRole("dialog");
    this.page.on(
      "console",
      (line) => line.type() === "error" && this.#errors.push(`${line.text()} ${line.location().url}`),
    );
    this.page.on("pageerror", (error) => this.#errors.push(String(error.stack)));
    this.page.on(
      "dialog",
      (dialog) => this.#errors.push(`a script opened a dialog: ${dialog.message()}`) && dialog.dismiss(),
    );
    // A leader may change at any time on a busy machine. The console shows that, and asks again.
    this.expectError(/status of 503/);
    await this.logIn("admin", this.cluster.password);
  }

  /** Begins again with a browser in another time zone. */
  async moveTo(timezoneId) {
    const browser = this.context.browser();
    await this.context.close();
    await this.begin(browser, timezoneId);
  }

  /** The headline figure with this label, once it has this text. */
  figure = (label, text) =>
    this.page
      .locator(".stat", { has: this.page.getByText(label, { exact: true }) })
      .getByText(text, { exact: true })
      .waitFor();

  /** Gets a session without the login page. */
  async logIn(user, password, node = 0) {
    const headers = { Authorization: `Basic ${btoa(`${user}:${password}`)}` };
    const answer = await this.context.request.post(`${this.cluster.nodes[node].url}/api/v1/session`, { headers });
    assert.ok(answer.ok(), `the login of ${user}: ${await answer.text()}`);
  }

  /** Chromium logs each answer with a status from 400. A case names those that it provokes. */
  expectError = (pattern) => this.#expected.push(pattern);

  open = (path, node = 0) => this.page.goto(`${this.cluster.nodes[node].url}/ui/${path}`);

  /** The open dialog, or else the page. */
  #front = () => this.page.locator("dialog[open], body:not(:has(dialog[open]))");

  click = (name) => this.#front().getByRole("button", { name, exact: true }).first().click();

  follow = (name) => this.page.getByRole("link", { name, exact: true }).first().click();

  /** Fills fields by their labels. */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.#front().getByLabel(label, { exact: true });
      if (typeof value === "boolean") await field.setChecked(value);
      else if (await field.evaluate((element) => element.tagName === "SELECT")) await field.selectOption(value);
      else await field.fill(value);
    }
  }

  /** Presses a dialog's button, and waits until the change is made. */
  async submit(name) {
    await this.click(name);
    await this.dialog.waitFor({ state: "detached" });
  }

  see = (text) => this.page.getByText(text).filter({ visible: true }).first().waitFor();

  /** The rows of a table that have all these texts. */
  row(table, ...texts) {
    const rows = this.page.getByRole("table", { name: table, exact: true }).locator("tbody tr");
    return texts.reduce((found, hasText) => found.filter({ hasText }), rows);
  }

  /** Checks what is on the screen: axe in light and dark, no markup from data, and nothing too wide for a phone. */
  async check(name) {
    const { page } = this;
    await page.locator(".skeleton").first().waitFor({ state: "detached" });
    assert.equal(await page.locator("img[src=x], b").count(), 0, `${name}: data became markup`);
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
    for (const [look, colorScheme, viewport, only] of [
      ["phone", "light", PHONE],
      ["dark", "dark", LAPTOP, { runOnly: ["color-contrast"] }],
      ["light", "light", LAPTOP, {}],
    ]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize(viewport);
      if (this.options.screenshots) {
        const fullPage = (await this.dialog.count()) === 0;
        await page.screenshot({ path: join(this.options.screenshots, `${name}-${look}.png`), fullPage });
      }
      const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      if (excess > 0) this.#errors.push(`${name}, ${look}: the page is ${excess} pixels too wide`);
      if (!only) continue;
      // The later rows of a table are like the first, and would take most of the time.
      const { violations } = await page.evaluate(
        (only) =>
          window.axe.run(
            { exclude: ["tbody tr:nth-child(n+9)"] },
            { ...only, resultTypes: ["violations"], preload: false },
          ),
        only,
      );
      for (const { id, nodes } of violations.filter(({ impact }) => impact === "serious" || impact === "critical")) {
        this.#errors.push(
          `${name}, ${look}: axe finds ${id} at ${nodes[0].html.slice(0, 200)}: ${nodes[0].failureSummary}`,
        );
      }
    }
  }

  unexpectedErrors = () => this.#errors.filter((error) => !this.#expected.some((pattern) => pattern.test(error)));
}

function serveFromDisk(route) {
  const { pathname } = new URL(route.request().url());
  const file = pathname.startsWith("/console/") ? pathname.slice("/console/".length) : "index.html";
  const contentType = { js: "text/javascript", css: "text/css", svg: "image/svg+xml", html: "text/html" }[
    file.split(".").pop()
  ];
  return route.fulfill({
    body: readFileSync(join(WEB, file), "utf8").replaceAll('="console/', '="/console/'),
    contentType,
    headers: {
      "Content-Security-Policy":
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'",
    },
  });
}
