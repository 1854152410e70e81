import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { ORDERS } from "../data.js";
import { MARKUP } from "../visitor.js";

const firstRow = (visitor, text) => visitor.row("Records").first().filter({ hasText: text }).waitFor();

async function download(visitor, button) {
  const [file] = await Promise.all([visitor.page.waitForEvent("download"), visitor.click(button)]);
  return readFileSync(await file.path());
}

export async function reading_starts_at_the_newest_the_oldest_an_offset_or_a_time(visitor, cluster) {
  await visitor.open("topics/orders");
  await firstRow(visitor, `order-${ORDERS - 1}`);
  await visitor.see("There are more.");
  await visitor.click("Load more");
  await visitor.see("100 shown.");
  await visitor
    .row("Records")
    .last()
    .filter({ hasText: `order-${ORDERS - 100}` })
    .waitFor();
  await visitor.click("Oldest");
  await firstRow(visitor, "order-0");
  // Partitions are merged by time.
  await visitor.row("Records").nth(49).filter({ hasText: "order-49" }).waitFor();
  await visitor.click("Offset");
  await visitor.fill({ "From offset": "7", Partition: "2" });
  await visitor.click("Search");
  await firstRow(visitor, "order-23");

  const [{ timestamp_ms }] = (await cluster.api("GET /topics/orders/records?key=order-200")).items;
  const inKolkata = new Date(timestamp_ms + 330 * 60_000).toISOString().slice(0, 19).replace(/:00$/, "");
  await visitor.click("Time");
  await visitor.fill({ "From time (UTC+5:30)": inKolkata, Partition: "" });
  await visitor.click("Search");
  await firstRow(visitor, "order-200");
  await visitor.page.reload();
  await firstRow(visitor, "order-200");

  await visitor.click("Newest");
  await firstRow(visitor, `order-${ORDERS - 1}`);
  await visitor.check("records");
  await visitor.row("Records").first().click();
  await visitor.see('"city": "Quito"');
  await visitor.check("record");
}

export async function a_search_runs_on_the_server_and_can_be_cancelled(visitor) {
  const { page } = visitor;
  await visitor.open("topics/orders");
  await visitor.fill({ Text: '"id":3,' });
  await visitor.click("Search");
  await visitor.see(/1 shown\. Searched 300 records .* That is all/);
  await firstRow(visitor, "order-3");

  // Small pages, of which the second is held back, make a search last.
  await page.route(/\/records\?/, (route) => {
    const url = route.request().url();
    return url.includes("cursor=") ? undefined : route.continue({ url: url.replace(/limit=\d+/, "limit=5") });
  });
  await visitor.fill({ Filter: "Header is NAME=VALUE", Text: "source=web" });
  await visitor.click("Search");
  await visitor.see(/[1-9]\d?% done/);
  await visitor.click("Cancel");
  await visitor.see("Stopped.");
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await visitor.click("Continue");
  await visitor.see("50 shown.");

  await visitor.click("Look up a key");
  await visitor.fill({ Key: "order-17" });
  await visitor.submit("Look up");
  await firstRow(visitor, "order-17");
  await visitor.open("topics/prices");
  await visitor.click("Look up a key");
  await visitor.fill({ Key: "lamp" });
  await visitor.click("Look up");
  await visitor.dialog.getByText("12.50").waitFor();
}

export async function the_tail_shows_new_records_and_resumes_without_a_gap(visitor, cluster) {
  await cluster.api("POST /topics", { name: "events", partitions: 1 });
  const write = (...values) =>
    cluster.api("POST /topics/events/records", { records: values.map((value) => ({ value })) });
  await visitor.open("topics/events?from=live");
  await visitor.see("Waiting for records");
  await write("first");
  await firstRow(visitor, "first");
  await visitor.click("Pause");
  await write(...Array.from({ length: 20 }, (_, index) => `while-paused-${index}`));
  await visitor.click("Continue");
  await firstRow(visitor, "while-paused-19");
  assert.equal(await visitor.row("Records").count(), 21);
}

