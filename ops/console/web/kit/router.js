// The URL is the state of a view: its path chooses the view, and its query holds searches and sorting.
import { BASE, Store } from "./dom.js";

const ROOT = `${BASE}/ui/`;

export const address = new Store(new URL(location.href));

/**
 * Browsers resolve the names `.` and `..`, so these get a `$` in front. In every other name, that sign is encoded.
 * @param {string | number} name
 */
const encode = (name) => encodeURIComponent(name).replace(/^\.\.?$/, (dots) => `$${dots}`);

/** @param {string} part */
const decode = (part) => decodeURIComponent(part.replace(/^\$(?=\.\.?$)/, ""));

/**
 * The URL of a view, with names encoded: href`topics/${name}`.
 * @param {TemplateStringsArray} parts
 * @param {(string | number)[]} names
 */
export function href(parts, ...names) {
  return ROOT + parts.reduce((path, part, index) => path + encode(names[index - 1]) + part);
}

/**
 * @param {string} url
 * @param {{ replace?: boolean }} [options]
 */
export function navigate(url, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", url);
  address.set(new URL(location.href));
}

/**
 * Changes parameters of the URL's query. An empty value removes its parameter.
 * @param {Record<string, string>} changes
 */
export function setParams(changes) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  navigate(url.href, { replace: true });
}

/**
 * A parameter of the URL's query. Views render again when one changes.
 * @param {string} name
 */
export const param = (name) => address.value.searchParams.get(name) ?? "";

/**
 * The names in a path that fits a pattern such as `topics/:topic/:tab?`, or null.
 * @param {string} pattern
 * @param {string} path
 */
export function match(pattern, path) {
  const wanted = pattern.split("/").filter(Boolean);
  const given = path.slice(ROOT.length).split("/").filter(Boolean);
  if (given.length > wanted.length) return null;
  /** @type {Record<string, string>} */
  const names = {};
  for (const [index, part] of wanted.entries()) {
    if (index >= given.length) return part.endsWith("?") ? names : null;
    if (!part.startsWith(":")) {
      if (part !== given[index]) return null;
      continue;
    }
    try {
      names[part.replace(/[:?]/g, "")] = decode(given[index]);
    } catch {
      return null;
    }
  }
  return names;
}

addEventListener("popstate", () => address.set(new URL(location.href)));
addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const isPlain = event.button === 0 && !(event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
  if (!link || !isPlain || !link.getAttribute("href")?.startsWith(ROOT)) return;
  event.preventDefault();
  navigate(link.href);
});
