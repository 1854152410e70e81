// Reads records for the records view: forwards, the newest, or live. Every way keeps a bounded number.
import { ApiError, all, api } from "../kit/api.js";
import { Store } from "../kit/dom.js";
import { isTransient } from "../kit/query.js";
import { placedIn } from "../parts/sql.js";

/** @typedef {import("../api.js").RecordView} RecordView */
/** @typedef {import("../api.js").Routes["GET /topics/{topic}/records"]["params"]} Query */
/** @typedef {Omit<Query, "from" | "cursor" | "limit">} Filter */
/**
 * @typedef {object} Reading
 * @property {RecordView[]} records
 * @property {"reading" | "stopped" | "more" | "end"} phase
 * @property {number} scannedRecords
 * @property {number} scannedBytes
 * @property {number} share of the offsets to search, from 0 to 1
 * @property {string[]} [gaps] what the records lack
 * @property {import("../api.js").Int64 | null} [heldBack] the offsets behind open transactions
 * @property {unknown} [error]
 */

export const BATCH = 50;
export const RECORDS_MAX = 2000;
const LIVE_RECORDS_MAX = 500;
/** The list shows only the beginning of a record, so a huge one costs no more than this. */
const LIST = { decode: true, iso_times: true, cut_bytes: 1024 };
/** The first look at the newest records reads at most this many, over all partitions. */
const FIRST_LOOK_MAX = 5000;
const WIDENING = 16n;
const LIVE_PAINT_MS = 250;
const PAGE_MAX = 1000;
const SQL_TIMEOUT_MS = 25_000;
/** The records of an SQL filter that load at once. It leaves connections for the rest of the page. */
const LOADS_MAX = 4;
const UNFINISHED = "The condition is not finished, or its brackets do not match. A whole one is like cents > 500.";
const RETRY_MS = 1000;
/** Enough to outlast the election of a leader. */
const RETRIES = 8;

const pause = (ms = RETRY_MS) => new Promise((resume) => setTimeout(resume, ms));

/**
 * @template T
 * @param {() => Promise<T>} call
 */
async function patiently(call) {
  for (let left = RETRIES; ; left--) {
    try {
      return await call();
    } catch (error) {
      if (left === 0 || !isTransient(error)) throw error;
    }
    await pause();
  }
}

/**
 * In the order of offsets if all are of one partition, and else in the order of time.
 * @param {RecordView[]} records
 */
function ordered(records) {
  const isMixed = records.some(({ partition }) => partition !== records[0].partition);
  return records.toSorted(
    (a, b) =>
      (isMixed && a.timestamp_ms - b.timestamp_ms) ||
      a.partition - b.partition ||
      Number(BigInt(a.offset) - BigInt(b.offset)),
  );
}

/** @extends {Store<Reading>} */
export class Reader extends Store {
  #abort = new AbortController();
  #wanted = BATCH;
  /** @type {string | undefined} */
  #cursor;

  /**
   * @param {Filter} filter
   * @param {string} from `newest`, `live`, or a position of the API
   * @param {string} [condition] in SQL
   */
  constructor(filter, from, condition) {
    super({ records: [], phase: "reading", scannedRecords: 0, scannedBytes: 0, share: 0 });
    this.filter = filter;
    this.from = from;
    this.condition = condition;
  }

  /** Begins, goes on after `stop` or a failure, or reads a further batch. */
  async read() {
    if (this.value.phase === "more") this.#wanted = Math.min(RECORDS_MAX, 2 * this.#wanted);
    this.#abort.abort();
    const { signal } = (this.#abort = new AbortController());
    this.#update({ phase: "reading", error: undefined });
    try {
      const hasMore = await this.#run(signal);
      if (!signal.aborted) this.#update({ phase: hasMore ? "more" : "end" });
    } catch (error) {
      if (!signal.aborted) this.#update({ phase: "stopped", error });
    }
  }

  /** @param {AbortSignal} signal */
  #run(signal) {
    if (this.condition) return this.#select(signal);
    if (this.from === "live") return this.#tail(signal);
    return this.from === "newest" ? this.#newest(signal) : this.#forward(signal);
  }

  stop() {
    this.#abort.abort();
    this.#update({ phase: "stopped" });
  }

