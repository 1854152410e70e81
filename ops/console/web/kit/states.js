// What a view shows instead of its data. Each state says what to do next.
import { ApiError, messageOf } from "./api.js";
import { html } from "./dom.js";
import { icon } from "./icons.js";
import { isTransient, refresh } from "./query.js";
import { forConsole } from "./remedies.js";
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
  const text = forConsole(messageOf(error))
    .replace(/^(\w+): \w+_AUTHORIZATION_FAILED;.*$/s, "You lack the right to see $1")
    .replace(/^(.+): \w+_AUTHORIZATION_FAILED;.*$/s, "You lack the right to $1")
    .replace(/^(.*? cannot be used: )?.*?: [A-Z]+(_[A-Z]+)+: /, "$1")
    .replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1));
  return /[.?!]$/.test(text) ? text : `${text}.`;
}

/** @param {unknown} error */
export function failed(error) {
  const status = error instanceof ApiError ? error.status : undefined;
  if (status === 403 || status === 401) {
    // No ACL helps where only the cluster's operator can, as with a suspended tenant.
    const needsAcl = currentLogin() && !/; ask (its|the cluster's) operator$/.test(messageOf(error));
    const advice = needsAcl ? ` Ask an admin to add an ACL for ${currentLogin()}, or log in as another user.` : "";
    return empty("You may not see this", sentence(error) + advice, undefined, "lock");
  }
  if (status === 404) {
    return empty("Not found", `${sentence(error)} Check the name, or choose one from the list.`, undefined, "search");
  }
  const advice = isTransient(error) ? " The console keeps trying." : "";
  return empty("This did not load", sentence(error) + advice, button("Try again", refresh, { icon: "refresh" }), "bad");
}

/**
 * Says that the data of these queries is old, if it is. The shell says so if the node does not answer at all.
 * @param {import("./query.js").Query<unknown>[]} queries
 */
export function outdated(...queries) {
  const old = queries.find(({ data, error }) => data !== undefined && error instanceof ApiError && error.status !== 0);
  return old && notice("warn", "This may be out of date", `${sentence(old.error)} The console keeps trying.`);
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
  const gaps = /** @type {{ missing?: { message: string }[] } | null} */ (data)?.missing;
  return [
    outdated({ data, error, pending: false }),
    gaps && notice("warn", "This is not complete", forConsole(gaps.map((gap) => gap.message).join("; "))),
    show(data),
  ];
}
