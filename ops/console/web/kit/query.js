// Hooks that load data for a view, and keep it fresh.
import { ApiError, api } from "./api.js";
import { Store, useEffect, useState } from "./dom.js";
import { time } from "./format.js";

/** @typedef {import("../api.js").Routes} Routes */
/**
 * While a new search loads, `data` is that of the last one and `pending` is true.
 * @template T
 * @typedef {{ data?: T, error?: unknown, pending: boolean }} Query
 */

const RETRY_MS = 2000;
/** A frozen node keeps its connections open. After this time without an answer, the last data counts as old. */
const OVERDUE_MS = 5000;
const refreshes = new Store(0);

/** Loads again everything that the page shows. Dialogs do this after each change. */
export const refresh = () => refreshes.set(refreshes.value + 1);

/**
 * Whether the same call may succeed later.
 * @param {unknown} error
 */
export const isTransient = (error) => error instanceof ApiError && [0, 429, 500, 502, 503, 504].includes(error.status);

/**
 * Calls `load` when `inputs` change, and `everyMs` after each answer while the tab is visible.
 * A transient failure is tried again, and the last data stays.
 * @template T
 * @param {() => Promise<T>} load
 * @param {unknown[]} inputs values that JSON can hold
 * @param {number} [everyMs]
 * @returns {Query<T>}
 */
export function useQuery(load, inputs, everyMs) {
  const key = JSON.stringify(inputs);
  const [state, setState] = useState(/** @type {{ data?: T, error?: unknown, key?: string }} */ ({}));
  const round = refreshes.use();
  useEffect(() => {
    let [timer, active] = [0, true];
    /** @param {number} ms */
    const later = (ms) => {
      timer = window.setTimeout(() => (document.hidden ? later(RETRY_MS) : run()), ms);
    };
    const run = async () => {
      const late = new ApiError(504, "overdue", `The node has not answered since ${time(Date.now())}.`);
      const overdue = setTimeout(
        () => active && setState((last) => (last.data && !last.error ? { ...last, error: late } : last)),
        OVERDUE_MS,
      );
      try {
        const data = await load();
        if (!active) return;
        setState({ data, key });
        if (everyMs) later(everyMs);
      } catch (error) {
        if (!active) return;
        setState((last) => ({ data: isTransient(error) && last.key === key ? last.data : undefined, error, key }));
        if (isTransient(error)) later(Math.max(RETRY_MS, everyMs ?? 0));
      } finally {
        clearTimeout(overdue);
      }
    };
    run();
    return () => {
      active = false;
      clearTimeout(timer);
    };
  }, [key, round, everyMs]);
  return { data: state.data, error: state.error, pending: state.key !== key };
}

/**
 * @template {keyof Routes} R
 * @param {R} route
 * @param {Routes[R]["params"]} [params]
 * @param {number} [everyMs]
 */
export const useApi = (route, params, everyMs) => useQuery(() => api(route, params), [route, params], everyMs);

/** @typedef {{ first: number, count: number, total: number, back?: () => void, next?: () => void }} Paging */

/**
 * One page of a list at a time. Give `paging` to `table`.
 * @template {keyof Routes} R
 * @param {R} route
 * @param {Routes[R]["params"]} [params]
 * @param {number} [everyMs]
 * @returns {Query<Routes[R]["answer"]> & { paging: Paging }}
 */
export function usePages(route, params, everyMs) {
  const limit = 50;
  const key = JSON.stringify(params);
  const [place, setPlace] = useState({ key, cursors: /** @type {string[]} */ ([]) });
  const cursors = place.key === key ? place.cursors : [];
  const query = useApi(route, Object.assign({ limit, cursor: cursors.at(-1) }, params), everyMs);
  const page = /** @type {{ items: unknown[], total: number, next_cursor?: string | null } | undefined} */ (query.data);
  const next = query.pending ? null : page?.next_cursor;
  const paging = {
    first: cursors.length * limit,
    count: page?.items.length ?? 0,
    total: page?.total ?? 0,
    back: cursors.length > 0 ? () => setPlace({ key, cursors: cursors.slice(0, -1) }) : undefined,
    next: next ? () => setPlace({ key, cursors: [...cursors, next] }) : undefined,
  };
  return { ...query, paging };
}
