// Links that copy topics of other clusters, and their switches.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { byteRate, count, duration, plural, time } from "../kit/format.js";
import { useApi, useQuery } from "../kit/query.js";
import { forConsole } from "../kit/remedies.js";
import { href, navigate } from "../kit/router.js";
import { empty, loaded, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, facts, link, mono, notice, page, stats } from "../kit/ui.js";
import { createLink, editLink } from "../parts/link-form.js";
import { previewOf } from "../parts/preview.js";

/** @typedef {import("../api.js").Mirror} Mirror */

const REFRESH_MS = 2000;
/** @type {Record<string, import("../kit/ui.js").Tone>} */
const TONES = {
  mirroring: "good",
  done: "good",
  paused: "warn",
  source_down: "bad",
  stopped: "bad",
  failed: "bad",
  failing: "bad",
  promoting: "info",
  switching: "info",
  running: "info",
};

/** @param {string} state */
const stateBadge = (state) => badge(state[0].toUpperCase() + state.slice(1).replace("_", " "), TONES[state]);

/** @param {{ lag_seconds?: number | null }} lagging */
const behind = ({ lag_seconds }) => duration(lag_seconds == null ? null : lag_seconds * 1000);

/**
 * The lag is that of the link's topics. If an error keeps it from finding any, 0 says nothing about the source.
 * @param {Mirror} mirror
 */
const lagOf = (mirror) =>
  mirror.error && mirror.topics.length === 0 ? { lag_records: null, lag_seconds: null } : mirror;

/** @param {Mirror} mirror */
const lossNote = ({ lag_records, lag_seconds }) =>
  lag_seconds == null && Number(lag_records) > 0 ? "the first copy is not complete" : "what a failover would lose";

/** @param {Mirror} mirror */
const linkBadge = ({ state, error }) => stateBadge(error && state === "mirroring" ? "failing" : state);

/** @param {{ name?: string }} names */
export default function Mirrors({ name }) {
  return name ? h(Link, { name, key: name }) : h(Links, {});
}

function Links() {
  const links = useQuery(() => all("GET /mirrors"), [], REFRESH_MS);
  return page(
    {
      title: "Mirrors",
      about: "A link copies topics of another cluster into this one, at the same offsets.",
      actions: changeButton("Create link", createLink, { kind: "primary", icon: "plus" }),
    },
    card(
      {},
      loaded(links, (rows) =>
        table({
          label: "Links",
          rows,
          key: ({ name }) => name,
          empty: empty("No links", "Create one to keep a copy for a disaster, or to move from Kafka."),
          columns: [
            { title: "Link", cell: ({ name }) => link(name, href`mirrors/${name}`) },
            { title: "State", cell: linkBadge },
            { title: "Source", wide: true, cell: ({ settings }) => mono(settings.source) },
            { title: "Topics", number: true, cell: ({ topics }) => count(topics.length) },
            { title: "Lag", number: true, cell: (mirror) => count(lagOf(mirror).lag_records) },
            { title: "Behind by", number: true, cell: (mirror) => behind(lagOf(mirror)) },
          ],
        }),
      ),
    ),
  );
}

/** @param {{ name: string }} props */
function Link({ name }) {
  const query = useApi("GET /mirrors/{link}", { link: name }, REFRESH_MS);
  const { data } = query;
  return page(
    {
      title: name,
      parent: ["Mirrors", href`mirrors`],
      status: data && linkBadge(data),
      actions: data && actions(data),
    },
    loaded(query, (mirror) => [
      mirror.error && notice("bad", "The link does not advance", sentence(mirror.error)),
      mirror.notes.length > 0 && card({ title: "What it leaves out" }, notesTable(mirror.notes)),
      stats([
        { label: "Lag", value: count(lagOf(mirror).lag_records), note: "offsets" },
        { label: "Behind by", value: behind(lagOf(mirror)), note: lossNote(mirror) },
        { label: "Topics", value: count(mirror.topics.length) },
      ]),
      mirror.job && jobCard(mirror.job),
      card({ title: "Topics" }, topicsTable(mirror)),
      card({ title: "Settings" }, settingsFacts(mirror)),
    ]),
  );
}

/** @param {string[]} notes */
const notesTable = (notes) =>
  table({ label: "Notes", rows: notes, pageRows: 10, columns: [{ title: "Note", wide: true, cell: forConsole }] });

/** @param {Mirror} mirror */
const topicsTable = ({ topics, error }) =>
  table({
    label: "Mirrored topics",
    rows: topics,
    key: ({ name }) => name,
    empty: empty("No topics", error ? "They appear once the link works." : "No topic of the source matches it yet."),
    columns: [
      { title: "Topic", cell: ({ name }) => link(name, href`topics/${name}`), value: ({ name }) => name },
      { title: "State", cell: ({ state }) => stateBadge(state), value: ({ state }) => state },
      { title: "Partitions", number: true, cell: ({ partitions }) => count(partitions) },
      { title: "Lag", number: true, cell: (one) => count(one.lag_records), value: (one) => Number(one.lag_records) },
      { title: "Behind by", number: true, cell: behind },
      { title: "Reason", wide: true, cell: ({ reason }) => reason && forConsole(reason) },
    ],
  });

