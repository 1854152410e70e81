// Plots of values over time, as SVG, so that the style sheet colours them.
import { h, html, useLayoutEffect, useRef, useState } from "./dom.js";
import { UNKNOWN, clock, zoneName } from "./format.js";

/**
 * @typedef {object} Plot
 * @property {string} label
 * @property {number[]} times milliseconds since 1970, ascending
 * @property {{ name: string, values: (number | null)[] }[]} series null is a gap
 * @property {(value: number) => string} format
 * @property {boolean} [binary] the axis steps in powers of two, for bytes
 * @property {number} [least] the axis reaches at least this value
 */

const HEIGHT = 170;
const MARGIN = { top: 10, right: 6, bottom: 24 };
const LETTER_PIXELS = 6;
const STEPS = 4;
const SPAN_MS_MIN = 30_000;
const TICK_PIXELS = 90;

/** @param {Plot} plot */
export const chart = (plot) => h(Chart, plot);

/**
 * A round step, of which `STEPS` cover `highest`.
 * @param {number} highest
 * @param {boolean} [binary]
 */
function stepFor(highest, binary) {
  const least = highest / STEPS;
  if (binary) return 2 ** Math.ceil(Math.log2(least));
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 3, 5].find((factor) => factor * power >= least) ?? 10);
}

/**
 * The runs of points between gaps.
 * @param {([number, number] | null)[]} points
 */
function runsOf(points) {
  /** @type {[number, number][][]} */
  const runs = [[]];
  for (const point of points) {
    if (point) runs[runs.length - 1].push(point);
    else runs.push([]);
  }
  return runs.filter((run) => run.length > 0);
}

/** @param {Plot} props */
function Chart({ label, times, series, format, binary, least = STEPS }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null));
  const [width, setWidth] = useState(0);
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry.contentRect.width));
    if (box.current) observer.observe(box.current);
    return () => observer.disconnect();
  }, []);

  const end = times.at(-1) ?? Date.now();
  const span = Math.max(SPAN_MS_MIN, end - (times[0] ?? end));
  const step = stepFor(Math.max(least, ...series.flatMap(({ values }) => values.map((value) => value ?? 0))), binary);
  const levels = Array.from({ length: STEPS + 1 }, (_, index) => index * step);
  const left = 12 + LETTER_PIXELS * Math.max(3, ...levels.map((level) => format(level).length));
  const [right, floor] = [width - MARGIN.right, HEIGHT - MARGIN.bottom];
  const x = (/** @type {number} */ ms) => right - ((end - ms) / span) * (right - left);
  const y = (/** @type {number} */ value) => floor - (value / (step * STEPS)) * (floor - MARGIN.top);
  const distance = (/** @type {number} */ index) => Math.abs(x(times[index]) - (pointer ?? right));
  const at = times.reduce((best, _, index) => (distance(index) < distance(best) ? index : best), 0);

  const fits = (/** @type {number} */ ms) => x(end) - x(end - ms) >= TICK_PIXELS;
  const tickMs = [5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600].map((seconds) => seconds * 1000).find(fits) ?? span;
  const ticks = Array.from(
    { length: Math.ceil(span / tickMs) + 1 },
    (_, back) => (Math.floor(end / tickMs) - back) * tickMs,
  );

  const lines = series.map(({ values }, index) => {
    const runs = runsOf(values.map((value, point) => (value == null ? null : [x(times[point]), y(value)])));
    const marked = values[at];
    return html`<g class="series-${index}">
      ${runs.map(
        (run) => html`<path class="area" d="M${run[0][0]},${floor}L${run.join("L")}V${floor}z" />
          <path class="line" d="M${run.join("L")}h0" />`,
      )}
      ${marked != null && html`<circle cx=${x(times[at])} cy=${y(marked)} r="3.5" />`}
    </g>`;
  });
  const follow = (/** @type {PointerEvent} */ event) =>
    setPointer(event.clientX - (box.current?.getBoundingClientRect().left ?? 0));

  return html`<div class="chart" ref=${box}>
    <div class="legend">
      ${series.map(({ name, values }, index) => {
        const value = values[at];
        const text = value == null ? UNKNOWN : format(value);
        return html`<span class="series-${index}"><i />${name} <strong>${text}</strong></span>`;
      })}
    </div>
    <svg height=${HEIGHT} role="img" aria-label=${label} onPointerMove=${follow} onPointerLeave=${() => setPointer(null)}>
      ${
        width > 0 && [
          levels.map(
            (level) => html`<path class="grid" d="M${left},${y(level)}H${right}" />
            <text x=${left - 8} y=${y(level) + 4} text-anchor="end">${format(level)}</text>`,
          ),
          ticks
            .filter((ms) => x(ms) >= left && x(ms) < right - 24)
            .map((ms) => html`<text x=${x(ms)} y=${HEIGHT - 5} text-anchor="middle">${clock(ms)}</text>`),
          pointer != null &&
            times.length > 0 &&
            html`<path class="cursor" d="M${x(times[at])},${MARGIN.top}V${floor}" />`,
          lines,
        ]
      }
    </svg>
    <small class="muted">${times.length > 0 ? `Values at ${clock(times[at])} ${zoneName(times[at])}` : "Measuring…"}</small>
  </div>`;
}
