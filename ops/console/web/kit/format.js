// Numbers, sizes and times as text. Whatever is unknown becomes a dash.
import { preference } from "./dom.js";

/** @typedef {number | string | bigint | null | undefined} Amount */

export const UNKNOWN = "–";
/** `local` or `utc`. */
export const zone = preference("zone", "local");

const WHOLE = new Intl.NumberFormat("en-US");
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/**
 * An exact count with separators, also above 2^53.
 * @param {Amount} value
 */
export function count(value) {
  if (value == null) return UNKNOWN;
  return WHOLE.format(typeof value === "number" ? Math.round(value) || 0 : BigInt(value));
}

/**
 * A rounded count, such as 12.3K.
 * @param {Amount} value
 */
export const compact = (value) => (value == null ? UNKNOWN : COMPACT.format(Math.round(Number(value) * 10) / 10 || 0));

/**
 * @param {Amount} value
 * @param {string} noun
 */
export const plural = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

/** @param {number} value */
const short = (value) => String(Number(value.toFixed(value >= 100 ? 0 : value >= 1 ? 1 : 2)));

/** @param {Amount} value */
export function bytes(value) {
  if (value == null) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Number(value))) / 10));
  return `${power === 0 ? Math.round(Number(value)) : short(Number(value) / 1024 ** power)} ${units[power]}`;
}

/** @param {Amount} value */
export const byteRate = (value) => (value == null ? UNKNOWN : `${bytes(value)}/s`);

/** @param {number | null | undefined} share from 0 to 1 */
export const percent = (share) => (share == null ? UNKNOWN : `${Math.round(share * 100)}%`);

/** @param {Amount} ms */
export function duration(ms) {
  if (ms == null) return UNKNOWN;
  /** @type {[string, number][]} */
  const units = [
    ["d", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
    ["s", 1000],
  ];
  const [unit, size] = units.find(([, size]) => Number(ms) >= size) ?? ["ms", 1];
  return `${short(Number(ms) / size)} ${unit}`;
}

/** @param {number} ms */
const minutesEast = (ms) => (zone.value === "utc" ? 0 : -new Date(ms).getTimezoneOffset());

/** The chosen zone at a time, such as `UTC` or `UTC+5:30`. */
export function zoneName(ms = Date.now()) {
  const east = minutesEast(ms);
  if (east === 0) return "UTC";
  const minutes = Math.abs(east) % 60;
  return `UTC${east < 0 ? "-" : "+"}${Math.floor(Math.abs(east) / 60)}${minutes ? `:${minutes}` : ""}`;
}

/**
 * A date and time with its zone.
 * @param {number | null | undefined} ms since 1970
 * @param {{ millis?: boolean }} [options]
 */
export function time(ms, { millis = false } = {}) {
  if (ms == null || ms < 0) return UNKNOWN;
  const shifted = new Date(ms + minutesEast(ms) * 60_000);
  // A producer may send any 64-bit timestamp.
  if (Number.isNaN(shifted.getTime())) return `${ms} ms since 1970`;
  return `${shifted
    .toISOString()
    .slice(0, millis ? -1 : -5)
    .replace("T", " ")} ${zoneName(ms)}`;
}

/**
 * The time of day alone, for a plot that names its zone.
 * @param {number} ms
 */
export const clock = (ms) => time(ms).split(" ")[1];

/**
 * Reads the value of a `datetime-local` field in the chosen zone.
 * @param {string} text
 */
export const parseTime = (text) => Date.parse(zone.value === "utc" ? `${text}Z` : text);

/**
 * The value for a `datetime-local` field.
 * @param {number} ms
 */
export const timeInput = (ms) => time(ms).split(" ").slice(0, 2).join("T");

/**
 * `under_min_isr` becomes `Under min isr`.
 * @param {string} name
 */
export const words = (name) => name.charAt(0).toUpperCase() + name.slice(1).replace(/[_-]/g, " ");

/**
 * @param {string} text
 * @param {number} lengthMax
 */
export const cut = (text, lengthMax) => (text.length > lengthMax ? `${text.slice(0, lengthMax)}…` : text);
