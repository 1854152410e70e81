import assert from "node:assert/strict";
import { ORDER } from "../data.js";
import { MARKUP } from "../visitor.js";

export async function a_change_is_checked_saved_and_compared(visitor, cluster) {
  const Subject = `refunds ${MARKUP}`;
  const path = encodeURIComponent(Subject);
  const withField = (field) => JSON.stringify({ ...ORDER, doc: MARKUP, fields: [...ORDER.fields, field] }, null, 2);
  await visitor.open("schemas");
  await visitor.row("Subjects", "shipments-value", "Protobuf").waitFor();
  await visitor.check("schemas");
  await visitor.click("Create subject");
  await visitor.fill({ Subject: ` ${Subject} `, Schema: JSON.stringify(ORDER) });
  await visitor.submit("Create");

  // The registry answers so if a schema is no version yet.
  visitor.expectError(/status of 404.*subjects\/refunds/);
  await visitor.click("New version");
  await visitor.fill({ Schema: withField({ name: "reason", type: "string" }) });
  await visitor.click("Check");
  await visitor.see(/not compatible[^]*reason/);
  await visitor.fill({ Schema: withField({ name: "reason", type: "string", default: "" }) });
  await visitor.click("Check");
  await visitor.see("This change is compatible");
  await visitor.check("schema-check");
  assert.deepEqual(await cluster.api(`GET /registry/subjects/${path}/versions`), [1]);
  await visitor.submit("Save version");
  await visitor.see("2 versions");
  await visitor.click("New version");
  await visitor.fill({ Schema: JSON.stringify(ORDER, null, 1) });
  await visitor.click("Check");
  await visitor.see("This is version 1 already");
  await visitor.click("Cancel");

  await visitor.fill({ "Compare with": "Version 1" });
  await visitor.page.locator(".added", { hasText: '"name": "reason"' }).waitFor();
  assert.equal(await visitor.page.locator(".added, .removed").filter({ hasText: '"item"' }).count(), 0);
  await visitor.check("schema-compare");
  await visitor.click("Compatibility: Backward");
  await visitor.fill({ Level: "Full transitive" });
  await visitor.submit("Save");
  await visitor.see("Compatibility: Full transitive");
  assert.equal((await cluster.api(`GET /registry/config/${path}`)).compatibilityLevel, "FULL_TRANSITIVE");
}
