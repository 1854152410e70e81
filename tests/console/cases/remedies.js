import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { forConsole } from "../../../ops/console/web/kit/remedies.js";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
/** The code whose messages can reach a page. */
const SOURCES = "{ops/api,src/services,src/metadata,src/sql,src/broker}/**/*.rs";
/** The commands and routes for which the console has no page and no button. */
const ELSEWHERE = [
  /^`streambus (check|sql|sql --explain)`/,
  /^`streambus (cluster (upgrade|remove)|query (replace|transfer|worker)|schema export|tier recover|storage|config)/,
  /^`streambus mirror (failback|unfreeze|failover \S+ --topics)/,
  // A topic or a group, which both have their place.
  /^`streambus \{noun\} delete/,
  /^DELETE \/api\/v1\/nodes\/\S+\?force/,
  /^GET \/api\/v1\/client-quotas/,
];

export function each_command_and_route_in_a_message_has_its_place_in_the_console() {
  const code = globSync(SOURCES, { cwd: ROOT })
    .flatMap((file) => readFileSync(`${ROOT}/${file}`, "utf8").split("#[cfg(test)]\nmod tests {")[0].split("\n"))
    .filter((line) => !/^\s*\/\//.test(line));
  const named = code.join(" ").match(/`streambus [^`]+`|\b[A-Z]+ \/api\/v1[^\s";]+/g);
  assert.ok(named.length > 50);
  const left = named.filter((text) => forConsole(text) === text && !ELSEWHERE.some((known) => known.test(text)));
  assert.deepEqual(left, [], "add them to kit/remedies.js, or to ELSEWHERE");
}

export function messages_stay_sentences() {
  for (const [message, expected] of [
    ["topic t does not exist; GET /api/v1/topics lists those that do", "topic t does not exist; the page Topics lists those that do"],
    ["an admin's GET /api/v1/acls/explain shows why", "an admin's page “Why denied?” shows why"],
    ["run `streambus mirror resume dr`; or wait", "use the link's button Resume; or wait"],
    ["run `streambus topic alter t --set a=b`", "use the topic's tab Settings (a=b)"],
    ["`streambus mirror failback --tenants a` turns it", "`streambus mirror failback --tenants a` turns it"],
  ])
    assert.equal(forConsole(message), expected);
}

export async function a_missing_topic_or_group_names_no_route(visitor) {
  visitor.expectError(/status of 404/);
  await visitor.open("topics/nowhere");
  await visitor.see("the page Topics lists those that do");
  await visitor.open("groups/nobody");
  await visitor.see("the page Groups lists those that do");
}
