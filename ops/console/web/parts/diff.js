// The difference of two texts, line by line.
import { html } from "../kit/dom.js";
import { plural } from "../kit/format.js";

/** The search takes one step for each pair of lines. Past this, the differing middle counts as replaced. */
const PAIRS_MAX = 4_000_000;
const CONTEXT = 6;
const LINES_SHOWN_MAX = 5000;

/**
 * @param {string[]} old
 * @param {string[]} fresh
 * @returns {[" " | "-" | "+", string][]}
 */
export function compare(old, fresh) {
  let [head, tail] = [0, 0];
  const shorter = Math.min(old.length, fresh.length);
  while (head < shorter && old[head] === fresh[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail++;
  const [a, b] = [old.slice(head, old.length - tail), fresh.slice(head, fresh.length - tail)];

  // common[i][j] is the length of the longest common subsequence of a from i and b from j.
  const common =
    a.length * b.length > PAIRS_MAX ? [] : Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = common.length - 2; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      common[i][j] = a[i] === b[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const same = (/** @type {string} */ line) => /** @type {[" " | "-" | "+", string]} */ ([" ", line]);
  const lines = old.slice(0, head).map(same);
  for (let [i, j] = [0, 0]; i < a.length || j < b.length;) {
    if (a[i] === b[j]) {
      lines.push(same(a[i++]));
      j++;
    } else if (j === b.length || (i < a.length && (common.length === 0 || common[i + 1][j] >= common[i][j + 1]))) {
      lines.push(["-", a[i++]]);
    } else {
      lines.push(["+", b[j++]]);
    }
  }
  return lines.concat(old.slice(old.length - tail).map(same));
}

/**
 * @param {string} old
 * @param {string} fresh
 */
export function diff(old, fresh) {
  const lines = compare(old.split("\n"), fresh.split("\n"));
  const isNear = (/** @type {number} */ index) =>
    lines.slice(Math.max(0, index - CONTEXT), index + CONTEXT + 1).some(([sign]) => sign !== " ");
  const shown = [];
  for (let index = 0; index < lines.length;) {
    const from = index;
    while (index < lines.length && (shown.length >= LINES_SHOWN_MAX || !isNear(index))) index++;
    if (index > from) {
      shown.push(
        html`<div class="skipped">⋯ ${plural(index - from, shown.length >= LINES_SHOWN_MAX ? "more line" : "equal line")}</div>`,
      );
      continue;
    }
    const [sign, text] = lines[index++];
    shown.push(html`<div class=${{ "+": "added", "-": "removed", " ": "" }[sign]}>${sign} ${text}</div>`);
  }
  return html`<div class="code diff" tabindex="0" role="group" aria-label="Differences">${shown}</div>`;
}
