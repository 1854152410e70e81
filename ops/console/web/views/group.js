// One group: its lag over time, its members, its offsets and its settings.
import { all, api } from "../kit/api.js";
import { chart } from "../kit/chart.js";
import { openForm } from "../kit/dialog.js";
import { h, html } from "../kit/dom.js";
import { fields, input, nameInput, select, timeField } from "../kit/form.js";
import { UNKNOWN, compact, count, cut, parseTime, plural, words } from "../kit/format.js";
import { useApi, useQuery } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { empty, loaded, outdated } from "../kit/states.js";
import { table } from "../kit/table.js";
import { card, changeButton, link, meter, mono, muted, notice, page, stats, tabs } from "../kit/ui.js";
import { groupLag, groupState } from "../parts/groups.js";
import { previewOf } from "../parts/preview.js";
import { Settings } from "../parts/settings.js";

/** @typedef {import("../api.js").GroupDetails} GroupDetails */

const REFRESH_MS = 3000;

/** @param {{ group: string, tab?: string }} props */
export default function Group({ group, tab }) {
  const details = useApi("GET /groups/{group}", { group }, REFRESH_MS);
  const own = details.data;
  const parent = /** @type {[string, string]} */ (["Groups", href`groups`]);
  if (!own)
    return page(
      { title: group, parent },
      card(
        {},
        loaded(details, () => null),
      ),
    );
  return page(
    {
      title: group,
      parent,
      status: groupState(details.error ? "Unknown" : own.state),
      actions: [
        changeButton("Reset offsets", () => reset(own), { kind: "primary" }),
        changeButton("Delete", () => remove(own), { icon: "trash" }),
      ],
    },
    outdated(details),
    stats([
      { label: "Lag", value: groupLag(own) },
      { label: "Worst partition", value: count(own.lag_max) },
      { label: "Members", value: count(own.member_count) },
      { label: "Protocol", value: words(own.protocol) || UNKNOWN },
      { label: "Assignor", value: words(own.assignor) || UNKNOWN },
    ]),
    tabs([
      ["Progress", href`groups/${group}`],
      ["Settings", href`groups/${group}/settings`],
    ]),
    tab === "settings"
      ? h(Settings, {
          scope: "group",
          load: async () => (await all("GET /groups/{group}/settings", { group })).filter((one) => applies(one, own)),
          save: (settings, dry_run) => api("PATCH /groups/{group}/settings", { group, dry_run }, { settings }),
        })
      : h(Progress, { own }),
  );
}

/** @type {Map<unknown, RegExp>} */
const PREFIXES = new Map([
  ["share", /^(share|errors)\./],
  ["streams", /^streams\./],
]);

/**
 * Every group has the settings of all protocols.
 * @param {import("../api.js").Setting} setting
 * @param {GroupDetails} details
 */
const applies = ({ name, source }, { protocol }) =>
  source === "group" || (PREFIXES.get(protocol) ?? /^consumer\./).test(name);

/** @param {{ own: GroupDetails }} props */
function Progress({ own }) {
  const group = own.id;
  const offsets = useQuery(() => all("GET /groups/{group}/offsets", { group }), [], REFRESH_MS);
  const history = useApi("GET /groups/{group}/lag-history", { group }, REFRESH_MS);
  return [
    card(
      { title: "Lag in the last 15 minutes", about: "It leaves out partitions without an offset." },
      loaded(history, ({ points }) =>
        chart({
          label: "Lag over time",
          times: points.map(({ time_ms }) => time_ms),
          series: [{ name: "Records", values: points.map(({ lag }) => (lag == null ? null : Number(lag))) }],
          format: compact,
        }),
      ),
    ),
    card({ title: "Members" }, members(own)),
    card(
      { title: "Offsets" },
      loaded(offsets, (rows) => offsetTable(rows, own)),
    ),
  ];
}

