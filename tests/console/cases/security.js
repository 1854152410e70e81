import assert from "node:assert/strict";
import { until } from "../cluster.js";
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
  visitor.expectError(/status of 403/);
  await visitor.open("");
  await visitor.see("You may not see this");
  await visitor.check("denied-overview");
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
