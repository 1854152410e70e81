// The form that writes one record.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { fields, input, nameInput, numberOf, select, textarea } from "../kit/form.js";
import { isJson } from "../kit/json.js";
import { versionOf } from "../parts/registry.js";
import { headerFields, headersOf } from "./headers.js";
import { payloadOf, toBase64 } from "./payload.js";

/** @type {[string, string][]} */
const FORMATS = [
  ["text", "Text"],
  ["json", "JSON"],
  ["schema", "JSON, encoded with a schema"],
  ["base64", "Base64"],
];

/**
 * The first values of the form, for a record that is sent again.
 * @param {import("../api.js").RecordView} record
 */
function draftOf(record) {
  /** @type {import("../kit/form.js").Values} */
  const draft = {};
  for (const side of /** @type {const} */ (["key", "value"])) {
    const { isNull, decoded, text, bytes } = payloadOf(record, side);
    // A field changes these line breaks. In JSON, they mean nothing.
    const typed = side === "value" && text && isJson(text) ? text.replace(/\r\n?/g, "\n") : text;
    const fits = typed !== undefined && !(side === "key" ? /[\r\n]/ : /\r/).test(typed);
    const plain = fits ? [isNull && side === "value" ? "null" : "text", typed] : ["base64", toBase64(bytes())];
    [draft[`${side}_format`], draft[side]] = decoded?.json && decoded.schema_id ? ["same", decoded.json] : plain;
  }
  return draft;
}

/**
 * @param {import("../api.js").TopicDetails} details
 * @param {() => void} written
 * @param {import("../api.js").RecordView} [original] a whole record to begin with; what is not edited keeps its bytes
 */
export function produce({ name: topic, partitions, settings }, written, original) {
  const draft = original ? draftOf(original) : {};
  /** @type {(side: string) => [string, string][]} */
  const formats = (side) =>
    draft[`${side}_format`] === "same" ? [["same", "JSON, encoded with its schema"], ...FORMATS] : FORMATS;
  /** @type {(side: "key" | "value", values: import("../kit/form.js").Values) => Promise<object>} */
  const encoded = async (side, values) => {
    const [format, text] = [values[`${side}_format`], values[side]];
    if (original && format === draft[`${side}_format`] && text === draft[side])
      return { [side]: original[side], [`${side}_encoding`]: original[`${side}_encoding`] };
    if (format === "null" || (side === "key" && text === "")) return { [side]: null };
    if ((format === "json" || format === "schema") && !isJson(text)) throw new Error(`The ${side} is not valid JSON.`);
    if (format === "same" || format === "schema") {
      const { schema_id, message } = original?.[`${side}_decoded`] ?? {};
      const latest = format === "schema" ? await versionOf(values[`${side}_subject`], "latest") : undefined;
      const keepsMessage = !latest || latest.schemaType === "PROTOBUF";
      return {
        [side]: text,
        [`${side}_schema_id`]: latest?.id ?? schema_id,
        [`${side}_message`]: keepsMessage ? message : undefined,
      };
    }
    return { [side]: text, [`${side}_encoding`]: format === "base64" ? "base64" : "text" };
  };
  const context = settings?.["schema.context"] ?? ".";
  const subject = (/** @type {string} */ side) => `${context === "." ? "" : `:${context}:`}${topic}-${side}`;
  openForm({
    title: `Produce a record to ${topic}`,
    size: "wide",
    fields: ({ key_format, value_format = draft.value_format, ...others }) => [
      fields(
        input("key", "Key", { value: draft.key, placeholder: "None" }),
        select("key_format", "Key format", formats("key"), { value: draft.key_format }),
        key_format === "schema" && nameInput("key_subject", "Key subject", { value: subject("key") }),
      ),
      textarea("value", "Value", { value: draft.value, rows: 7, disabled: value_format === "null" }),
      fields(
        input("partition", "Partition", {
          type: "number",
          min: 0,
          max: partitions - 1,
          placeholder: original ? `${original.partition}, unless the key changes` : "Chosen by the key",
        }),
        select("value_format", "Value format", [...formats("value"), ["null", "Tombstone, which deletes the key"]], {
          value: draft.value_format,
        }),
        value_format === "schema" && nameInput("value_subject", "Value subject", { value: subject("value") }),
      ),
      headerFields(original?.headers ?? [], others),
    ],
    action: "Produce",
    submit: async (values) => {
      const headers = headersOf(original?.headers ?? [], values);
      const keepsKey = values.key === draft.key && values.key_format === draft.key_format;
      const record = {
        value: null,
        ...(await encoded("key", values)),
        ...(await encoded("value", values)),
        headers,
        partition: numberOf(values.partition) ?? (keepsKey ? original?.partition : undefined),
      };
      // A part that is encoded again has its schema id in front, so its header must not name one.
      record.headers = headers.filter(({ name }) => !(/^__(key|value)_schema_id$/.test(name) && name.slice(2) in record));
      const [{ partition, offset }] = (await api("POST /topics/{topic}/records", { topic }, { records: [record] }))
        .records;
      written();
      return `The record is in partition ${partition} at offset ${offset}.`;
    },
  });
}
