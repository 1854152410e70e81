import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";

const logical = (type, logicalType, more) => ({ type, logicalType, ...more });
const decimal = (precision, scale) => logical("bytes", "decimal", { precision, scale });

/** Each field's name and type, the JSON that the user types, and what fastavro must read. */
const FIELDS = [
  ["id", "long", "9007199254740993", "int 9007199254740993"],
  ["who", "string", '"Zoë"', "str Zoë"],
  ["price", decimal(9, 2), "12.5", "Decimal 12.50"],
  ["text", decimal(9, 2), '"101.25"', "Decimal 101.25"],
  // 128 needs a second byte for its sign, and -128 does not.
  ["edge", decimal(9, 2), "1.28", "Decimal 1.28"],
  ["debt", decimal(9, 2), "-1.28", "Decimal -1.28"],
  ["zero", decimal(9, 2), "0", "Decimal 0.00"],
  ["huge", decimal(38, 9), "12345678901234567890123456789.123456789", "Decimal 12345678901234567890123456789.123456789"],
  ["fee", logical("fixed", "decimal", { name: "Fee", size: 8, precision: 18, scale: 4 }), "-0.0001", "Decimal -0.0001"],
  ["tip", ["null", decimal(9, 2)], "0.65", "Decimal 0.65"],
  ["none", ["null", decimal(9, 2)], "null", "NoneType None"],
  ["day", logical("int", "date"), '"2026-10-20"', "date 2026-10-20"],
  ["opens", logical("int", "time-millis"), '"09:30:00.25"', "time 09:30:00.250000"],
  ["at", logical("long", "timestamp-millis"), "1792490400123", "datetime 2026-10-20 10:00:00.123000+00:00"],
  ["seen", logical("long", "timestamp-micros"), '"2026-10-20T12:00:00.000001+02:00"', "datetime 2026-10-20 10:00:00.000001+00:00"],
  ["wall", logical("long", "local-timestamp-millis"), '"2026-10-20T12:00:00"', "datetime 2026-10-20 12:00:00"],
];
const SCHEMA = { type: "record", name: "Bill", fields: FIELDS.map(([name, type]) => ({ name, type })) };

function readWithFastavro(value) {
  const script = fileURLToPath(new URL("../read_avro.py", import.meta.url));
  const input = JSON.stringify({ schema: SCHEMA, value });
  return JSON.parse(execFileSync(process.env.AVRO_PYTHON, [script], { input }));
}

export async function fastavro_reads_what_is_produced_and_sent_again(visitor, cluster) {
  await cluster.api("POST /topics", { name: "bills", partitions: 1 });
  const { id } = await cluster.api("POST /registry/subjects/bills-value/versions", { schema: JSON.stringify(SCHEMA) });
  await visitor.open("topics/bills");
  await visitor.click("Produce");
  const Value = `{${FIELDS.map(([name, , typed]) => `"${name}":${typed}`)}}`;
  await visitor.fill({ Value, "Value format": "JSON, encoded with a schema" });
  await visitor.submit("Produce");

  await visitor.row("Records", "Avro").click();
  for (const shown of ['"day": "2026-10-20"', '"at": "2026-10-20T10:00:00.123Z"', '"price": 12.50'])
    await visitor.see(shown);
  await visitor.click("Edit and send again");
  const decoded = await visitor.dialog.getByLabel("Value", { exact: true }).inputValue();
  await visitor.fill({ Value: decoded.replace("12.50", "-99.99") });
  await visitor.submit("Produce");

  const { items } = await cluster.api("GET /topics/bills/records?encoding=base64&decode=true");
  const expected = Object.fromEntries(FIELDS.map(([name, , , read]) => [name, read]));
  assert.deepEqual(
    items.map(({ value }) => readWithFastavro(value)),
    [expected, { ...expected, price: "Decimal -99.99" }],
  );
  const frame = Buffer.from(items[0].value, "base64");
  assert.deepEqual([frame[0], frame.readInt32BE(1)], [0, id]);
  assert.match(items[0].value_decoded.json, /"at":1792490400123/, "a program still gets numbers");
}
