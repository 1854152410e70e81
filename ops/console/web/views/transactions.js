// Transactions, and those that hang.
import { all, api } from "../kit/api.js";
import { openDialog, openForm } from "../kit/dialog.js";
import { h, html } from "../kit/dom.js";
import { isSought, searchBox } from "../kit/form.js";
import { duration, time } from "../kit/format.js";
import { useApi, usePages, useQuery } from "../kit/query.js";
import { href, param, setParams } from "../kit/router.js";
import { session } from "../kit/session.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, changeButton, facts, link, mono, muted, page, row, segments } from "../kit/ui.js";
import { previewOf } from "../parts/preview.js";

const REFRESH_MS = 5000;
/** @type {[string, string][]} The first is the longest timeout that a producer may have by default. */
const AGES = [
  ["900000", "15 min"],
  ["60000", "1 min"],
  ["0", "Any age"],
];

export default function Transactions() {
  const known = useQuery(() => all("GET /transactions"), [], REFRESH_MS);
  return page(
    { title: "Transactions", about: "Consumers of committed records wait behind each open transaction." },
    !session.value?.tenant && h(Hanging, {}),
    card(
      { title: "Transactional ids", actions: searchBox("Search ids") },
      loaded(known, (items) =>
        table({
          label: "Transactional ids",
          rows: items.filter(({ id }) => isSought(id)),
          empty: empty("No transactional ids", "A producer appears here when it starts with a transactional.id."),
          columns: [
            { title: "Id", cell: ({ id }) => id, value: ({ id }) => id },
            { title: "State", cell: ({ state }) => stateBadge(state), value: ({ state }) => state },
            { title: "Producer", number: true, cell: ({ producer_id }) => mono(producer_id) },
            { title: "Coordinator", number: true, cell: ({ coordinator }) => `broker ${coordinator}` },
            {
              title: "",
              cell: ({ id }) => button("Details", () => openDialog({ title: id }, h(Details, { id })), { small: true }),
            },
          ],
        }),
      ),
    ),
  );
}

function Hanging() {
  const age = param("age") || AGES[0][0];
  const hanging = usePages("GET /hanging-transactions", { older_than_ms: Number(age) }, REFRESH_MS);
  return card(
    {
      title: "Hanging",
      about: "Open in a partition, and unknown to their coordinator. They never end by themselves.",
      actions: [muted("Silent for"), segments("Silent for", AGES, age, (chosen) => setParams({ age: chosen }))],
    },
    loaded(hanging, ({ items }) =>
      table({
        label: "Hanging transactions",
        rows: items,
        paging: hanging.paging,
        empty: empty(
          "No transaction hangs",
          "That holds for the topics that you may see. If a consumer is stuck, also look at younger ones.",
          undefined,
          "good",
        ),
        columns: [
          { title: "Topic", cell: (open) => link(open.topic, href`topics/${open.topic}`) },
          { title: "Partition", number: true, cell: (open) => open.partition },
          { title: "Blocks from offset", number: true, cell: (open) => mono(open.start_offset) },
          { title: "Producer", wide: true, cell: (open) => mono(open.producer_id) },
          { title: "Last write", wide: true, cell: (open) => time(open.last_write_ms) },
          { title: "", cell: (open) => changeButton("Abort", () => abort(open), { small: true }) },
        ],
      }),
    ),
  );
}

/** @param {string} state */
const stateBadge = (state) =>
  badge(state, state === "Ongoing" ? "info" : state === "CompleteCommit" ? "good" : "plain");

/** @param {{ id: string }} props */
function Details({ id }) {
  const details = useApi("GET /transactions/{id}", { id }, REFRESH_MS);
  const body = loaded(details, (one) =>
    facts([
      ["State", stateBadge(one.state)],
      ["Producer", mono(`${one.producer_id}, epoch ${one.producer_epoch}`)],
      ["Started", time(one.started_ms)],
      ["Timeout", duration(one.timeout_ms)],
      [
        "Partitions",
        one.partitions.length > 0
          ? row(one.partitions.map((part) => badge(`${part.topic} / ${part.partition}`)))
          : "None",
      ],
    ]),
  );
  return html`<div class="dialog-body">${body}</div>`;
}

/** @param {import("../api.js").Hanging} open */
function abort({ topic, partition, producer_id }) {
  const call = (dry_run = false) =>
    api("POST /hanging-transactions/abort", { dry_run }, { topic, partition, producer_id });
  openForm({
    title: "Abort this transaction?",
    about: "Consumers of committed records will skip what it wrote, and go on.",
    preview: () => call(true).then(previewOf),
    action: "Abort transaction",
    danger: true,
    submit: async () => {
      await call();
      return "The transaction is aborted.";
    },
  });
}
