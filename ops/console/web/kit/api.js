// Calls of the REST API, typed by its OpenAPI document.
import { BASE, Store } from "./dom.js";

/** @typedef {import("../api.js").Routes} Routes */

/** The largest page of a list. */
const PAGE_MAX = 1000;
/** `all` stops after this many items, so that no list can fill the browser's memory. */
const ITEMS_MAX = 20_000;
/** Longer than the server waits for a leader. */
const TIMEOUT_MS = 60_000;

/** False while the node that served the page does not answer. */
export const reachable = new Store(true);
/** Counts the answers that asked for a login. */
export const refusals = new Store(0);

export class ApiError extends Error {
  /**
   * @param {number} status 0 if there was no answer
   * @param {string} code
   * @param {string} message
   */
  constructor(status, code, message) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/**
 * Encodes a name as one segment of a path.
 * @param {unknown} name
 */
export function segment(name) {
  // Browsers resolve these even if they are encoded, so the call would reach another route.
  if (name === "." || name === ".." || name === "") {
    throw new ApiError(400, "bad_request", `A browser cannot put the name "${name}" into a URL. Use the command line.`);
  }
  return encodeURIComponent(String(name));
}

/**
 * The URL of a route. Parameters that its path does not name go into the query, unless they are empty.
 * @template {keyof Routes} R
 * @param {R} route
 * @param {Routes[R]["params"]} [params]
 */
export function urlOf(route, params) {
  const rest = new Map(Object.entries(params ?? {}));
  const path = route.slice(route.indexOf(" ") + 1).replace(/\{(\w+)\}/g, (_, name) => {
    const value = rest.get(name);
    rest.delete(name);
    return segment(value);
  });
  const query = new URLSearchParams({ int64: "string" });
  for (const [name, value] of rest) if (value != null && value !== "") query.set(name, String(value));
  return `/api/v1${path}?${query}`;
}

/**
 * Sends a request, and returns the response if it is a success. Throws an `ApiError` otherwise.
 * @param {string} method
 * @param {string} url
 * @param {{ body?: unknown, signal?: AbortSignal, headers?: Record<string, string> }} [options]
 */
export async function send(method, url, { body, signal = AbortSignal.timeout(TIMEOUT_MS), headers = {} } = {}) {
  // With this header, a 401 does not open the browser's own login dialog.
  headers = { ...headers, "X-Requested-With": "console" };
  if (body !== undefined) headers["Content-Type"] = "application/json";
  let response;
  try {
    response = await fetch(BASE + url, { method, headers, body: JSON.stringify(body), signal });
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") throw error;
    reachable.set(false);
    const doubt = method === "GET" ? "" : " The change may or may not have been made.";
    throw new ApiError(0, "unreachable", `The node at ${location.host} does not answer.${doubt}`);
  }
  if (!reachable.value) reachable.set(true);
  if (response.ok) return response;
  const answer = await response.json().catch(() => ({}));
  if (response.status === 401 && !/^\/api\/v1\/(session|whoami)/.test(url)) refusals.set(refusals.value + 1);
  // The schema registry has its own shape of errors.
  const { code = String(answer.error_code), message = `The server answered with status ${response.status}.` } =
    answer.error ?? answer;
  throw new ApiError(response.status, code, message);
}

/**
 * Calls a route, as in `api("GET /topics/{topic}", { topic })`. Offsets and lags arrive as strings.
 * @template {keyof Routes} R
 * @param {R} route
 * @param {Routes[R]["params"]} [params]
 * @param {Routes[R]["body"]} [body]
 * @param {AbortSignal} [signal]
 * @returns {Promise<Routes[R]["answer"]>}
 */
export async function api(route, params, body, signal) {
  return (await send(route.slice(0, route.indexOf(" ")), urlOf(route, params), { body, signal })).json();
}

/**
 * The items of all pages of a list. The array has the `missing` of these pages, which `loaded` shows.
 * @template {keyof Routes} R
 * @param {R} route
 * @param {Routes[R]["params"]} [params]
 * @returns {Promise<Routes[R]["answer"] extends { items: infer Items } ? Items : never>}
 */
export async function all(route, params) {
  /** @type {any} */
  const items = [];
  const gaps = new Map();
  let cursor;
  do {
    /** @type {any} */
    const page = await api(route, Object.assign({ limit: PAGE_MAX, cursor }, params));
    items.push(...page.items);
    for (const gap of page.missing ?? []) gaps.set(gap.message, gap);
    cursor = page.next_cursor;
    if (cursor && items.length >= ITEMS_MAX) {
      throw new ApiError(
        413,
        "too_large",
        `This list has more than ${ITEMS_MAX} items. Use a filter or the command line.`,
      );
    }
  } while (cursor);
  if (gaps.size > 0) items.missing = [...gaps.values()];
  return items;
}
