// The form that writes one record.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { fields, input, numberOf, pairsOf, select, textarea } from "../kit/form.js";
import { isJson } from "../kit/json.js";
import { versionOf } from "../parts/registry.js";

/** @type {[string, string][]} */
const FORMATS = [
  ["text", "Text"],
  ["json", "JSON"],
  ["schema", "JSON, encoded with a schema"],
  ["base64", "Base64"],
];

/**
 * @param {import("../api.js").TopicDetails} details
 * @param {() => void} written
 */
export function produce({ name: topic, partitions, settings }, written) {
  /** @type {(side: "key" | "value", values: import("../kit/form.js").Values) => Promise<object>} */
  const encoded = async (side, values) => {
    const [format, text] = [values[`${side}_format`], values[side]];
    if (format === "null" || (side === "key" && text === "")) return { [side]: null };
    if ((format === "json" || format === "schema") && !isJson(text)) throw new Error(`The ${side} is not valid JSON.`);
    if (format === "schema")
      return { [side]: text, [`${side}_schema_id`]: (await versionOf(values[`${side}_subject`], "latest")).id };
    return { [side]: text, [`${side}_encoding`]: format === "base64" ? "base64" : "text" };
  };
  const context = settings?.["schema.context"] ?? ".";
  const subject = (/** @type {string} */ side) => `${context === "." ? "" : `:${context}:`}${topic}-${side}`;
  openForm({
    title: `Produce a record to ${topic}`,
    size: "wide",
    fields: ({ key_format, value_format }) => [
      fields(
        input("key", "Key", { placeholder: "None" }),
        select("key_format", "Key format", FORMATS),
        key_format === "schema" && input("key_subject", "Key subject", { value: subject("key"), required: true }),
      ),
      textarea("value", "Value", { rows: 7, disabled: value_format === "null" }),
      fields(
        input("partition", "Partition", {
          type: "number",
          min: 0,
          max: partitions - 1,
          placeholder: "Chosen by the key",
        }),
        select("value_format", "Value format", [...FORMATS, ["null", "Tombstone, which deletes the key"]]),
        value_format === "schema" &&
          input("value_subject", "Value subject", { value: subject("value"), required: true }),
      ),
      textarea("headers", "Headers", { rows: 2, hint: "One NAME=VALUE a line." }),
    ],
    action: "Produce",
    submit: async (values) => {
      const headers = pairsOf(values.headers).map(([name, value]) => ({ name, value }));
      const record = {
        value: null,
        ...(await encoded("key", values)),
        ...(await encoded("value", values)),
        headers,
        partition: numberOf(values.partition),
      };
      const [{ partition, offset }] = (await api("POST /topics/{topic}/records", { topic }, { records: [record] }))
        .records;
      written();
      return `The record is in partition ${partition} at offset ${offset}.`;
    },
  });
}