  /** @param {Partial<Reading>} changes */
  #update(changes) {
    this.set({ ...this.value, ...changes });
  }

  /**
   * @param {{ from: string, cursor?: string, limit: number, allow_deleted?: boolean }} place
   * @param {AbortSignal} signal
   */
  async #page(place, signal) {
    const params = { ...this.filter, ...LIST, ...place, progress: true, partial: true };
    const page = await patiently(() => api("GET /topics/{topic}/records", params, undefined, signal));
    signal.throwIfAborted();
    const scannedRecords = this.value.scannedRecords + page.scanned_records;
    const share = scannedRecords / Math.max(1, scannedRecords + Number(page.offsets_left ?? 0));
    this.#update({ scannedRecords, scannedBytes: this.value.scannedBytes + page.scanned_bytes, share, ...lacksOf(page) });
    return page;
  }

  /** @param {AbortSignal} signal */
  async #forward(signal) {
    while (this.value.records.length < this.#wanted) {
      const page = await this.#page(
        { from: this.from, cursor: this.#cursor, limit: this.#wanted - this.value.records.length },
        signal,
      );
      this.#cursor = page.cursor;
      this.#update({ records: ordered([...this.value.records, ...page.items]) });
      if (!page.next_cursor) return false;
    }
    return true;
  }

  /**
   * A log is read only forwards. So this reads the end of each partition, and a longer end until enough records match.
   * @param {AbortSignal} signal
   */
  async #newest(signal) {
    const { topic, partition, uncommitted } = this.filter;
    const partitions = (await all("GET /topics/{topic}/partitions", { topic })).filter(
      (one) => !partition || String(one.partition) === partition,
    );
    const lengths = partitions.map((one) => BigInt(one.end_offset ?? 0) - BigInt(one.start_offset ?? 0));
    const first = Math.min(this.#wanted, Math.ceil(FIRST_LOOK_MAX / Math.max(1, lengths.length)));
    for (let back = BigInt(first); ; back *= WIDENING) {
      const isWhole = lengths.every((length) => length <= back);
      const { found, matches } = await this.#pass(isWhole ? "start" : `-${back}`, [], signal);
      if (isWhole) return matches > this.#wanted;
      if (matches < this.#wanted) continue;
      const offsets = lengths.reduce((sum, length) => sum + Number(length < back ? length : back), 0);
      if (lengths.length === 1 || (back >= this.#wanted && matches >= offsets)) return true;
      // An idle partition may have filled the list, while a busy one has later matches further from its end.
      const oldest = Math.min(...found.map((record) => record.timestamp_ms));
      const from = `timestamp:${oldest + 1}`;
      const probe = { topic, uncommitted, from, limit: 1, cut_bytes: 0, progress: true, partial: true };
      const { offsets_left } = await patiently(() => api("GET /topics/{topic}/records", probe, undefined, signal));
      if (Number(offsets_left) > offsets * Number(WIDENING)) continue;
      await this.#pass(from, found, signal);
      return true;
    }
  }

  /**
   * Reads to the present ends, and shows the newest of the matches and of `found`.
   * @param {string} from
   * @param {RecordView[]} found
   * @param {AbortSignal} signal
   */
  async #pass(from, found, signal) {
    let [matches, most, cursor] = [0, Infinity, /** @type {string | undefined} */ (undefined)];
    this.#update({ scannedRecords: 0, scannedBytes: 0, share: 0 });
    do {
      const page = await this.#page({ from, cursor, limit: PAGE_MAX, allow_deleted: true }, signal);
      matches += page.items.length;
      const once = new Map([...found, ...page.items].map((record) => [`${record.partition}/${record.offset}`, record]));
      found = ordered([...once.values()]).slice(-this.#wanted);
      if (found.length >= this.value.records.length) this.#update({ records: found.toReversed() });
      // Producers may be faster than this loop.
      if (!cursor) most = 2 * (matches + Number(page.offsets_left ?? Infinity));
      cursor = page.next_cursor ?? undefined;
    } while (cursor && matches <= most);
    return { found, matches };
  }

  /**
   * The node's SQL process finds the places of the records.
   * @param {AbortSignal} signal
   */
  async #select(signal) {
    const { topic, partition } = this.filter;
    const [, isTime, least] = /^(timestamp:)?(\d+)$/.exec(this.from) ?? [];
    const conditions = [
      // On a line of its own, an error in it has the user's column, and a comment in it ends.
      `(\n${this.condition}\n)`,
      partition && `_partition = ${Number(partition)}`,
      least && `${isTime ? "epoch_ms(_timestamp)" : "_offset"} >= ${least}`,
    ];
    const [order, limit] = [this.from === "newest" ? "DESC" : "ASC", this.#wanted + 1];
    // As text, because an offset may be too large for a number here.
    const sql =
      `SELECT _partition AS _p, CAST(_offset AS VARCHAR) AS _o, _timestamp AS _t, _offset AS _n FROM "${topic}" ` +
      `WHERE ${conditions.filter(Boolean).join(" AND ")} ORDER BY _t ${order}, _n ${order} LIMIT ${limit}`;
    const params = { sql, limit: limit + 1, timeout_ms: SQL_TIMEOUT_MS };
    const answer = await api("GET /sql", params, undefined, signal).catch(placedIn(this.condition ?? "", UNFINISHED));
    const gaps = [...answer.why, ...answer.rejections.map(({ count, reason }) => `${count} skipped: ${reason}`)];
    gaps.push(...(answer.warnings ?? []));
    if (!answer.complete && answer.why.length === 0) gaps.push("The search has run out of time");
    const places = answer.rows.slice(0, this.#wanted).map(({ _p, _o }) => ({ partition: Number(_p), offset: `${_o}` }));
    this.#update({ records: [], scannedRecords: answer.read, share: 1, gaps });
    while (places.length > 0) {
      const more = await Promise.all(places.splice(0, LOADS_MAX).map((place) => readOne(topic, place, LIST.cut_bytes)));
      signal.throwIfAborted();
      this.#update({ records: [...this.value.records, ...more] });
    }
    return answer.rows.length === limit;
  }

  /**
   * Follows the topic until `stop`. A stream would hold one of the six connections that all tabs share, so it polls.
   * @param {AbortSignal} signal
   */
  async #tail(signal) {
    let [records, painted] = [this.value.records, 0];
    signal.addEventListener("abort", () => this.#update({ records }));
    while (!signal.aborted) {
      try {
        const params = { ...this.filter, ...LIST, from: "-5", cursor: this.#cursor, limit: PAGE_MAX, partial: true };
        const page = await api("GET /topics/{topic}/records", params);
        signal.throwIfAborted();
        this.#cursor = page.cursor;
        records = [...ordered(page.items).reverse(), ...records].slice(0, LIVE_RECORDS_MAX);
        const isBehind = page.next_cursor && page.scanned_records > 0;
        if (!isBehind || Date.now() - painted >= LIVE_PAINT_MS) {
          painted = Date.now();
          this.#update({ records, error: undefined, ...lacksOf(page) });
        }
        if (!isBehind) await pause(page.items.length > 0 ? LIVE_PAINT_MS : RETRY_MS);
      } catch (error) {
        // An answer that breaks off throws a TypeError.
        if (!isTransient(error) && !(error instanceof TypeError)) throw error;
        this.#update({ records, error });
        await pause();
      }
    }
    return false;
  }
}

/** @param {import("../api.js").RecordPage} page */
const lacksOf = (page) => ({ gaps: page.missing?.map((gap) => gap.message), heldBack: page.offsets_held_back });

/**
 * One record again, whole or cut at `cut_bytes`.
 * @param {string} topic
 * @param {{ partition: number, offset: import("../api.js").Int64 }} place
 * @param {number} [cut_bytes]
 */
export async function readOne(topic, { partition, offset }, cut_bytes) {
  const { items } = await api("GET /topics/{topic}/records", {
    topic,
    partition: `${partition}`,
    from: `${offset}`,
    limit: 1,
    decode: true,
    iso_times: true,
    uncommitted: true,
    allow_deleted: true,
    cut_bytes,
  });
  if (String(items[0]?.offset) !== String(offset))
    throw new ApiError(410, "gone", `The record at offset ${offset} has been deleted.`);
  return items[0];
}
