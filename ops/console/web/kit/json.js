// Shows JSON without parsing its numbers, so that 64-bit values stay exact.
import { html } from "./dom.js";

const TOKEN = /"(?:[^"\\]|\\.)*"?:?|[{[]\s*[}\]]|[{}[\],:]|[^\s"{}[\],:]+/g;
/** Deeper levels are not indented further: the spaces would grow with the square of the depth. */
const DEPTH_MAX = 20;
/** Longer JSON does not fold: it would take too many elements. */
const TREE_LINES_MAX = 5000;

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * The text of each item of a valid array. For an object, that of each name and of its value in turn.
 * @param {string} text
 */
export function partsOf(text) {
  const parts = [];
  let [depth, start] = [0, 0];
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g)) {
    if (depth === 1 && ",:}]".includes(token)) {
      parts.push(text.slice(start, index).trim());
      start = index + 1;
    }
    if ("{[".includes(token) && depth++ === 0) start = index + 1;
    if ("}]".includes(token)) depth--;
  }
  return parts.filter(Boolean);
}

/**
 * The text of each member of a valid object, by its name.
 * @param {string} text
 * @returns {Map<string, string>}
 */
export const membersOf = (text) =>
  new Map(partsOf(text).flatMap((part, at, all) => (at % 2 ? [] : [[JSON.parse(part), all[at + 1]]])));

/**
 * JSON with one value a line. The text may be cut off.
 * @param {string} text
 */
export function indent(text) {
  let depth = 0;
  const line = (step = 0) => `\n${"  ".repeat(Math.max(0, Math.min(DEPTH_MAX, (depth += step))))}`;
  return (text.match(TOKEN) ?? [])
    .map((token) => {
      if (token === "{" || token === "[") return token + line(1);
      if (token === "}" || token === "]") return line(-1) + token;
      return token === "," ? token + line() : token.endsWith(":") ? `${token} ` : token;
    })
    .join("");
}

/**
 * JSON with colours for names, strings and other values.
 * @param {string} text
 */
export const highlight = (text) =>
  text.split(/("(?:[^"\\]|\\.)*"?:?|-?\d[\d.eE+-]*|true|false|null)/).map((part, index) => {
    if (index % 2 === 0) return part;
    const kind = part.endsWith('":') ? "name" : part.startsWith('"') ? "string" : "value";
    return html`<span class="json-${kind}">${part}</span>`;
  });

/**
 * The result of `indent`, with objects and arrays that fold.
 * @param {string} indented
 */
export function tree(indented) {
  const lines = indented.split("\n").reverse();
  /** @type {(depth: number) => import("./dom.js").Child[]} */
  const level = (depth) => {
    const parts = [];
    // Levels beyond `DEPTH_MAX` are plain lines.
    let unfolded = 0;
    for (let line = lines.pop(); line !== undefined; line = lines.pop()) {
      const opens = /[{[]$/.test(line);
      if (opens && depth < DEPTH_MAX) {
        parts.push(html`<details open><summary>${highlight(line)}</summary>${level(depth + 1)}</details>`);
        continue;
      }
      parts.push(...highlight(`${line}\n`));
      unfolded += Number(opens) - Number(/^ *[}\]]/.test(line));
      if (unfolded < 0 && depth > 0) break;
    }
    return parts;
  };
  return lines.length > TREE_LINES_MAX ? highlight(indented) : level(0);
}
