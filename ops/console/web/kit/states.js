// What a view shows instead of its data. Each state says what to do next.
import { ApiError, messageOf } from "./api.js";
import { html } from "./dom.js";
import { icon } from "./icons.js";
import { isTransient, refresh } from "./query.js";
import { currentLogin } from "./session.js";
import { button, notice } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * @param {string} title
 * @param {Child} advice
 * @param {Child} [action]
 * @param {import("./icons.js").IconName} [picture]
 */
export const empty = (title, advice, action, picture = "empty") => html`
  <div class="state" data-picture=${picture}>
    <span class="state-icon">${icon(picture)}</span>
    <strong>${title}</strong>
    <p class="muted">${advice}</p>
    ${action}
  </div>
`;

export const loading = () =>
  html`<div class="skeleton" role="status" aria-busy="true"><span class="hidden">Loading</span><i /><i /><i /></div>`;

/**
 * The server's message, which begins in lower case, as a sentence.
 * @param {unknown} error
 */
export function sentence(error) {
  // Messages name Kafka's error code, and denials a route. Neither is of use here.
  const text = messageOf(error)
    .replace(/^(\w+): \w+_AUTHORIZATION_FAILED;.*$/s, "You lack the right to see $1")
    .replace(/^(.+): \w+_AUTHORIZATION_FAILED;.*$/s, "You lack the right to $1")
    .replace(/^.*?: [A-Z]+(_[A-Z]+)+: /, "")
    .replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1));
  return /[.?!]$/.test(text) ? text : `${text}.`;
}

/** @param {unknown} error */
export function failed(error) {
  const status = error instanceof ApiError ? error.status : undefined;
  if (status === 403 || status === 401) {
    const advice = `Ask an admin to add an ACL for ${currentLogin()}, or log in as another user.`;
    return empty("You may not see this", `${sentence(error)} ${advice}`, undefined, "lock");
  }
  if (status === 404) {
    return empty("Not found", `${sentence(error)} Check the name, or choose one from the list.`, undefined, "search");
  }
  const advice = isTransient(error) ? " The console keeps trying." : "";
  return empty("This did not load", sentence(error) + advice, button("Try again", refresh, { icon: "refresh" }), "bad");
}

/**
 * Shows the data of a query, or that it is loading, denied or failed. `show` may not call hooks.
 * @template T
 * @param {import("./query.js").Query<T>} query
 * @param {(data: T) => Child} show
 * @returns {Child}
 */
export function loaded({ data, error }, show) {
  if (data === undefined) return error ? failed(error) : loading();
  const stale = error instanceof ApiError && error.status !== 0;
  const gaps = /** @type {{ missing?: { message: string }[] } | null} */ (data)?.missing;
  return [
    stale && notice("warn", "This may be out of date", `${sentence(error)} The console keeps trying.`),
    gaps && notice("warn", "This is not complete", gaps.map((gap) => gap.message).join("; ")),
    show(data),
  ];
}
