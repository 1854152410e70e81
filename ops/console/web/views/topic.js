// One topic: its records, partitions, consumers and settings.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { fields, input } from "../kit/form.js";
import { byteRate, bytes, count } from "../kit/format.js";
import { useApi, usePages } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { empty, loaded, outdated, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, mono, notice, page, row, stats, tabs } from "../kit/ui.js";
import { groupOrder, groupTable } from "../parts/groups.js";
import { previewOf } from "../parts/preview.js";
import { Settings } from "../parts/settings.js";
import { Tiers } from "../parts/tiers.js";
import { topicBadges } from "../parts/topics.js";
import { ViewsOf, createView, viewCard } from "../parts/views.js";
import { Records } from "./records.js";

/** @typedef {import("../api.js").TopicDetails} TopicDetails */
/** @typedef {import("../api.js").PartitionView} Partition */

const REFRESH_MS = 3000;

/** @param {{ topic: string, tab?: string }} props */
export default function Topic({ topic, tab }) {
  const details = useApi("GET /topics/{topic}", { topic, load: true }, REFRESH_MS);
  const own = details.data;
  const parent = /** @type {[string, string]} */ (["Topics", href`topics`]);
  if (!own)
    return page(
      { title: topic, parent },
      card(
        {},
        loaded(details, () => null),
      ),
    );

  const lagGaps = (own.missing ?? []).filter(({ parts }) => parts.includes("lag")).map((gap) => gap.message);
  const isTiered = own.settings?.["remote.storage.enable"]?.trim().toLowerCase() === "true";
  const part = () => {
    if (tab === "partitions") return h(Partitions, { topic, isView: Boolean(own.view_of) });
    if (tab === "consumers") return h(Consumers, { topic });
    if (tab !== "settings") return h(Records, { details: own });
    return h(Settings, {
      scope: "topic",
      load: () => all("GET /topics/{topic}/settings", { topic }),
      save: (settings, dry_run) => api("PATCH /topics/{topic}/settings", { topic, dry_run }, { settings }),
    });
  };
  return page(
    {
      title: topic,
      parent,
      status: [
        own.settings?.["cleanup.policy"]?.includes("compact") && badge("Compacted", "info"),
        isTiered && badge("Tiered", "info"),
        own.resizing && badge("Resizing", "info"),
        topicBadges(own),
      ],
      actions: [
        !own.view_of && !own.internal && !own.protected && changeButton("Create view", () => createView(topic)),
        !own.view_of && changeButton("Resize", () => resize(own)),
        changeButton("Delete", () => remove(own), { icon: "trash" }),
      ],
    },
    outdated(details),
    own.resize_error && notice("bad", "The change of replicas has stopped", sentence(own.resize_error)),
    own.write_caching_note && notice("warn", "Writes wait for the disk", own.write_caching_note),
    own.view_note && notice("warn", "This view serves nothing", sentence(own.view_note)),
    lagGaps.length > 0 && notice("warn", "The lag is not exact", lagGaps.join("; ")),
    stats([
      // The server counts offsets. Markers of transactions, aborted records and compacted ones have one too.
      { label: "Records", value: (Number(own.records) > 0 ? "up to " : "") + count(own.records) },
      { label: "Local size", value: bytes(own.size_bytes) },
      { label: "Partitions", value: count(own.partitions) },
      { label: "Replicas", value: own.replication_factor },
      { label: "Rate in", value: byteRate(own.bytes_in) },
      { label: "Lag", value: (lagGaps.length > 0 && own.lag != null ? "at least " : "") + count(own.lag) },
    ]),
    // A user who may not see the settings may still see the tiers.
    !own.view_of && (isTiered || !own.settings) && h(Tiers, { topic }),
    own.view_of ? viewCard(own) : h(ViewsOf, { topic }),
    tabs([
      ["Records", href`topics/${topic}`],
      ["Partitions", href`topics/${topic}/partitions`],
      ["Consumers", href`topics/${topic}/consumers`],
      ["Settings", href`topics/${topic}/settings`],
    ]),
    part(),
  );
}