/** @param {Mirror} mirror */
const settingsFacts = ({ settings, security, not_carried }) =>
  facts([
    ["Source", mono(settings.source)],
    ["Security", security ?? "None"],
    ["Topics", mono(settings.topics)],
    ["Excluded", settings.exclude ? mono(settings.exclude) : "None"],
    ["Groups", settings.groups ? mono(settings.groups) : "None"],
    ["Schemas", settings.schemas ? "Follow" : "Do not follow"],
    ["ACLs", settings.acls ? "Follow" : "Do not follow"],
    ["Tenants", settings.tenants ? mono(settings.tenants) : "None"],
    ["Not carried", sentence(not_carried.join("; "))],
    ["Bandwidth", settings.bytes_per_second ? byteRate(settings.bytes_per_second) : "No limit"],
  ]);

/** @param {import("../api.js").JobStatus} job */
const jobCard = ({ kind, state, message, notes, topics, ended_ms }) =>
  card(
    {
      title: (kind === "promote" ? "Promotion" : "Comparison") + (ended_ms ? ` of ${time(ended_ms)}` : ""),
      about: forConsole([message, ...notes].join("; ")),
      actions: stateBadge(state),
    },
    topics.length > 0 &&
      table({
        label: "Compared topics",
        rows: topics,
        columns: [
          { title: "Topic", cell: ({ name }) => name },
          { title: "By", cell: ({ unit }) => unit },
          { title: "Compared", number: true, cell: ({ compared }) => count(compared) },
          { title: "Result", wide: true, cell: (one) => [one.difference ?? "Equal", ...(one.notes ?? [])].join("; ") },
        ],
      }),
  );

/** @param {Mirror} mirror */
function actions(mirror) {
  const { name, state } = mirror;
  const deletion = changeButton("Delete", () => remove(name), { icon: "trash" });
  const verify = changeButton("Verify", () => confirm(name, "verify", "The cluster reads all topics on both sides."));
  if (state === "promoted" || state === "failed_over") return [verify, deletion];
  return [
    state !== "paused" && changeButton("Pause", () => confirm(name, "pause", "The lag grows until you resume it.")),
    (state === "paused" || state === "stopped") &&
      changeButton("Resume", () => confirm(name, "resume", "Stopped topics try again too.")),
    changeButton("Edit", () => editLink(mirror), { icon: "edit" }),
    verify,
    changeButton("Promote", () => promote(name)),
    changeButton("Fail over", () => failOver(name)),
    deletion,
  ];
}

/**
 * @param {string} name
 * @param {"pause" | "resume" | "verify"} verb
 * @param {string} about
 */
function confirm(name, verb, about) {
  const word = verb[0].toUpperCase() + verb.slice(1);
  openForm({
    title: `${word} ${name}?`,
    about,
    action: `${word} link`,
    submit: async () => void (await api(`POST /mirrors/{link}/${verb}`, { link: name })),
  });
}

/** @param {string} name */
function promote(name) {
  openForm({
    title: `Promote ${name}?`,
    about:
      "Stop the source's clients first. A StreamBus source becomes read-only, the rest is copied, " +
      "and the topics here become writable. Nothing is lost.",
    action: "Promote link",
    typeToConfirm: name,
    submit: async () => {
      await api("POST /mirrors/{link}/promote", { link: name });
      return "The promotion has begun.";
    },
  });
}

/** @param {string} name */
function failOver(name) {
  openForm({
    title: `Fail over ${name}?`,
    about: "The topics here become writable without the source.",
    action: "Fail over now",
    danger: true,
    size: "wide",
    typeToConfirm: name,
    fields: () => null,
    preview: async () => {
      const answer = await api("POST /mirrors/{link}/failover", { link: name, dry_run: true });
      const ends = table({
        label: "Partitions",
        rows: answer.partitions,
        pageRows: 10,
        columns: [
          { title: "Topic", cell: ({ topic }) => topic },
          { title: "Partition", number: true, cell: ({ partition }) => partition },
          { title: "Offset", number: true, cell: ({ offset }) => mono(offset) },
          { title: "Source's end", number: true, cell: ({ source_end }) => count(source_end) },
          { title: "Taken back", number: true, cell: ({ rewound }) => count(rewound) },
          { title: "Open transactions", number: true, cell: ({ aborted_count }) => aborted_count },
        ],
      });
      return [previewOf(answer), ends, notesTable(answer.notes)];
    },
    submit: async () => {
      const { partitions } = await api("POST /mirrors/{link}/failover", { link: name });
      const file = partitions.find((one) => one.file)?.file;
      const saved = file ? ` The node has saved what was taken back, as in ${file}.` : "";
      return `${plural(partitions.length, "partition")} failed over.${saved}`;
    },
  });
}

/** @param {string} name */
function remove(name) {
  openForm({
    title: `Delete ${name}?`,
    preview: () => api("DELETE /mirrors/{link}", { link: name, dry_run: true }).then(previewOf),
    action: "Delete link",
    danger: true,
    typeToConfirm: name,
    submit: async () => {
      await api("DELETE /mirrors/{link}", { link: name });
      navigate(href`mirrors`);
      return "The link is deleted.";
    },
  });
}
