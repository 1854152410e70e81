import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Cluster } from "../cluster.js";

const CONSOLE = fileURLToPath(new URL("../../../ops/console", import.meta.url));

export async function the_pages_fit_the_types_of_the_served_api(_, cluster) {
  const copy = join(cluster.folder, "types");
  cpSync(CONSOLE, copy, { recursive: true, filter: (path) => !path.endsWith("node_modules") });
  symlinkSync(join(CONSOLE, "node_modules"), join(copy, "node_modules"));
  for (const [program, ...words] of [
    [process.execPath, "write-types.js", `${cluster.nodes[0].url}/api/v1/openapi.json`],
    [join(copy, "node_modules/.bin/tsc")],
  ]) {
    const { status, stdout, stderr } = spawnSync(program, words, { cwd: copy, encoding: "utf8" });
    assert.equal(status, 0, stdout + stderr);
  }
}

export async function a_login_leads_to_the_link_and_a_logout_ends_the_session(visitor, cluster) {
  const { page, context } = visitor;
  await context.clearCookies();
  await visitor.open("topics/orders/partitions");
  await visitor.see("Log in to StreamBus");
  await visitor.check("login");
  assert.deepEqual(visitor.unexpectedErrors(), []);
  visitor.expectError(/status of 401/);
  await visitor.fill({ User: "admin", Password: "wrong" });
  await page.keyboard.press("Enter");
  await visitor.see("The user or the password is wrong.");
  await visitor.fill({ Password: cluster.password });
  await page.keyboard.press("Enter");
  await visitor.row("Partitions", "Partition 2").waitFor();

  const cookies = await context.cookies();
  assert.deepEqual(
    cookies.map((cookie) => cookie.httpOnly),
    [true],
  );
  assert.equal(
    await page.evaluate(() => document.cookie + Object.values(localStorage) + Object.values(sessionStorage)),
    "",
  );
  await visitor.click("Log out");
  await visitor.see("Log in to StreamBus");
  await context.addCookies(cookies);
  assert.equal((await context.request.get(`${cluster.nodes[0].url}/api/v1/whoami`)).status(), 401);

  // A session that ends while a page is open leads back to the login.
  await visitor.logIn("admin", cluster.password);
  await visitor.open("groups");
  await visitor.see("billing");
  await context.clearCookies();
  await visitor.see("Log in to StreamBus");
}

export async function a_form_outlives_a_session_only_for_its_user(visitor, cluster) {
  visitor.expectError(/status of 40[13]/);
  const value = visitor.dialog.getByLabel("Value", { exact: true });
  const logInAgain = async (User, Password) => {
    await visitor.context.clearCookies();
    await visitor.see("Your session has ended");
    await visitor.fill({ User, Password });
    await visitor.click("Log in");
    await visitor.see("Ctrl K");
  };
  await cluster.api("PUT /users/successor", { password: cluster.password });
  await visitor.open("topics/orders");
  await visitor.click("Produce");
  await visitor.fill({ "Value format": "base64", Value: "aGFsZg==" });
  await logInAgain("admin", cluster.password);
  assert.equal(await value.inputValue(), "aGFsZg==");
  assert.equal(await visitor.dialog.getByLabel("Value format").inputValue(), "base64");
  await visitor.click("Cancel");
  await visitor.click("Produce");
  assert.equal(await value.inputValue(), "");
  await visitor.fill({ Value: "private" });
  await logInAgain("successor", cluster.password);
  await visitor.see("You may not see this");
  assert.equal(await visitor.dialog.count(), 0);
  await visitor.open("mirrors");
  await visitor.see(/You lack the right to \w+ \w+/);
  await visitor.page.goto("about:blank");
  await cluster.api("DELETE /users/successor");
}