/** @param {{ topic: string, isView: boolean }} props */
function Partitions({ topic, isView }) {
  const partitions = usePages("GET /topics/{topic}/partitions", { topic }, REFRESH_MS);
  /** @param {import("../api.js").ReplicaView} replica */
  const place = ({ node, core, broker }) =>
    node == null ? `Broker ${broker}` : core == null ? `Node ${node}` : `Node ${node}, core ${core}`;
  /** @param {Partition} partition */
  const leaderOf = ({ leader, replicas }) =>
    replicas.filter(({ broker }) => broker === leader).map((one) => badge(place(one), "info"))[0] ??
    badge("None", "bad");
  /** @param {Partition} partition */
  const followersOf = ({ leader, replicas }) =>
    row(
      replicas
        .filter(({ broker }) => broker !== leader)
        .map((one) => (one.in_sync ? badge(place(one)) : badge(`${place(one)}: behind`, "warn"))),
    );
  return card(
    {},
    loaded(partitions, ({ items }) =>
      table({
        label: "Partitions",
        rows: items,
        paging: partitions.paging,
        columns: [
          { title: "Partition", cell: ({ partition }) => `Partition ${partition}` },
          { title: "Leader", wide: true, cell: leaderOf },
          { title: "Followers", wide: true, cell: followersOf },
          { title: "Start offset", number: true, cell: ({ start_offset }) => mono(start_offset ?? count(null)) },
          { title: "End offset", number: true, cell: ({ end_offset }) => mono(end_offset ?? count(null)) },
          { title: "Local size", number: true, cell: ({ size_bytes }) => bytes(size_bytes) },
          {
            title: "",
            cell: (partition) => !isView && changeButton("Trim", () => trim(topic, partition), { small: true }),
          },
        ],
      }),
    ),
  );
}

/** @param {{ topic: string }} props */
function Consumers({ topic }) {
  const groups = usePages("GET /groups", { ...groupOrder(), topic, partial: true }, REFRESH_MS);
  const none = empty("No group reads this topic", "A group appears here when it commits an offset.");
  return card(
    {},
    loaded(groups, ({ items }) => groupTable(items, groups.paging, none)),
  );
}

/**
 * @param {string} topic
 * @param {Partition} partition
 */
function trim(topic, { partition, start_offset, end_offset }) {
  /** @type {(before: string, dry_run: boolean) => Promise<import("../api.js").Trimmed>} */
  const call = (before, dry_run) =>
    // The offset stays a string, because a number would round it.
    api("DELETE /topics/{topic}/partitions/{partition}/records", {
      topic,
      partition,
      before: /** @type {never} */ (before),
      dry_run,
    });
  openForm({
    title: `Trim partition ${partition} of ${topic}`,
    about: "This cannot be undone.",
    fields: () =>
      input("before", "Delete records before offset", {
        required: true,
        pattern: "[0-9]+",
        inputmode: "numeric",
        hint: `It has offsets from ${start_offset} up to ${end_offset}.`,
      }),
    preview: ({ before }) => call(before, true).then(previewOf),
    action: "Delete records",
    danger: true,
    submit: async ({ before }) =>
      `Partition ${partition} now starts at offset ${(await call(before, false)).start_offset}.`,
  });
}

/** @param {TopicDetails} details */
function resize({ name: topic, partitions, replication_factor }) {
  openForm({
    title: `Resize ${topic}`,
    about:
      "Partitions can only be added. With more partitions, new records of a key may go to another one than its old records.",
    fields: () =>
      fields(
        input("partitions", "Partitions", { type: "number", min: partitions, value: partitions, required: true }),
        input("replicas", "Replicas", { type: "number", min: 1, value: replication_factor, required: true }),
      ),
    action: "Resize",
    submit: async (values) => {
      await api(
        "PATCH /topics/{topic}",
        { topic },
        { partitions: Number(values.partitions), replication_factor: Number(values.replicas) },
      );
      return `The topic ${topic} is being resized.`;
    },
  });
}

/** @param {TopicDetails} details */
function remove({ name: topic }) {
  openForm({
    title: `Delete ${topic}?`,
    about: "This cannot be undone.",
    preview: () => api("DELETE /topics/{topic}", { topic, dry_run: true }).then(previewOf),
    typeToConfirm: topic,
    action: "Delete topic",
    danger: true,
    submit: async () => {
      await api("DELETE /topics/{topic}", { topic });
      navigate(href`topics`);
      return `The topic ${topic} is deleted.`;
    },
  });
}
