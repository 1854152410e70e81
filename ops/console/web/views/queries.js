// SQL: an editor with live results, the stored queries, and one of them in detail.
import { all, api, send, urlOf } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { h, html, useEffect, useRef, useState } from "../kit/dom.js";
import { checkbox, input, nameInput, submitted, textarea } from "../kit/form.js";
import { bytes, count, cut, plural, time, words } from "../kit/format.js";
import { membersOf, partsOf } from "../kit/json.js";
import { useApi, useQuery } from "../kit/query.js";
import { href, navigate, param, setParams } from "../kit/router.js";
import { empty, loaded, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { absent, badge, button, card, changeButton, code, facts, link, mono, muted } from "../kit/ui.js";
import { notice, page, row, segments, stats } from "../kit/ui.js";
import { placedIn } from "../parts/sql.js";
import { previewOf } from "../parts/preview.js";

const REFRESH_MS = 2000;
/** Stored records stop here. A live tail keeps this many of its newest rows. */
const ROWS_MAX = 1000;
/** Rows of `SELECT *` may all have other fields, and each column costs a cell in every row. */
const COLUMNS_MAX = 200;
/** @type {[string, string][]} */
const RECORDS = [
  ["stored", "Stored records"],
  ["tail", "Live tail"],
  ["all", "Both"],
];
/** @type {Record<string, import("../kit/ui.js").Tone>} */
const TONES = { running: "good", starting: "info", restoring: "info", failing: "bad", paused: "warn" };

/**
 * @typedef {object} Results
 * @property {Map<string, string | null>[]} rows
 * @property {string} state
 * @property {number} read
 * @property {string[]} notes
 * @property {unknown} [error]
 */

/** @param {{ name?: string }} props */
export default function Queries({ name }) {
  return name ? h(Details, { name }) : h(Overview, {});
}

/** @param {string} state */
const stateBadge = (state) => badge(words(state), TONES[state] ?? "plain");

/**
 * A count since the query's creation. It is unknown if it lacks tasks.
 * @type {(query: import("../api.js").QuerySummary, value: number) => string}
 */
const total = ({ totals_are_partial }, value) => count(totals_are_partial ? null : value);

function Overview() {
  const stored = useQuery(() => all("GET /queries"), [], REFRESH_MS);
  return page(
    { title: "Queries", about: "Try a SELECT here. Stored as a query, it keeps writing its rows to a topic." },
    h(Editor, {}),
    card(
      { title: "Stored queries" },
      loaded(stored, (items) =>
        table({
          label: "Stored queries",
          rows: items,
          key: ({ name }) => name,
          empty: empty("No stored queries", "Write a SELECT above, and choose Store as query."),
          columns: [
            { title: "Name", cell: ({ name }) => link(name, href`queries/${name}`), value: ({ name }) => name },
            { title: "State", cell: ({ state }) => stateBadge(state), value: ({ state }) => state },
            { title: "Sink", cell: ({ sink }) => link(sink, href`topics/${sink}`) },
            { title: "Read/s", number: true, cell: (query) => count(query.read_per_second) },
            { title: "Written/s", number: true, cell: (query) => count(query.written_per_second) },
            { title: "Lag", number: true, cell: (query) => count(query.lag) },
            { title: "Rejected", number: true, cell: (query) => total(query, query.rejected) },
            { title: "Memory", number: true, cell: (query) => bytes(query.state_bytes) },
          ],
        }),
      ),
    ),
  );
}

/**
 * The cells of a row. Numbers and nested values keep their text, because JavaScript would round large numbers.
 * @param {string} json
 */
const cellsOf = (json) =>
  new Map(
    [...membersOf(json)].map(([name, text]) => [
      name,
      text === "null" ? null : text.startsWith('"') ? String(JSON.parse(text)) : text,
    ]),
  );

/**
 * Runs a SELECT, and shows its results after each chunk of events.
 * @param {string} sql
 * @param {"stored" | "tail" | "all"} records
 * @param {AbortSignal} signal
 * @param {(results: Results) => void} show
 */
async function runSelect(sql, records, signal, show) {
  /** @type {Results} */
  const results = { rows: [], state: "Running", read: 0, notes: [] };
  show({ ...results });
  try {
    const response = await send("GET", urlOf("GET /sql/stream", { sql, records }), { signal });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
      const lines = (rest + chunk.value).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) if (line.startsWith("data: ")) takeEvent(line.slice(6), records, results);
      if (records === "stored" && results.rows.length > ROWS_MAX) {
        results.rows.length = ROWS_MAX;
        results.state = "More rows follow; add a LIMIT or a WHERE";
        await reader?.cancel();
      }
      show({ ...results });
    }
  } catch (error) {
    if (!signal.aborted) results.error = error;
  }
  if (results.state === "Running") results.state = "Stopped";
  show({ ...results });
}

