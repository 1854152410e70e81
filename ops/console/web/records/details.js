// One record in a drawer.
import { openDialog } from "../kit/dialog.js";
import { h, html, useState } from "../kit/dom.js";
import { cut, plural, time } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { href } from "../kit/router.js";
import { loaded, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { absent, badge, changeButton, facts, link, mono, muted, notice, row } from "../kit/ui.js";
import { save } from "./export.js";
import { Payload, SHOWN_BYTES_MAX, payloadOf } from "./payload.js";
import { readOne } from "./reader.js";

/** @typedef {import("../api.js").RecordView} RecordView */
/** @typedef {import("../api.js").LatestRecord} LatestRecord */

const HEADER_LENGTH_MAX = 2000;

/**
 * @param {string} topic
 * @param {LatestRecord} record
 * @param {(whole: RecordView) => void} resend
 * @param {boolean} [isComplete] whether `record` is decoded and not cut
 */
export const showRecord = (topic, record, resend, isComplete = !record.cut) =>
  openDialog({ title: `Record of ${topic}`, size: "drawer" }, h(Details, { topic, listed: record, resend, isComplete }));

/** @param {{ topic: string, listed: LatestRecord, resend: (whole: RecordView) => void, isComplete: boolean }} props */
function Details({ topic, listed, resend, isComplete }) {
  const { partition, offset } = listed;
  const held = Number(listed.offsets_held_back ?? 0);
  const why = `An open transaction holds back up to ${plural(held, "record")}.`;
  const query = useQuery(async () => (isComplete ? listed : readOne(topic, listed, SHOWN_BYTES_MAX)), []);
  const [problem, setProblem] = useState("");
  /** @param {import("./payload.js").Side} side */
  const download = (side) => () =>
    readOne(topic, listed).then(
      (whole) => save(`${topic}-${partition}-${offset}.${side}`, [payloadOf(whole, side).bytes()]),
      (error) => setProblem(sentence(error)),
    );
  const edit = () => readOne(topic, listed).then(resend, (error) => setProblem(sentence(error)));
  return html`<div class="dialog-body">
    ${held > 0 && notice("warn", "The key may have a newer record", why)}
    ${facts([
      ["Partition", partition],
      ["Offset", link(mono(offset), href`topics/${topic}?from=offset&offset=${offset}&partition=${partition}`)],
      ["Time", time(listed.timestamp_ms, { millis: true })],
    ])}
    ${row(changeButton("Edit and send again", edit, { icon: "edit", small: true }))}
    ${problem && notice("bad", "The record did not load", problem)}
    ${loaded(query, (record) => [
      h(Payload, { record, side: "key", download: download("key") }),
      h(Payload, { record, side: "value", download: download("value") }),
      html`<section class="payload">
        <h3>Headers</h3>
        ${table({
          label: "Headers",
          rows: record.headers,
          empty: muted("None"),
          columns: [
            { title: "Name", cell: ({ name }) => mono(cut(name, HEADER_LENGTH_MAX)) },
            {
              title: "Value",
              wide: true,
              cell: ({ value, encoding }) =>
                value == null
                  ? absent("null")
                  : row(encoding === "base64" && badge("Base64"), mono(cut(value, HEADER_LENGTH_MAX))),
            },
          ],
        })}
      </section>`,
    ])}
  </div>`;
}
