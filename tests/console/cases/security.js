import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster, until } from "../cluster.js";
import { MARKUP } from "../visitor.js";

export async function users_and_acls_are_managed_and_explained(visitor, cluster) {
  const allowed = async (operation) =>
    (
      await cluster.api(
        `GET /acls/explain?principal=${encodeURIComponent(MARKUP)}&operation=${operation}&resource_type=topic&resource_name=orders`,
      )
    ).allowed;
  await visitor.open("security");
  for (const Name of ["shop", MARKUP]) {
    await visitor.click("Create user");
    await visitor.fill({ Name, Password: "correct horse" });
    await visitor.submit("Create");
    await visitor.row("Users", Name).waitFor();
  }
  await visitor.check("users");

  await visitor.follow("ACLs");
  await visitor.click("Create ACLs");
  await visitor.fill({ User: MARKUP, Match: "Name begins with", Name: "ord", Read: true, Write: true });
  await visitor.check("acl-create");
  await visitor.submit("Create");
  await visitor.row("ACLs", MARKUP, "Write", "Prefix").waitFor();
  await visitor.check("acls");
  await visitor.row("ACLs", MARKUP, "Write").getByRole("button").click();
  await visitor.row("To delete", "Write").waitFor();
  await visitor.submit("Delete ACL");
  await until("only reading is allowed", async () => (await allowed("read")) && !(await allowed("write")));

  await visitor.follow("Why denied?");
  await visitor.fill({ User: MARKUP, Name: "orders" });
  await visitor.click("Explain");
  await visitor.row("The ACL that decides", "Allow", "ord").waitFor();
  await visitor.check("explain");
  await visitor.fill({ Operation: "Write" });
  await visitor.click("Explain");
  await visitor.see("No ACL allows it.");

  await visitor.follow("Users");
  await visitor.row("Users", MARKUP).getByRole("button", { name: "Delete user" }).click();
  await visitor.fill({ [`Type ${MARKUP} to confirm`]: MARKUP });
  await visitor.submit("Delete user");
  await visitor.row("Users", MARKUP).waitFor({ state: "detached" });
}

export async function a_user_without_rights_is_told_why_and_the_audit_log_has_it(visitor, cluster) {
  await cluster.api("PUT /users/intern", { password: "first day" });
  await cluster.api("POST /acls", {
    acls: [{ principal: "User:intern", resource_type: "topic", resource_name: "orders", operation: "describe" }],
  });
  await until("the user can log in", () => visitor.logIn("intern", "first day").then(() => true));
  await visitor.open("");
  await visitor.row("Topics", "orders").waitFor();
  assert.equal(await visitor.page.getByRole("link", { name: /Overview|Nodes/ }).count(), 0);
  assert.deepEqual(visitor.unexpectedErrors(), [], "no call of the first page is refused");
  visitor.expectError(/status of 403/);
  for (const path of [
    "nodes/slow",
    "security",
    "security/acls",
    "security/audit",
    "topics/payments",
    "topics/orders",
  ]) {
    await visitor.open(path);
    await visitor.see("Ask an admin to add an ACL for");
  }
  await visitor.check("denied");
  await visitor.follow("Topics");
  await visitor.row("Topics", "orders").waitFor();
  assert.equal(await visitor.row("Topics").count(), 1);
  await visitor.click("Create topic");
  await visitor.fill({ Name: "mine" });
  await visitor.click("Create");
  await visitor.see("That did not work");

  await visitor.logIn("admin", cluster.password);
  await until(
    "the denial is in the log",
    async () => (await cluster.api("GET /audit-events?event=denial&search=mine")).items.length > 0,
  );
  await visitor.open("security/audit");
  await visitor.row("Audit events", "Login").first().waitFor();
  await visitor.check("audit");
  await visitor.click("Denials");
  await visitor.fill({ "Search events": "orders" });
  await visitor.page.waitForURL(/search=orders/);
  await visitor.row("Audit events", "intern", "Read topic orders").first().getByRole("link", { name: "Why?" }).click();
  await visitor.see("Read on topic orders is denied for User:intern");
  await visitor.click("Allow it");
  await visitor.submit("Create ACL");
  await visitor.see("Read on topic orders is allowed");
}

