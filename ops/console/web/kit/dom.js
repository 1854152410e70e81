// Templates and hooks. A value in a template becomes text or an attribute, and never markup.
import { useLayoutEffect, useState } from "../vendor/hooks.js";
import htm from "../vendor/htm.js";
import { h } from "../vendor/preact.js";

export { useEffect, useErrorBoundary, useLayoutEffect, useMemo, useRef, useState } from "../vendor/hooks.js";
export { h, render } from "../vendor/preact.js";

/** @typedef {import("../vendor/preact.js").Child} Child */

export const html = htm.bind(h);

/**
 * A value that several components share.
 * @template T
 */
export class Store {
  /** @type {Set<() => void>} */
  #listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    this.value = value;
    for (const listener of [...this.#listeners]) listener();
  }

  /**
   * Calls `listener` after each change, until the returned function is called.
   * @param {() => void} listener
   */
  listen(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /** A hook: returns the value, and renders the component again when it changes. */
  use() {
    const [, setCount] = useState(0);
    useLayoutEffect(() => this.listen(() => setCount((count) => count + 1)), [this]);
    return this.value;
  }
}

/**
 * A choice that the browser remembers. Where storage is forbidden, it lasts until the page closes.
 * @param {string} name
 * @param {string} first
 */
export function preference(name, first) {
  const store = new Store(first);
  try {
    store.value = localStorage.getItem(`streambus.${name}`) ?? first;
    store.listen(() => localStorage.setItem(`streambus.${name}`, store.value));
  } catch {
    // The default applies.
  }
  return store;
}

/** The prefix under which a proxy serves the node, such as `/bus`. Usually it is empty. */
export const BASE = new URL("../..", import.meta.url).pathname.slice(0, -1);