export async function the_first_load_is_small_and_from_the_node_alone(visitor, cluster) {
  const { url } = cluster.nodes[0];
  const response = await visitor.page.goto(url);
  assert.match(response.headers()["content-security-policy"], /^default-src 'none'; script-src 'self';/);
  assert.doesNotMatch(response.headers()["content-security-policy"], /unsafe/);
  await visitor.row("Busiest topics", "page-views").waitFor();
  const loads = await visitor.page.evaluate(() =>
    performance
      .getEntries()
      .filter((entry) => "transferSize" in entry)
      .map((entry) => entry.toJSON()),
  );
  assert.deepEqual(
    loads.filter(({ name }) => !name.startsWith(url)),
    [],
  );
  const bytes = loads.filter(({ name }) => !name.includes("/api/")).reduce((sum, load) => sum + load.transferSize, 0);
  console.log(`  the first load has ${bytes} bytes`);
  assert.ok(bytes < 200_000);
}

export async function the_keyboard_reaches_a_topic_and_a_dialog(visitor) {
  const { page } = visitor;
  const focused = () => page.evaluate(() => document.activeElement.textContent.trim());
  await visitor.open("nowhere");
  await visitor.see("Nothing is at this address");
  await page.keyboard.press("Tab");
  assert.equal(await focused(), "Skip to the content");
  await page.keyboard.press("Control+k");
  await visitor.dialog.waitFor();
  await page.keyboard.type("shipm");
  await page.getByRole("option", { name: "shipments" }).waitFor();
  await visitor.check("finder");
  await page.keyboard.press("Enter");
  await visitor.see("Resize");
  assert.match(page.url(), /\/ui\/topics\/shipments$/);

  for (let tabs = 0; (await focused()) !== "Delete"; tabs++) {
    assert.ok(tabs < 30, "Tab reaches the button");
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
  await visitor.dialog.waitFor();
  await page.keyboard.press("Escape");
  await visitor.dialog.waitFor({ state: "detached" });
  assert.equal(await focused(), "Delete");
  await page.goBack();
  await visitor.see("Nothing is at this address");
}

export async function the_theme_and_the_zone_are_remembered_and_a_phone_has_a_menu(visitor) {
  const { page } = visitor;
  await visitor.open("topics/orders");
  await visitor
    .row("Records", /\d\d:\d\d:\d\d\.\d{3} UTC\+5:30/)
    .first()
    .waitFor();
  await visitor.click("Show UTC");
  await visitor.click("Switch to dark");
  await page.reload();
  await visitor.row("Records", "UTC").filter({ hasNotText: "UTC+" }).first().waitFor();
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).colorScheme), "dark");
  await page.setViewportSize({ width: 390, height: 800 });
  await visitor.click("Menu");
  await visitor.follow("Groups");
  await visitor.follow("billing");
  await visitor.see("Lag in the last");
}

export async function an_empty_read_only_node_says_what_to_do_and_changes_nothing(visitor, { binary }) {
  const open = new Cluster(binary, { open: true });
  try {
    await open.start(1, { "admin.console": "read_only" });
    const { page } = visitor;
    await page.goto(open.nodes[0].url);
    await visitor.see("No topics yet");
    for (const figure of [/^Partitions\s*0/, /^Size of topics\s*0 B/, /^Disk space\s*[\d.]+ MiB/])
      await page.locator(".stat", { hasText: figure }).waitFor();
    await visitor.check("empty-overview");
    for (const [name, advice] of [
      ["Groups", "No groups to show"],
      ["Schemas", "No subjects to show"],
      ["Topics", "No topics to show"],
    ]) {
      await visitor.follow(name);
      await visitor.see(advice);
    }
    await visitor.see("Read-only");
    assert.ok(await page.getByRole("button", { name: "Create topic" }).isDisabled());
    visitor.expectError(/status of 403/);
    const create = () =>
      fetch("/api/v1/topics", {
        method: "POST",
        headers: { "Content-Type": "application/json" },
        body: '{"name":"a"}',
      }).then(({ status }) => status);
    assert.equal(await page.evaluate(create), 403);
    await page.goto("about:blank");
  } finally {
    open.stop();
  }
}
