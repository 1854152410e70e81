// The records of a topic. Where to start and the filter are in the URL.
import { openForm } from "../kit/dialog.js";
import { html, useEffect, useMemo, useState } from "../kit/dom.js";
import { fields, input, select, submitted, timeField, toggle } from "../kit/form.js";
import { bytes, count, parseTime, percent, plural, time, zoneName } from "../kit/format.js";
import { isTransient } from "../kit/query.js";
import { param, setParams } from "../kit/router.js";
import { empty, failed, loading, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, changeButton, meter, notice, row, segments, toolbar } from "../kit/ui.js";
import { showRecord } from "../records/details.js";
import { exportRecords } from "../records/export.js";
import { latestOf } from "../records/keys.js";
import { NUMBERS } from "../records/numbers.js";
import { preview } from "../records/payload.js";
import { produce } from "../records/produce.js";
import { RECORDS_MAX, Reader } from "../records/reader.js";

/** @type {[string, string][]} */
const STARTS = [
  ["newest", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "Offset"],
  ["time", "Time"],
  ["live", "Live"],
];
/** @type {[string, string][]} */
const FILTERS = [
  ["value_contains", "Value contains"],
  ["key_contains", "Key contains"],
  ["key", "Key is"],
  ["header", "Header is NAME=VALUE"],
  ["sql", "SQL condition"],
];
const DECODERS = /** @type {[string, string][]} */ ([
  ["", "Auto"],
  ["hex", "Hex"],
  ...NUMBERS.map(({ name, label }) => [name, label]),
]);
/** One call reads at most this many partitions. */
const PARTITIONS_MAX = 1000;
const HOUR_MS = 3_600_000;

/** @param {{ details: import("../api.js").TopicDetails }} props */
export function Records({ details }) {
  const { name: topic, partitions } = details;
  const [round, setRound] = useState(0);
  const again = () => setRound((last) => last + 1);
  const [start] = STARTS.find(([name]) => name === param("from")) ?? STARTS[0];
  const [where] = FILTERS.find(([name]) => name === param("where")) ?? FILTERS[0];
  const [text, offset, since] = [param("text"), param("offset") || "0", Number(param("time")) || 0];
  const partition = param("partition") || (partitions > PARTITIONS_MAX ? "0" : "");
  const from = { oldest: "start", offset, time: `timestamp:${since}` }[start] ?? start;

  const [ignore_case, uncommitted] = [!param("match_case"), Boolean(param("uncommitted"))];
  const reader = useMemo(() => {
    const filter = { topic, partition, ignore_case, uncommitted };
    return where === "sql" ? new Reader(filter, from, text) : new Reader({ ...filter, [where]: text }, from);
  }, [partition, where, text, from, round, ignore_case, uncommitted]);
  /** @param {import("../api.js").RecordView} [original] */
  const write = (original) => produce(details, () => start === "live" || again(), original);
  const { records } = reader.use();
  const isRefused = Boolean(reader.condition) && (start === "live" || uncommitted);
  useEffect(() => {
    if (!isRefused) reader.read();
    return () => reader.stop();
  }, [reader]);

  /** @param {import("../kit/form.js").Values} values */
  const search = (values) => {
    setParams({
      ...values,
      where: values.text && values.where,
      time: values.time ? String(parseTime(values.time)) : "",
    });
    again();
  };
  const begin = (/** @type {string} */ chosen) =>
    setParams({ from: chosen, offset: "", time: chosen === "time" ? String(Date.now() - HOUR_MS) : "" });
  // The fields start again from the URL when that changes.
  const formKey = JSON.stringify([from, partition, where, text, zoneName()]);
  return card(
    {},
    toolbar(
      segments("Start at", STARTS, start, begin),
      html`<div class="row end">
        ${button("Look up a key", () => lookUp(details, write), { icon: "key" })}
        ${button("Export", records.length > 0 ? () => exportRecords(topic, records) : undefined, { icon: "download" })}
        ${!details.view_of && changeButton("Produce", () => write(), { kind: "primary", icon: "plus" })}
      </div>`,
    ),
    html`<form class="flush record-search" key=${formKey} onSubmit=${submitted(search)}>
      ${fields(
        start === "offset" &&
          input("offset", "From offset", { value: offset, required: true, pattern: "[0-9]+", inputmode: "numeric" }),
        start === "time" && timeField("time", "From time", since),
        input("partition", "Partition", {
          value: partition,
          type: "number",
          min: 0,
          max: partitions - 1,
          placeholder: "All",
        }),
        select("where", "Filter", FILTERS, { value: where }),
        input("text", "Text", { value: text, placeholder: "Search on the server" }),
        button("Search", "submit", { icon: "search" }),
        decoder("key_as", "Keys as"),
        decoder("value_as", "Values as"),
      )}
      ${row(toggle("Match case", "match_case"), toggle("Open and aborted transactions", "uncommitted"))}
    </form>`,
    partitions > PARTITIONS_MAX &&
      notice(
        "info",
        `This is only partition ${partition} of ${count(partitions)}`,
        `A topic with more than ${count(PARTITIONS_MAX)} is read one partition at a time.`,
      ),
    isRefused
      ? empty(
          "An SQL condition searches only stored, committed records",
          start === "live"
            ? "Choose another start or filter. To follow new records with SQL, use the page Queries."
            : "Leave out open and aborted transactions, or choose another filter.",
          undefined,
          "search",
        )
      : [progress(reader), lacks(reader), list(reader, Boolean(text), write)],
  );
}