export async function avro_and_protobuf_are_produced_and_read_as_json(visitor, cluster) {
  for (const [topic, Value, format, shown] of [
    ["payments", '{"id": 9007199254740993, "item": "lamp"}', "Avro", '"id": 9007199254740993'],
    ["shipments", '{"carrier": "owl", "parcels": 2}', "Protobuf", '"carrier": "owl"'],
  ]) {
    await visitor.open(`topics/${topic}`);
    await visitor.click("Produce");
    await visitor.fill({ Value, "Value format": "JSON, encoded with a schema" });
    if (format === "Avro") await visitor.check("produce");
    await visitor.submit("Produce");
    await visitor.row("Records", format).click();
    await visitor.see(shown);
    const [stored] = (await cluster.api(`GET /topics/${topic}/records?encoding=base64`)).items;
    assert.equal(Buffer.from(stored.value, "base64")[0], 0, "the value begins with the registry's magic byte");
  }
}

export async function markup_formulas_and_huge_records_stay_text(visitor, cluster) {
  await cluster.api("POST /topics", { name: "odd", partitions: 1 });
  const binary = Buffer.from(Array.from({ length: 900_000 }, (_, index) => 255 - (index % 256)));
  const deep = "[".repeat(400_000) + "]".repeat(400_000);
  await cluster.api("POST /topics/odd/records", {
    records: [
      { key: "binary", value: binary.toString("base64"), value_encoding: "base64" },
      { key: "deep\0", value: deep },
      { key: "=1+1", value: '@SUM("a",\nb)' },
      { key: "gone;=1+1;\n@A1", value: null },
    ],
  });
  await visitor.open("topics/odd");
  await visitor.click("Produce");
  await visitor.fill({ Key: MARKUP, Value: MARKUP, Headers: `<b>name=${MARKUP}` });
  await visitor.submit("Produce");
  await firstRow(visitor, MARKUP);
  await visitor.row("Records", "gone", "Tombstone").waitFor();
  await visitor.check("records-odd");
  await visitor.row("Records").first().click();
  await visitor.row("Headers", "<b>name", MARKUP).waitFor();
  await visitor.click("Close");
  await visitor.row("Records", "64 65 65 70 00").click();
  await visitor.see("This is the first 32 KiB");
  await visitor.click("Close");
  await visitor.row("Records", "ff fe fd fc").click();
  await visitor.see("ff fe fd fc");
  await visitor.check("record-binary");
  assert.ok(binary.equals(await download(visitor, "Download the value")));
  await visitor.click("Close");

  await visitor.click("Export");
  const records = JSON.parse(await download(visitor, "Export"));
  assert.deepEqual(
    records.map(({ offset }) => offset),
    ["4", "3", "2", "1", "0"],
  );
  assert.ok(records[3].value === deep && records[0].key === MARKUP && records[2].key === "=1+1");
  await visitor.dialog.waitFor({ state: "detached" });
  await visitor.click("Export");
  await visitor.fill({ Format: "CSV" });
  const csv = String(await download(visitor, "Export"));
  assert.ok(csv.includes(`,"'=1+1","text","'@SUM(""a"",\nb)","text",`));
  assert.ok(csv.includes(`,"gone;'=1+1;\n'@A1","text",`), "no formula if a spreadsheet splits at semicolons");
  assert.ok(csv.includes(`,"${btoa("deep\0")}","base64",`), "control characters are binary");
}

export async function the_newest_matches_are_not_those_of_an_idle_partition(visitor, cluster) {
  await cluster.api("POST /topics", { name: "uneven", partitions: 2 });
  const many = (length, partition, value, age) =>
    Array.from({ length }, () => ({ partition, value, timestamp_ms: Date.now() - age }));
  await cluster.api("POST /topics/uneven/records", {
    records: [...many(60, 0, "hit old", 90_000), ...many(1, 1, "HIT today", 5000), ...many(200, 1, "noise", 0)],
  });
  await visitor.open("topics/uneven?text=hit");
  await firstRow(visitor, "HIT today");
  await visitor.fill({ "Match case": true });
  await firstRow(visitor, "hit old");
}

