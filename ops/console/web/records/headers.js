// The headers in the form that writes a record. Each header of a record that is sent again has fields of its own.
import { fields, input, pairsOf, select, textarea } from "../kit/form.js";
import { toBase64 } from "./payload.js";

/** @typedef {import("../api.js").HeaderView} Header */
/** @typedef {import("../kit/form.js").Values} Values */

/** @type {[string, string][]} */
const FORMATS = [
  ["text", "Text"],
  ["base64", "Base64"],
  ["null", "Null"],
  ["removed", "Leave it out"],
];

/**
 * The first values of a header's fields. A field drops line breaks, and hides other control characters.
 * @param {Header} header
 */
function draftOf({ name, value, encoding }) {
  const shownName = name.replace(/[\r\n]/g, "");
  if (value == null) return { name: shownName, format: "null", text: "" };
  if (encoding === "base64") return { name: shownName, format: "base64", text: value };
  if (!/\p{Cc}/u.test(value)) return { name: shownName, format: "text", text: value };
  return { name: shownName, format: "base64", text: toBase64(new TextEncoder().encode(value)) };
}

/**
 * @param {Header[]} originals
 * @param {Values} values
 */
export const headerFields = (originals, values) => [
  originals.map(draftOf).map(({ name, format, text }, index) => {
    const [id, label] = [`header_${index}`, `header ${index + 1}`];
    const disabled = ["null", "removed"].includes(values[`${id}_format`] ?? format);
    return fields(
      input(`${id}_name`, `Name of ${label}`, { value: name }),
      input(id, `Value of ${label}`, { value: text, disabled }),
      select(`${id}_format`, `Format of ${label}`, FORMATS, { value: format }),
    );
  }),
  textarea("headers", originals.length > 0 ? "More headers" : "Headers", { rows: 2, hint: "One NAME=VALUE a line." }),
];

/**
 * The headers that the form describes.
 * @param {Header[]} originals
 * @param {Values} values
 * @returns {Header[]}
 */
export function headersOf(originals, values) {
  const kept = originals.flatMap((original, index) => {
    const [typedName, format, text] = ["_name", "_format", ""].map((end) => values[`header_${index}${end}`]);
    if (format === "removed") return [];
    const name = typedName === draftOf(original).name ? original.name : typedName;
    const encoding = format === "base64" ? "base64" : "text";
    return [/** @type {Header} */ ({ name, value: format === "null" ? null : text, encoding })];
  });
  return [...kept, ...pairsOf(values.headers).map(([name, value]) => ({ name, value }))];
}