/** @type {(name: string, label: string) => import("../kit/dom.js").Child} */
const decoder = (name, label) =>
  select(name, label, DECODERS, {
    value: param(name),
    onChange: (/** @type {{ currentTarget: HTMLSelectElement }} */ event) =>
      setParams({ [name]: event.currentTarget.value }),
  });

/** @param {Reader} reader */
function lacks({ value: { gaps = [], heldBack } }) {
  const show = button("Show them", () => setParams({ uncommitted: "true" }), { small: true });
  return [
    gaps.length > 0 && notice("warn", "This is not complete", sentence(gaps.join("; "))),
    heldBack &&
      notice(
        "info",
        `An open transaction holds back up to ${plural(Number(heldBack), "record")}`,
        "Consumers of committed records wait for it too.",
        show,
      ),
  ];
}

/** @param {Reader} reader */
function loadMore(reader) {
  const { phase, records } = reader.value;
  return phase === "more" && records.length < RECORDS_MAX && button("Load more", () => reader.read(), { small: true });
}

/** @param {Reader} reader */
function progress(reader) {
  const { records, phase, scannedRecords, scannedBytes, share, error, gaps, heldBack } = reader.value;
  const [isLive, isReading] = [reader.from === "live", phase === "reading"];
  const scanned = `Searched ${plural(scannedRecords, "record")}${reader.condition ? "" : ` (${bytes(scannedBytes)})`}.`;
  const ending = {
    reading: `${percent(share)} done.`,
    stopped: "Stopped.",
    more: "There are more.",
    end: gaps?.length || heldBack ? "Others were not searched." : "That is all.",
  }[phase];
  const note = isLive ? "New records appear at the top." : `${scanned} ${ending}`;
  const action = () => {
    if (isReading)
      return button(isLive ? "Pause" : "Cancel", () => reader.stop(), {
        small: true,
        icon: isLive ? "pause" : "close",
      });
    if (phase === "stopped") return button("Continue", () => reader.read(), { small: true, icon: "play" });
    return loadMore(reader);
  };
  return html`<div class="flush record-status">
    ${isLive && (isReading ? badge(error ? "Reconnecting" : "Live", error ? "warn" : "good") : badge("Paused"))}
    <span><strong>${count(records.length)} shown.</strong> <span class="muted">${note}</span></span>
    ${isReading && !isLive && meter(share, "Progress of the search")} ${action()}
  </div>`;
}

/**
 * @param {Reader} reader
 * @param {boolean} isFiltered
 * @param {(whole: import("../api.js").RecordView) => void} resend
 */
function list(reader, isFiltered, resend) {
  const { records, phase, error } = reader.value;
  const { topic } = reader.filter;
  const hasFailed = error !== undefined && phase === "stopped";
  if (records.length === 0) {
    if (hasFailed)
      return isTransient(error)
        ? empty("The records did not load", `${sentence(error)} Continue to try again.`, undefined, "bad")
        : failed(error);
    if (phase === "stopped") return empty("Nothing so far", "Continue to read on.", undefined, "pause");
    if (reader.from === "live")
      return empty("Waiting for records", "They appear here as they are produced.", undefined, "overview");
    if (phase === "reading") return loading();
    return isFiltered
      ? empty("No record matches", "Try a wider filter, or an earlier start.", undefined, "search")
      : empty("No records here", "Produce one, or choose another start or partition.");
  }
  /** @param {import("../api.js").RecordView} record */
  const opener = (record) =>
    html`<button type="button" class="opener" onClick=${() => showRecord(topic, record, resend)}>
      ${time(record.timestamp_ms, { millis: true })}
    </button>`;
  return [
    hasFailed && notice("bad", "The reading has stopped", sentence(error)),
    html`<div class="flush records">
      ${table({
        label: "Records",
        rows: records,
        key: ({ partition, offset }) => `${partition}/${offset}`,
        pageRows: 100,
        columns: [
          { title: "Time", cell: opener },
          { title: "Partition", number: true, cell: ({ partition }) => partition },
          { title: "Offset", number: true, cell: ({ offset }) => html`<span class="mono">${offset}</span>` },
          { title: "Key", cell: (record) => preview(record, "key") },
          { title: "Value", wide: true, cell: (record) => preview(record, "value") },
        ],
      })}
    </div>`,
    loadMore(reader) && html`<div class="flush pager">${loadMore(reader)}</div>`,
  ];
}

/**
 * A compacted topic has an index of its keys. Any other is searched.
 * @param {import("../api.js").TopicDetails} details
 * @param {(whole: import("../api.js").RecordView) => void} resend
 */
function lookUp(details, resend) {
  const isCompacted = details.settings?.["cleanup.policy"]?.includes("compact");
  openForm({
    title: "Look up a key",
    about: isCompacted
      ? "Finds the latest record of a key."
      : "Searches for the records of a key, the newest first.",
    fields: () => input("key", "Key", { required: true, hint: "Text, or the JSON of a key with a schema." }),
    action: "Look up",
    submit: async ({ key }) => {
      if (!isCompacted) return setParams({ from: "", partition: "", where: "key", text: key });
      showRecord(details.name, await latestOf(details, key), resend, false);
    },
  });
}
