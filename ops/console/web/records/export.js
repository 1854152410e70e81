// Saves the listed records as a file.
import { openForm } from "../kit/dialog.js";
import { select } from "../kit/form.js";
import { bytes, plural } from "../kit/format.js";
import { payloadOf } from "./payload.js";
import { readOne } from "./reader.js";

/** @typedef {import("../api.js").RecordView} RecordView */

/** The file is built in the browser's memory. */
const BYTES_MAX = 128 << 20;
const COLUMNS = ["partition", "offset", "time", "key", "key_encoding", "value", "value_encoding", "headers"];

/**
 * @param {string} name
 * @param {BlobPart[]} parts
 */
export function save(name, parts) {
  const url = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/**
 * A spreadsheet runs a cell that begins with one of `=+-@` as a formula, also within quotes. An apostrophe makes it text.
 * One that splits at semicolons or tabs ignores our quotes, so a cell may also begin after these or a line break.
 * @param {string | number | null | undefined} value
 */
function cell(value) {
  if (value == null) return "";
  const text = String(value);
  // A negative number is no formula, and an apostrophe would keep it out of sums.
  if (/^-\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text)) return `"${text}"`;
  const start = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(text) ? "'" : "";
  return `"${start}${text.replace(/[;\t\r\n](?=( *|"*)[=+\-@＝＋－＠])/g, "$&'").replaceAll('"', '""')}"`;
}

/** @param {RecordView} record */
function csvLine(record) {
  /** @param {"key" | "value"} side */
  const pair = (side) => {
    const json = record[`${side}_decoded`]?.json;
    if (json != null) return [json, "decoded"];
    const payload = payloadOf(record, side);
    // Spreadsheets drop control characters, or end the cell at one.
    const hasControls = payload.text === undefined && record[`${side}_encoding`] === "text";
    if (!hasControls) return [record[side], record[`${side}_encoding`]];
    return [btoa(Array.from(payload.bytes(), (byte) => String.fromCharCode(byte)).join("")), "base64"];
  };
  const time = new Date(record.timestamp_ms).toJSON() ?? record.timestamp_ms;
  return [record.partition, record.offset, time, ...pair("key"), ...pair("value"), JSON.stringify(record.headers)]
    .map(cell)
    .join(",");
}

/**
 * @param {string} topic
 * @param {RecordView[]} listed
 */
export function exportRecords(topic, listed) {
  openForm({
    title: `Export ${plural(listed.length, "record")}`,
    about: "The file has the records that the list has loaded, each whole.",
    fields: ({ format }) =>
      select(
        "format",
        "Format",
        [
          ["json", "JSON"],
          ["csv", "CSV"],
        ],
        {
          hint:
            format === "csv"
              ? "Text that a spreadsheet would run as a formula gets an apostrophe in front."
              : "The exact bytes, as text or Base64.",
        },
      ),
    action: "Export",
    submit: async ({ format }) => {
      const size = listed.reduce((sum, record) => sum + (record.key_bytes ?? 0) + (record.value_bytes ?? 0), 0);
      if (size > BYTES_MAX)
        throw new Error(
          `These records have ${bytes(size)}, and an export takes ${bytes(BYTES_MAX)}. Use a filter, or streambus topic consume.`,
        );
      const records = [];
      for (const record of listed) records.push(record.cut ? await readOne(topic, record) : record);
      // The byte order mark tells a spreadsheet that the file is UTF-8.
      const text =
        format === "csv"
          ? `\ufeff${[COLUMNS.join(","), ...records.map(csvLine)].join("\r\n")}\r\n`
          : `${JSON.stringify(records, null, 2)}\n`;
      save(`${topic}.${format}`, [text]);
    },
  });
}