/** The status of a call of the API by a user. */
async function statusOf(cluster, user, path) {
  const headers = { Authorization: `Basic ${btoa(`${user}:${cluster.password}`)}` };
  return (await fetch(`${cluster.nodes[0].url}/api/v1${path}`, { headers })).status;
}

export async function a_denial_of_a_tenants_user_is_explained_and_allowed_in_that_tenant(visitor, cluster) {
  await cluster.api("POST /tenants", { id: "kiosk" });
  for (const user of ["kiosk%2Ftill", "till"]) await cluster.api(`PUT /users/${user}`, { password: cluster.password });
  const reads = (user) => statusOf(cluster, user, "/topics/orders/records");
  await until("the tenant's user is denied", async () => (await reads("kiosk/till")) === 403);
  const denials = "audit-events?event=denial&search=kiosk/till";
  await until("the log has both denials", async () => (await cluster.api(`GET /${denials}`)).items.length > 1);

  await visitor.open("security/audit?event=denial&search=kiosk/till");
  await visitor.row("Audit events", "/api/v1/topics/orders").first().getByRole("button", { name: "Why?" }).click();
  await visitor.see("got status 403");
  await visitor.check("why-http");
  await visitor.page.keyboard.press("Escape");
  const denial = visitor.row("Audit events", "User:kiosk/till", "topic orders in tenant kiosk").first();
  await denial.getByRole("link", { name: "Why?" }).click();
  await visitor.see("on topic orders is denied for User:kiosk/till");
  await visitor.click("Allow it");
  await visitor.submit("Create ACL");
  await visitor.row("The ACL that decides", "User:kiosk/till").waitFor();
  // The tenant has no such topic, which only a user with the right learns.
  const describes = () => statusOf(cluster, "kiosk/till", "/topics/orders");
  await until("the tenant's user has the right", async () => (await describes()) === 404);
  assert.equal(await reads("till"), 403);

  await cluster.api("DELETE /users/till");
  await until("the log has it", async () => (await cluster.api("GET /audit-events?search=delete_user")).items.length);
  await visitor.open("security/audit?event=change&search=till");
  await visitor.row("Audit events", "Create user kiosk/till").waitFor();
  await visitor.row("Audit events", "Delete user till").waitFor();
  await visitor.row("Audit events", "User:admin", "Create ACLs in tenant kiosk", /User:till.*"orders"/).waitFor();
  await visitor.check("audit-changes");
  await visitor.open("tenants/kiosk");
  await visitor.click("See ACLs");
  await visitor.see("The ACLs of the tenant kiosk");
  await visitor.row("ACLs", "User:kiosk/till", "orders").first().waitFor();
  await visitor.check("acls-of-tenant");

  visitor.expectError(/status of 403/);
  await visitor.logIn("kiosk/till", cluster.password);
  await visitor.open("security/acls");
  await visitor.see("Ask an admin to add an ACL for kiosk/till");
  await visitor.page.goto("about:blank");
  await cluster.api("DELETE /tenants/kiosk?force=true");
}