/** @param {GroupDetails} details */
function members({ members: rows }) {
  /** @param {import("../api.js").Member} member */
  const assigned = ({ assignment }) =>
    [...new Set(assignment.map(({ topic }) => topic))].map((name) => {
      const indexes = assignment.filter(({ topic }) => topic === name).map(({ partition }) => partition);
      return html`<div>${name} ${muted(cut(indexes.join(", "), 80))}</div>`;
    });
  return table({
    label: "Members",
    rows,
    empty: html`<p class="muted">No consumer is connected. The group keeps its offsets, and you can reset them now.</p>`,
    columns: [
      { title: "Client", cell: ({ client_id }) => client_id, value: ({ client_id }) => client_id },
      { title: "Member", wide: true, cell: ({ id, instance_id }) => mono(instance_id ?? id) },
      { title: "Host", cell: ({ host }) => mono(host.replace(/^\//, "")) },
      { title: "Partitions", wide: true, cell: assigned },
    ],
  });
}

/**
 * @param {import("../api.js").GroupOffset[]} rows
 * @param {GroupDetails} details
 */
function offsetTable(rows, { members, protocol }) {
  const isShare = protocol === "share";
  const most = Math.max(1, ...rows.map(({ lag }) => Number(lag)));
  const clients = new Map(members.map(({ id, client_id }) => [id, client_id]));
  return table({
    label: "Offsets",
    rows,
    empty: isShare
      ? empty("No start offsets", "They appear when a member fetches, or when you reset them.")
      : empty("No committed offsets", "They appear when a member commits, or when you reset them."),
    columns: [
      {
        title: "Partition",
        cell: ({ topic, partition }) => link(`${topic} / ${partition}`, href`topics/${topic}?partition=${partition}`),
      },
      { title: isShare ? "Start" : "Committed", number: true, cell: ({ committed }) => mono(committed ?? UNKNOWN) },
      { title: "End offset", number: true, cell: ({ end_offset }) => mono(end_offset ?? UNKNOWN) },
      { title: "Lag", number: true, cell: ({ lag }) => count(lag), value: ({ lag }) => BigInt(lag ?? -1) },
      {
        title: "Relative lag",
        wide: true,
        cell: ({ lag }) => meter(Number(lag) / most, "Share of the largest lag"),
      },
      isShare
        ? { title: "Members", number: true, wide: true, cell: ({ member_count }) => count(member_count) }
        : { title: "Client", wide: true, cell: ({ member }) => (member ? (clients.get(member) ?? member) : UNKNOWN) },
    ],
  });
}

/** @param {GroupDetails} details */
function reset({ id: group, topics, member_count, protocol }) {
  /** @type {import("../api.js").MovedOffset[]} */
  let planned = [];
  /** @type {[string, string][]} */
  const targets = [
    ["start", "The oldest record"],
    ["end", "The end"],
    ["time", "A time"],
    ["offset", "An offset"],
    ["shift", "Shift by a count"],
  ];
  openForm({
    title: `Reset the offsets of ${group}`,
    about: protocol === "share" && "All records from the new offsets on are delivered, also those that were accepted.",
    size: "wide",
    fields: ({ topic, to }) => [
      member_count > 0 &&
        notice(
          "warn",
          `The group has ${plural(member_count, "member")}`,
          "Stop its consumers first. They would overwrite the new offsets.",
        ),
      fields(
        topics.length > 0
          ? select("topic", "Topic", [["", "All its topics"], ...topics])
          : nameInput("topic", "Topic"),
        topic &&
          input("partitions", "Partitions", { placeholder: "All, or such as 0, 2", pattern: "[0-9]+( *, *[0-9]+)*" }),
      ),
      fields(
        select("to", "Move to", targets),
        to === "time" && timeField("time", "Time", Date.now()),
        to === "offset" && input("offset", "Offset", { required: true, pattern: "[0-9]+" }),
        to === "shift" &&
          input("shift", "Count", { required: true, pattern: "-?[0-9]+", placeholder: "-100 reads 100 records again" }),
      ),
    ],
    preview: async ({ topic, partitions, to, time, offset, shift }) => {
      const position = { time: `timestamp:${parseTime(time)}`, offset, shift: `shift-by:${shift}` }[to] ?? to;
      const body = {
        to: position,
        topics: topic ? [topic] : undefined,
        partitions: partitions ? partitions.split(",").map(Number) : undefined,
      };
      const { offsets, notes } = await api("POST /groups/{group}/seek", { group, dry_run: true }, body);
      planned = offsets;
      return [notes.map((note) => notice("info", note)), previewTable(offsets)];
    },
    action: "Reset offsets",
    danger: true,
    // The end moves on, so this commits the offsets that the preview has shown.
    submit: async () => {
      await api(
        "POST /groups/{group}/seek",
        { group },
        { offsets: planned.map(({ topic, partition, after }) => ({ topic, partition, offset: after })) },
      );
      return `The offsets of ${plural(planned.length, "partition")} are reset.`;
    },
  });
}

/** @param {import("../api.js").MovedOffset[]} rows */
function previewTable(rows) {
  /** @param {import("../api.js").MovedOffset} moved */
  const effect = ({ before, after }) => {
    if (before == null) return "Starts here";
    const step = BigInt(after) - BigInt(before);
    return step === 0n ? "No change" : step > 0 ? `Skips ${count(step)}` : `Reads ${count(-step)} again`;
  };
  return table({
    label: "Preview",
    rows,
    pageRows: 10,
    columns: [
      { title: "Partition", cell: ({ topic, partition }) => `${topic} / ${partition}` },
      { title: "Now", number: true, cell: ({ before }) => mono(before ?? UNKNOWN) },
      { title: "After", number: true, cell: ({ after }) => mono(after) },
      { title: "Effect", cell: effect },
    ],
  });
}

/** @param {GroupDetails} details */
function remove({ id: group, protocol }) {
  const start = protocol === "share" ? "its share.auto.offset.reset" : "their auto.offset.reset";
  openForm({
    title: `Delete ${group}?`,
    about: `Consumers that join later start where ${start} says.`,
    preview: () => api("DELETE /groups/{group}", { group, dry_run: true }).then(previewOf),
    typeToConfirm: group,
    action: "Delete group",
    danger: true,
    submit: async () => {
      await api("DELETE /groups/{group}", { group });
      navigate(href`groups`);
      return `The group ${group} is deleted.`;
    },
  });
}
