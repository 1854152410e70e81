// Reads records for the records view: forwards, the newest, or live. Every way keeps a bounded number.
import { ApiError, all, api, send, urlOf } from "../kit/api.js";
import { Store } from "../kit/dom.js";
import { isTransient } from "../kit/query.js";

/** @typedef {import("../api.js").RecordView} RecordView */
/** @typedef {import("../api.js").Routes["GET /topics/{topic}/tail"]["params"]} Query */
/** @typedef {Pick<Query, "topic" | "partition" | "key" | "key_contains" | "value_contains" | "header">} Filter */
/**
 * @typedef {object} Reading
 * @property {RecordView[]} records
 * @property {"reading" | "stopped" | "more" | "end"} phase
 * @property {number} scannedRecords
 * @property {number} scannedBytes
 * @property {number} share of the offsets to search, from 0 to 1
 * @property {unknown} [error]
 */

export const BATCH = 50;
export const RECORDS_MAX = 2000;
const LIVE_RECORDS_MAX = 500;
/** The list shows only the beginning of a record, so a huge one costs no more than this. */
const LIST = { decode: true, cut_bytes: 1024 };
/** The first look at the newest records reads at most this many, over all partitions. */
const FIRST_LOOK_MAX = 5000;
const WIDENING = 16n;
const LIVE_PAINT_MS = 250;
const RETRY_MS = 1000;
/** Enough to outlast the election of a leader. */
const RETRIES = 8;

const pause = () => new Promise((resume) => setTimeout(resume, RETRY_MS));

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
   */
  constructor(filter, from) {
    super({ records: [], phase: "reading", scannedRecords: 0, scannedBytes: 0, share: 0 });
    this.filter = filter;
    this.from = from;
  }

  /** Begins, goes on after `stop` or a failure, or reads a further batch. */
  async read() {
    if (this.value.phase === "more") this.#wanted = Math.min(RECORDS_MAX, 2 * this.#wanted);
    this.#abort.abort();
    const { signal } = (this.#abort = new AbortController());
    this.#update({ phase: "reading", error: undefined });
    try {
      const hasMore = await (this.from === "live"
        ? this.#tail(signal)
        : this.from === "newest"
          ? this.#newest(signal)
          : this.#forward(signal));
      if (!signal.aborted) this.#update({ phase: hasMore ? "more" : "end" });
    } catch (error) {
      if (!signal.aborted) this.#update({ phase: "stopped", error });
    }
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
   * @param {{ from: string, cursor?: string, limit: number }} place
   * @param {AbortSignal} signal
   */
  async #page(place, signal) {
    const params = { ...this.filter, ...LIST, ...place, progress: true };
    const page = await patiently(() => api("GET /topics/{topic}/records", params, undefined, signal));
    signal.throwIfAborted();
    const scannedRecords = this.value.scannedRecords + page.scanned_records;
    const share = scannedRecords / Math.max(1, scannedRecords + Number(page.offsets_left ?? 0));
    this.#update({ scannedRecords, scannedBytes: this.value.scannedBytes + page.scanned_bytes, share });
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
    const { topic, partition } = this.filter;
    const partitions = (await all("GET /topics/{topic}/partitions", { topic })).filter(
      (one) => !partition || String(one.partition) === partition,
    );
    const lengths = partitions.map((one) => BigInt(one.end_offset ?? 0) - BigInt(one.start_offset ?? 0));
    for (
      let back = BigInt(Math.min(this.#wanted, Math.ceil(FIRST_LOOK_MAX / Math.max(1, lengths.length))));
      ;
      back *= WIDENING
    ) {
      const isWhole = lengths.every((length) => length <= back);
      let [found, matches, cursor] = [
        /** @type {RecordView[]} */ ([]),
        0,
        /** @type {string | undefined} */ (undefined),
      ];
      this.#update({ scannedRecords: 0, scannedBytes: 0, share: 0 });
      do {
        const page = await this.#page({ from: isWhole ? "start" : `-${back}`, cursor, limit: 1000 }, signal);
        matches += page.items.length;
        found = ordered([...found, ...page.items]).slice(-this.#wanted);
        if (found.length >= this.value.records.length) this.#update({ records: found.toReversed() });
        cursor = page.next_cursor ?? undefined;
        // Producers may be faster than this loop.
      } while (cursor && (matches < this.#wanted || this.value.scannedRecords < 2 * Number(back) * lengths.length));
      if (isWhole || matches >= this.#wanted) return !isWhole || matches > this.#wanted;
    }
  }

  /**
   * Follows the topic until `stop`. The server ends each stream after some minutes, and the cursor continues it.
   * @param {AbortSignal} signal
   */
  async #tail(signal) {
    let records = this.value.records;
    const paint = () => records !== this.value.records && this.#update({ records });
    const painter = setInterval(paint, LIVE_PAINT_MS);
    signal.addEventListener("abort", paint);
    try {
      while (!signal.aborted) {
        try {
          const url = urlOf("GET /topics/{topic}/tail", { ...this.filter, ...LIST, from: "-5", cursor: this.#cursor });
          const response = await send("GET", url, { signal });
          this.#update({ error: undefined });
          for await (const { items, cursor, error } of eventsOf(response)) {
            if (error) throw new ApiError(error.code === "unavailable" ? 503 : 400, error.code, error.message);
            this.#cursor = cursor;
            if (items.length > 0) records = [...ordered(items).reverse(), ...records].slice(0, LIVE_RECORDS_MAX);
          }
        } catch (error) {
          // A stream that breaks throws a TypeError.
          if (!isTransient(error) && !(error instanceof TypeError)) throw error;
          this.#update({ error });
        }
        await pause();
      }
    } finally {
      clearInterval(painter);
    }
    return false;
  }
}

/**
 * The data of server-sent events. `EventSource` would hide why a request was refused.
 * @param {Response} response
 * @returns {AsyncGenerator<{ items: RecordView[], cursor: string, error?: { code: string, message: string } }>}
 */
async function* eventsOf(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
    const lines = chunk.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) if (line.startsWith("data:")) yield JSON.parse(line.slice("data:".length));
  }
}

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
    cut_bytes,
  });
  if (String(items[0]?.offset) !== String(offset))
    throw new ApiError(410, "gone", `The record at offset ${offset} has been deleted.`);
  return items[0];
}
