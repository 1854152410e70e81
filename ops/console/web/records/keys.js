// Finds the latest record of a key in a compacted topic.
import { ApiError, api } from "../kit/api.js";
import { isJson } from "../kit/json.js";
import { versionOf, versionsOf } from "../parts/registry.js";
import { toBase64 } from "./payload.js";

/**
 * A handler that takes these statuses for "none".
 * @param {number[]} statuses
 */
const excusing = (statuses) => (/** @type {unknown} */ error) => {
  if (error instanceof ApiError && statuses.includes(error.status)) return undefined;
  throw error;
};

/**
 * Tries the key as text, and then with each schema of the subject TOPIC-key, the latest first.
 * @param {import("../api.js").TopicDetails} details
 * @param {string} key
 */
export async function latestOf({ name: topic, settings, view_of }, key) {
  let heldBack = "";
  /** @type {(text: string, key_schema_id?: number) => Promise<import("../api.js").LatestRecord | undefined>} */
  const find = (text, key_schema_id) =>
    // Base64 also carries the keys "." and "..", which no path can.
    api("GET /topics/{topic}/keys/{key}", {
      topic,
      key: toBase64(new TextEncoder().encode(text)),
      key_encoding: "base64",
      key_schema_id,
    }).catch((error) => {
      heldBack ||= /; an open transaction [^"]*$/.exec(error.message)?.[0] ?? "";
      return excusing(key_schema_id ? [400, 404] : [404])(error);
    });
  const plain = await find(key);
  if (plain) return plain;
  // The records of a view were written with the subjects of its base.
  const base = view_of ? await api("GET /topics/{topic}", { topic: view_of }).catch(excusing([403, 404])) : undefined;
  const context = (base?.settings ?? settings)?.["schema.context"] ?? ".";
  const subject = `${context === "." ? "" : `:${context}:`}${view_of ?? topic}-key`;
  const versions = await versionsOf(subject).catch(excusing([403, 404]));
  for (const version of versions?.toReversed() ?? []) {
    const { id } = await versionOf(subject, version);
    const found = (isJson(key) && (await find(key, id))) || (await find(JSON.stringify(key), id));
    if (found) return found;
  }
  const tried = versions ? ` or with a schema of ${subject}` : "";
  throw new Error(`The key ${key} has no record as text${tried}, or is deleted${heldBack}.`);
}