/**
 * @param {string} data
 * @param {string} records
 * @param {Results} results
 */
function takeEvent(data, records, results) {
  const event = JSON.parse(data);
  if (event.error) throw new Error(event.error.message);
  const rows = partsOf(membersOf(data).get("rows") ?? "[]").map(cellsOf);
  results.rows =
    records === "stored" ? [...results.rows, ...rows] : [...rows.reverse(), ...results.rows].slice(0, ROWS_MAX);
  /** @type {{ reason: string, count: number, first: string }[]} */
  const rejections = event.rejections;
  const rejected = rejections.map(
    (one) => `${plural(one.count, "record")} gave no row (${one.reason}); the first is ${one.first}`,
  );
  results.notes = [...rejected, ...(event.warnings ?? []), ...(records === "stored" ? [] : event.why)];
  results.read = event.read;
  if (event.complete) results.state = "Complete";
  else if (rejections.length > 0 && event.why.length > 0 && records === "stored") results.state = "Partial";
}

function Editor() {
  const [results, setResults] = useState(/** @type {Results | null} */ (null));
  const running = useRef(/** @type {AbortController | null} */ (null));
  const typed = useRef(param("sql"));
  useEffect(() => () => running.current?.abort(), []);
  const records = param("records") === "tail" ? "tail" : param("records") === "all" ? "all" : "stored";
  const run = () => {
    running.current?.abort();
    const own = (running.current = new AbortController());
    setParams({ sql: typed.current });
    runSelect(typed.current, records, own.signal, (next) => running.current === own && setResults(next));
  };
  const editor = textarea("sql", "SELECT", {
    value: typed.current,
    required: true,
    placeholder: "SELECT * FROM orders WHERE cents > 1000",
    onInput: (/** @type {Event} */ event) => (typed.current = /** @type {HTMLTextAreaElement} */ (event.target).value),
    onKeyDown: (/** @type {KeyboardEvent} */ event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
    },
  });
  const actions = row(
    button("Run", "submit", { kind: "primary" }),
    button("Stop", () => running.current?.abort(), { disabled: results?.state !== "Running" }),
    changeButton("Store as query", () => store(typed.current)),
    muted("Ctrl+Enter runs it."),
  );
  return [
    card(
      { title: "Editor", actions: segments("Records", RECORDS, records, (chosen) => setParams({ records: chosen })) },
      html`<form onSubmit=${submitted(run)}>${editor}<br />${actions}</form>`,
    ),
    results && resultsCard(results),
  ];
}

/** @param {Results} results */
function resultsCard({ rows, state, read, notes, error }) {
  if (error) return notice("bad", "The SELECT has failed", sentence(error));
  const names = [...new Set(rows.flatMap((cells) => [...cells.keys()]))];
  const shown = (/** @type {string | null | undefined} */ text) => (text == null ? absent("null") : mono(cut(text, 500)));
  return card(
    { title: "Results", about: `${state}. ${plural(rows.length, "row")} from ${plural(read, "record")}.` },
    ...notes.map((note) => notice("info", sentence(note))),
    names.length > COLUMNS_MAX &&
      notice("warn", `These are the first ${COLUMNS_MAX} of ${count(names.length)} columns`, "Select the others by name."),
    table({
      label: "Results",
      rows,
      empty: empty("No rows", state === "Running" ? "They appear here as records arrive." : "No record fits."),
      columns: names.slice(0, COLUMNS_MAX).map((name) => ({ title: name, cell: (cells) => shown(cells.get(name)) })),
    }),
  );
}