export async function sql_filters_records_and_json_folds(visitor) {
  await visitor.open("topics/orders?from=time&time=1000");
  await visitor.fill({ Filter: "SQL condition", Text: "id BETWEEN 11 AND 13 -- three" });
  await visitor.click("Search");
  await visitor.see(/3 shown\..* That is all/);
  await firstRow(visitor, "order-11");
  await visitor.click("Live");
  await visitor.see(/To follow new records with SQL/);
  await visitor.click("Newest");
  await firstRow(visitor, "order-13");
  await visitor.row("Records").first().click();
  await visitor.dialog.getByText('"city":').waitFor();
  await visitor.dialog.locator("summary").first().click();
  await visitor.dialog.getByText('"city":').waitFor({ state: "hidden" });
  visitor.expectError(/status of 400/);
  await visitor.open("topics/orders?where=sql&text=misspelt%3E1");
  await visitor.see(/has no field "misspelt"/);
  for (const [Text, problem] of [
    ["id >", /^The condition is not finished/],
    ["(id > 1", /^The condition is not finished/],
    ["id > 1 AND nope(id)", /^Column 12: /],
  ]) {
    await visitor.open(`topics/orders?where=sql&text=${encodeURIComponent(Text)}`);
    await visitor.see(problem);
  }
}

export async function a_record_is_sent_again_with_the_bytes_that_were_not_edited(visitor, cluster) {
  await cluster.api("POST /topics", { name: "again", partitions: 1 });
  const headers = [{ name: "raw", value: "/w==", encoding: "base64" }];
  const record = { key: "f/////////8=", key_encoding: "base64", value: "first", headers };
  await cluster.api("POST /topics/again/records", { records: [record] });
  await visitor.open("topics/again");
  await visitor.fill({ "Keys as": "Int64" });
  await visitor.row("Records", "9223372036854775807").click();
  await visitor.click("Edit and send again");
  await visitor.fill({ Value: "second" });
  await visitor.submit("Produce");
  const [, copy] = (await cluster.api("GET /topics/again/records")).items;
  assert.deepEqual([copy.key, copy.value, copy.headers], [record.key, "second", headers]);
}

export async function edited_headers_keep_their_kinds(visitor, cluster) {
  await cluster.api("POST /topics", { name: "headed", partitions: 1 });
  const header = (name, value, encoding = "text") => ({ name, value, encoding });
  const others = [header("twin", null), header("twin", ""), header(" a=\nb", " two\nlines ")];
  const headers = [header("raw", "/w==", "base64"), header("old", "x"), ...others];
  await cluster.api("POST /topics/headed/records", { records: [{ value: "v", headers }] });
  await visitor.open("topics/headed");
  await visitor.row("Records").first().click();
  await visitor.click("Edit and send again");
  await visitor.fill({ "Value of header 1": "/v8=", "Format of header 2": "Leave it out", "More headers": "new=1" });
  await visitor.check("produce-again");
  await visitor.submit("Produce");
  const [, copy] = (await cluster.api("GET /topics/headed/records")).items;
  assert.deepEqual(copy.headers, [header("raw", "/v8=", "base64"), ...others, header("new", "1")]);
}

export async function csv_keeps_negative_numbers(visitor, cluster) {
  await cluster.api("POST /topics", { name: "signed", partitions: 1 });
  const records = [
    { key: "-42", value: "-1.5e3" },
    { key: "-42+1", value: "-4\n=A1" },
  ];
  await cluster.api("POST /topics/signed/records", { records });
  await visitor.open("topics/signed");
  await visitor.see("2 shown.");
  await visitor.click("Export");
  await visitor.fill({ Format: "CSV" });
  const csv = String(await download(visitor, "Export"));
  assert.ok(csv.includes(`,"-42","text","-1.5e3","text",`), csv);
  assert.ok(csv.includes(`,"'-42+1","text","'-4\n'=A1","text",`), csv);
}

