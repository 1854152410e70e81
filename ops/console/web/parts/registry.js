// Calls of the schema registry. It has Confluent's API, which the OpenAPI document does not describe.
import { ApiError, segment, send } from "../kit/api.js";

/** @typedef {{ name: string, subject: string, version: number }} Reference */
/** @typedef {{ schema: string, schemaType?: string, references?: Reference[] }} Schema */
/** @typedef {Schema & { subject: string, version: number, id: number }} Version */

/** @type {[string, string][]} */
export const FORMATS = [
  ["AVRO", "Avro"],
  ["PROTOBUF", "Protobuf"],
  ["JSON", "JSON Schema"],
];

/** @type {Record<string, string>} */
export const LEVELS = {
  BACKWARD: "A new version must read data of the latest one. Upgrade consumers first.",
  BACKWARD_TRANSITIVE: "A new version must read data of all versions. Upgrade consumers first.",
  FORWARD: "The latest version must read data of a new one. Upgrade producers first.",
  FORWARD_TRANSITIVE: "All versions must read data of a new one. Upgrade producers first.",
  FULL: "A new version and the latest one must read each other's data.",
  FULL_TRANSITIVE: "A new version and all others must read each other's data.",
  NONE: "Every change is accepted.",
};

/** @type {(method: string, path: string, body?: unknown) => Promise<any>} */
const call = async (method, path, body) => (await send(method, `/registry${path}`, { body })).json();

/** @param {string | undefined} subject undefined for the whole registry */
const configOf = (subject) => (subject === undefined ? "/config" : `/config/${segment(subject)}`);

/** @param {Schema} schema */
export const formatOf = ({ schemaType = "AVRO" }) => FORMATS.find(([type]) => type === schemaType)?.[1] ?? schemaType;

/** @type {() => Promise<string[]>} */
export const subjects = () => call("GET", "/subjects");

/** @type {() => Promise<Version[]>} At most 1,000, and only those that the caller may read. */
export const latestVersions = () => call("GET", "/schemas?latestOnly=true");

/** @type {(subject: string) => Promise<number[]>} */
export const versionsOf = (subject) => call("GET", `/subjects/${segment(subject)}/versions`);

/** @type {(subject: string, version: number | "latest") => Promise<Version>} */
export const versionOf = (subject, version) => call("GET", `/subjects/${segment(subject)}/versions/${version}`);

/** @type {(subject: string, schema: Schema) => Promise<{ id: number }>} */
export const register = (subject, schema) => call("POST", `/subjects/${segment(subject)}/versions`, schema);

/** @type {(subject: string, schema: Schema) => Promise<Version | undefined>} The version that is this schema. */
export const findVersion = (subject, schema) =>
  call("POST", `/subjects/${segment(subject)}`, schema).catch((error) => {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
  });

/** @type {(subject: string, schema: Schema) => Promise<{ is_compatible: boolean, messages?: string[] }>} */
export const check = (subject, schema) =>
  call("POST", `/compatibility/subjects/${segment(subject)}/versions?verbose=true`, schema);

/** @type {(subject: string) => Promise<unknown>} */
export const deleteSubject = (subject) => call("DELETE", `/subjects/${segment(subject)}`);

/** @type {(subject?: string) => Promise<string>} */
export const levelOf = async (subject) =>
  (await call("GET", `${configOf(subject)}?defaultToGlobal=true`)).compatibilityLevel;

/** @type {(subject: string | undefined, compatibility: string) => Promise<unknown>} */
export const setLevel = (subject, compatibility) => call("PUT", configOf(subject), { compatibility });
