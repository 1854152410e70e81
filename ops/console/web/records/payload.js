// A key or a value as JSON, text or hex. Each shows a bounded part, so that no record freezes the page.
import { toast } from "../kit/dialog.js";
import { html, useState } from "../kit/dom.js";
import { bytes, cut } from "../kit/format.js";
import { highlight, indent, isJson, tree } from "../kit/json.js";
import { param } from "../kit/router.js";
import { absent, badge, button, code, notice, segments } from "../kit/ui.js";
import { NUMBERS, numberIn } from "./numbers.js";

/** @typedef {import("../api.js").RecordView} RecordView */
/** @typedef {"key" | "value"} Side */

export const SHOWN_BYTES_MAX = 32 << 10;
const HEX_BYTES_MAX = 8 << 10;
const PREVIEW_LENGTH = 160;
/** @type {Record<string, string>} */
const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/**
 * @param {RecordView} record
 * @param {Side} side
 */
export function payloadOf(record, side) {
  const [data, decoded] = [record[side], record[`${side}_decoded`]];
  const isBase64 = record[`${side}_encoding`] === "base64";
  return {
    isNull: data == null,
    size: record[`${side}_bytes`] ?? 0,
    decoded,
    format: decoded?.json != null ? FORMATS[decoded.format ?? ""] : undefined,
    // Bytes such as those of Avro can be valid UTF-8 by chance.
    text: isBase64 || /[^\P{Cc}\t\n\r]/u.test(data ?? "") ? undefined : (data ?? ""),
    bytes: () =>
      isBase64
        ? Uint8Array.from(atob(data ?? ""), (letter) => letter.charCodeAt(0))
        : new TextEncoder().encode(data ?? ""),
  };
}

/** @param {Uint8Array} data */
export const toBase64 = (data) => btoa(Array.from(data, (byte) => String.fromCharCode(byte)).join(""));

/** @param {Uint8Array} data */
const hex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {Uint8Array} data */
function hexDump(data) {
  const lines = [];
  for (let start = 0; start < data.length; start += 16) {
    const part = data.subarray(start, start + 16);
    const letters = String.fromCharCode(...part).replace(/[^ -~]/g, ".");
    lines.push(`${start.toString(16).padStart(6, "0")}  ${hex(part).padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

/**
 * One line for the list.
 * @param {RecordView} record
 * @param {Side} side
 */
export function preview(record, side) {
  const payload = payloadOf(record, side);
  if (payload.isNull) return side === "value" ? badge("Tombstone", "warn") : absent("null");
  if (payload.size === 0) return absent("empty");
  const chosen = param(`${side}_as`);
  const text = chosen === "hex" ? undefined : (numberIn(chosen, payload) ?? payload.decoded?.json ?? payload.text);
  const line = cut(text ?? hex(payload.bytes().subarray(0, PREVIEW_LENGTH / 2)), PREVIEW_LENGTH);
  const kind = payload.format ? badge(payload.format, "info") : text === undefined && badge("Binary");
  return html`<div class="preview">${kind}<span class="mono">${/^[{[]/.test(line) ? highlight(line) : line}</span></div>`;
}

/** @param {{ record: RecordView, side: Side, download: () => void }} props */
export function Payload({ record, side, download }) {
  const payload = payloadOf(record, side);
  const { decoded, text, size } = payload;
  const json =
    decoded?.json ?? (text && /^\s*[{[]/.test(text) && (size > SHOWN_BYTES_MAX || isJson(text)) ? text : undefined);
  const [chosen, usual] = [param(`${side}_as`), json !== undefined ? "json" : text !== undefined ? "text" : "hex"];
  const [mode, setMode] = useState(chosen === "hex" || numberIn(chosen, payload) ? chosen : usual);
  const name = side === "key" ? "Key" : "Value";
  if (payload.isNull)
    return html`<section class="payload"><div class="row"><h3>${name}</h3>${preview(record, side)}</div></section>`;

  /** @type {[string, string][]} */
  const modes = [
    ["text", "Text"],
    ["hex", "Hex"],
  ];
  if (json !== undefined) modes.unshift(["json", payload.format ?? "JSON"]);
  for (const one of NUMBERS) if (one.size === size) modes.push([one.name, one.label]);
  const shown =
    mode === "json"
      ? indent(json ?? "")
      : mode === "hex"
        ? hexDump(payload.bytes().subarray(0, HEX_BYTES_MAX))
        : (numberIn(mode, payload) ?? new TextDecoder().decode(payload.bytes()));
  const limit = mode === "hex" ? HEX_BYTES_MAX : SHOWN_BYTES_MAX;
  // Decoded JSON can be longer than its bytes. A cut ends at a whole character.
  const isCut =
    mode === "json" && decoded?.json ? record.cut && new TextEncoder().encode(json).length > limit - 4 : size > limit;
  const copy = () =>
    navigator.clipboard.writeText(shown).then(
      () => toast(`The ${side} is copied.`),
      () => {},
    );
  const quiet = /** @type {const} */ ({ kind: "quiet", iconOnly: true, small: true });
  return html`<section class="payload ${mode}">
    <div class="row">
      <h3>${name}</h3>
      <small class="muted">${bytes(size)}${decoded?.schema_id != null && `, schema ${decoded.schema_id}`}</small>
      ${segments(`Show the ${side} as`, modes, mode, setMode)}
      ${isSecureContext && !isCut && button(`Copy the ${side}`, copy, { ...quiet, icon: "copy" })}
      ${button(`Download the ${side}`, download, { ...quiet, icon: "download" })}
    </div>
    ${decoded?.error && notice("warn", "It cannot be decoded", decoded.error)}
    ${code(mode === "json" ? tree(shown) : shown)}
    ${isCut && html`<small class="muted">This is the first ${bytes(limit)}. Download the ${side} to get all of it.</small>`}
  </section>`;
}