export async function a_users_acls_are_exact_and_a_rule_that_never_matches_is_refused_or_marked(visitor, cluster) {
  visitor.expectError(/status of 400/);
  const rule = (principal) => ({ principal, resource_type: "group", resource_name: "tills", operation: "read" });
  await cluster.api("PUT /users/cash", { password: cluster.password });
  await cluster.api("PUT /users/late%2Fcash", { password: cluster.password });
  await cluster.api("POST /acls", { acls: ["User:cash", "User:cashier", "User:*", "User:late/cash"].map(rule) });
  await cluster.api("DELETE /users/late%2Fcash");
  // From now on that login belongs to the tenant, where this ACL has no effect.
  await cluster.api("POST /tenants", { id: "late" });
  await visitor.open("security");
  await visitor.row("Users", "cash").getByRole("link", { name: "See ACLs" }).click();
  await visitor.row("ACLs", "User:*", "tills").waitFor();
  assert.equal(await visitor.row("ACLs", "tills").count(), 2);
  assert.equal(await visitor.row("ACLs", "User:cashier").count(), 0);
  await visitor.check("acls-of-user");

  await visitor.click("Create ACLs");
  // The form drops spaces around a name. Pasted text may have other letters that nobody sees.
  await visitor.fill({ User: "cash\u200b", Permission: "Deny", Name: "orders", Read: true });
  await visitor.click("Create");
  await visitor.see("would match nobody");
  await visitor.fill({ User: "cash", "From host": "localhost" });
  await visitor.click("Create");
  await visitor.see("would match no client");
  await visitor.click("Cancel");

  await visitor.click("Show all");
  const marked = visitor.row("ACLs", "User:late/cash", "Never matches");
  await marked.waitFor();
  await visitor.check("acls-marked");
  await marked.getByRole("button").click();
  await visitor.row("To delete", "User:late/cash").waitFor();
  await visitor.submit("Delete ACL");
  await marked.waitFor({ state: "detached" });
  await cluster.api("DELETE /acls?resource_name=tills");
  await cluster.api("DELETE /tenants/late?force=true");
}

export async function older_events_shows_each_event_once(visitor, cluster) {
  const names = Array.from({ length: 130 }, (_, at) => `burst-${String(at).padStart(3, "0")}`);
  await Promise.all(names.map((name) => fetch(`${cluster.nodes[0].url}/api/v1/topics/${name}`)));
  const written = async () => (await cluster.api("GET /audit-events?search=burst-&limit=1000")).items.length;
  await until("the log has all", async () => (await written()) === names.length);
  await visitor.open("security/audit?search=burst-");
  const shown = async () =>
    (await visitor.row("Audit events").allInnerTexts()).map((row) => row.match(/burst-\d+/)?.[0]);
  const seen = [];
  for (const count of [50, 50, 30]) {
    if (seen.length > 0) await visitor.click("Older events");
    const page = await until("the next page is there", async () => {
      const rows = await shown();
      return rows.length === count && rows[0] !== seen.at(-50) && rows;
    });
    seen.push(...page);
  }
  assert.deepEqual(seen.sort(), names);
  assert.ok(await visitor.page.getByRole("button", { name: "Older events" }).isDisabled());
}

export async function a_session_that_expires_leads_to_the_login(visitor, { binary }) {
  visitor.expectError(/status of 401/);
  const own = new Cluster(binary);
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const keys = join(own.folder, "keys.json");
  writeFileSync(keys, JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), alg: "ES256" }] }));
  const token = (seconds) => {
    const now = Math.floor(Date.now() / 1000);
    const parts = [{ alg: "ES256" }, { iss: "i", aud: "a", sub: "guest", iat: now, exp: now + seconds }];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const signature = sign("sha256", Buffer.from(signed), { key: privateKey, dsaEncoding: "ieee-p1363" });
    return `${signed}.${signature.toString("base64url")}`;
  };
  try {
    const issuer = { "security.oauth_jwks_file": keys, "security.oauth_issuer": "i", "security.oauth_audience": "a" };
    await own.start(1, { ...issuer, "security.super_users": "User:guest" });
    await visitor.page.goto(`${own.nodes[0].url}/ui/topics`);
    await visitor.click("Use a token");
    await visitor.fill({ Token: token(15) });
    await visitor.click("Log in");
    await visitor.see("No topics to show");
    // The page keeps asking, and the browser keeps its cookie.
    await visitor.see("Your session has ended");
    await visitor.fill({ User: "admin", Password: own.password });
    await visitor.click("Log in");
    await visitor.see("No topics to show");
    await visitor.page.goto("about:blank");
  } finally {
    own.stop();
  }
}