/** @param {string} select */
function store(select) {
  /** @param {import("../kit/form.js").Values} values */
  const body = ({ name, sink, sql, append, plain }) => ({
    name,
    sql: `INSERT INTO "${sink.replaceAll('"', '""')}"\n${sql}`,
    append: append === "on",
    plain: plain === "on",
  });
  openForm({
    title: "Store as query",
    about: "It reads its topics from their start, and runs with your rights until it is deleted.",
    fields: () => [
      nameInput("name", "Name"),
      nameInput("sink", "Sink", { hint: "The topic for its rows. It is created if it does not exist." }),
      textarea("sql", "SELECT", { value: select, required: true }),
      checkbox("append", "Append to a topic that has records"),
      checkbox("plain", "Write plain JSON, whatever the schemas say"),
    ],
    action: "Create query",
    submit: async (values) => {
      const { name, notes } = await api("POST /queries", {}, body(values)).catch(placedIn(values.sql));
      navigate(href`queries/${name}`);
      return [`Query ${name} is created.`, ...notes.map(sentence)].join(" ");
    },
  });
}

/** @param {{ name: string }} props */
function Details({ name }) {
  const described = useApi("GET /queries/{query}", { query: name }, REFRESH_MS);
  const state = described.data?.state;
  const isPaused = state === "paused";
  const actions =
    state &&
    row(
      changeButton(isPaused ? "Resume" : "Pause", () => (isPaused ? resume(name) : pause(name))),
      changeButton("Delete", () => remove(name), { icon: "trash" }),
    );
  return page(
    { title: name, parent: ["Queries", href`queries`], status: state && stateBadge(state), actions },
    loaded(described, (query) => [
      ...query.why.map((why) => notice(state === "failing" ? "bad" : "info", sentence(why))),
      ...(query.faults ?? []).map((fault) => notice("warn", sentence(fault))),
      stats([
        { label: "Read", value: `${count(query.read_per_second)}/s`, note: `${total(query, query.read)} in all` },
        { label: "Written", value: `${count(query.written_per_second)}/s`, note: `${total(query, query.written)} in all` },
        { label: "Lag", value: count(query.lag) },
        { label: "Memory", value: bytes(query.state_bytes), note: `up to ${bytes(query.state_bytes_max)} a task` },
      ]),
      card(
        { title: "Query" },
        code(query.sql),
        facts([
          ["Sink", link(query.sink, href`topics/${query.sink}`)],
          ["Rejected records", link(total(query, query.rejected), href`topics/${query.side_topic}`)],
          ["Acts as", query.owner],
          ["Created", time(query.created_ms)],
        ]),
      ),
      card({ title: "Plan" }, code(query.plan.join("\n"))),
      card(
        { title: "Tasks" },
        table({
          label: "Tasks",
          rows: query.tasks,
          columns: [
            { title: "Stage", number: true, cell: (task) => task.stage },
            { title: "Partition", number: true, cell: (task) => task.partition },
            { title: "State", cell: (task) => stateBadge(task.state) },
            { title: "Worker", cell: (task) => task.worker ?? muted("None") },
            { title: "Lag", number: true, cell: (task) => count(task.lag) },
            { title: "Memory", number: true, cell: (task) => bytes(task.state_bytes) },
            { title: "Watermark", wide: true, cell: (task) => time(task.watermark_ms) },
          ],
        }),
      ),
    ]),
  );
}

/** @param {string} query */
const pause = (query) =>
  openForm({
    title: `Pause ${query}?`,
    about: "It keeps its state and its positions, and writes no rows until it is resumed.",
    action: "Pause query",
    submit: () => api("POST /queries/{query}/pause", { query }).then(() => "The query is paused."),
  });

/** @param {string} query */
const resume = (query) =>
  openForm({
    title: `Resume ${query}?`,
    fields: () => input("mib", "Limit of state in MiB", { type: "number", min: 1, hint: "Empty keeps the limit." }),
    action: "Resume query",
    submit: async ({ mib }) => {
      const state_bytes_max = mib ? Number(mib) * 2 ** 20 : undefined;
      const { notes } = await api("POST /queries/{query}/resume", { query, state_bytes_max });
      return ["The query is resumed.", ...notes.map(sentence)].join(" ");
    },
  });

/** @param {string} query */
const remove = (query) =>
  openForm({
    title: `Delete ${query}?`,
    preview: () => api("DELETE /queries/{query}", { query, dry_run: true }).then(previewOf),
    action: "Delete query",
    danger: true,
    typeToConfirm: query,
    submit: async () => {
      const { notes } = await api("DELETE /queries/{query}", { query });
      navigate(href`queries`);
      return ["The query is deleted.", ...notes.map(sentence)].join(" ");
    },
  });
