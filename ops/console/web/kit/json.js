// Shows JSON without parsing its numbers, so that 64-bit values stay exact.
import { html } from "./dom.js";

const TOKEN = /"(?:[^"\\]|\\.)*"?:?|[{[]\s*[}\]]|[{}[\],:]|[^\s"{}[\],:]+/g;
/** Deeper levels are not indented further: the spaces would grow with the square of the depth. */
const DEPTH_MAX = 20;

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