export async function an_edited_message_keeps_its_type(visitor, cluster) {
  await cluster.api("POST /topics", { name: "sides", partitions: 1 });
  const schema = 'syntax = "proto3"; message Buy { int32 qty = 1; } message Sell { int32 qty = 1; }';
  const registered = await visitor.context.request.post(`${cluster.nodes[0].url}/registry/subjects/sides/versions`, {
    headers: { Authorization: `Basic ${btoa(`admin:${cluster.password}`)}` },
    data: { schema, schemaType: "PROTOBUF" },
  });
  const record = { value: '{"qty":5}', value_schema_id: (await registered.json()).id, value_message: "Sell" };
  await cluster.api("POST /topics/sides/records", { records: [record] });
  await visitor.open("topics/sides");
  await visitor.row("Records", "qty").click();
  await visitor.click("Edit and send again");
  await visitor.fill({ Value: '{"qty":6}' });
  await visitor.submit("Produce");
  const { message, json } = (await cluster.api("GET /topics/sides/records?decode=true")).items[1].value_decoded;
  assert.deepEqual([message, json], ["Sell", '{"qty":6}']);
}

export async function an_edited_record_follows_its_key(visitor, cluster) {
  await cluster.api("POST /topics", { name: "rekeyed", partitions: 6 });
  const write = async (record) => (await cluster.api("POST /topics/rekeyed/records", { records: [record] })).records[0];
  const home = (await write({ key: "d", value: "first" })).partition;
  const [partition, value] = [(home + 1) % 6, '{\r\n"n":1}'];
  await write({ key: "a", value, partition });
  for (const Key of ["a", "d"]) {
    await visitor.open(`topics/rekeyed?partition=${partition}`);
    await visitor.row("Records").first().click();
    await visitor.click("Edit and send again");
    assert.equal(await visitor.dialog.locator("textarea[name=value]").inputValue(), '{\n"n":1}');
    await visitor.fill({ Key });
    await visitor.submit("Produce");
    const { items } = await cluster.api(`GET /topics/rekeyed/records?key=${Key}`);
    assert.deepEqual([items[1].partition, items[1].value], [Key === "a" ? partition : home, value]);
  }
}

export async function a_wide_topic_says_that_it_shows_one_partition(visitor, cluster) {
  await cluster.api("POST /topics", { name: "widest", partitions: 1001, replication_factor: 1 });
  await visitor.open("topics/widest");
  await visitor.see(/only partition 0 of 1.001/);
  await visitor.open("nodes");
  await cluster.api("DELETE /topics/widest");
}

export async function a_key_with_a_schema_is_looked_up(visitor, cluster) {
  await cluster.api("POST /topics", { name: "typed", partitions: 1, settings: { "cleanup.policy": "compact" } });
  const url = `${cluster.nodes[0].url}/registry/subjects/typed-key/versions`;
  const headers = { Authorization: `Basic ${btoa(`admin:${cluster.password}`)}` };
  const { id } = await (await visitor.context.request.post(url, { headers, data: { schema: '"string"' } })).json();
  await cluster.api("POST /topics/typed/records", { records: [{ key: '"k"', key_schema_id: id, value: "found it" }] });
  visitor.expectError(/status of 404.*keys/);
  await visitor.open("topics/typed");
  await visitor.click("Look up a key");
  await visitor.fill({ Key: "k" });
  await visitor.click("Look up");
  await visitor.dialog.getByText("found it").waitFor();
}

export async function seven_tabs_follow_a_topic(visitor, cluster) {
  for (let tabs = 0; tabs < 7; tabs++) {
    const tab = await visitor.context.newPage();
    await tab.goto(`${cluster.nodes[0].url}/ui/topics/orders?from=live`);
    await tab.getByText(`order-${ORDERS - 1}`).waitFor();
  }
}
