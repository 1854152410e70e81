// The audit log of all nodes, the newest event first.
import { openDialog } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { searchBox } from "../kit/form.js";
import { UNKNOWN, cut, time, words } from "../kit/format.js";
import { highlight } from "../kit/json.js";
import { refresh, useApi } from "../kit/query.js";
import { href, param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, code, link, mono, notice, row, segments, toolbar } from "../kit/ui.js";
import { securityPage } from "../parts/security.js";

/** @typedef {Record<string, string | undefined>} AuditEvent The fields are in ops/manual/audit.md. */

const LIMIT = 50;
/** @type {["" | "login" | "denial" | "change" | "grant", string][]} */
const KINDS = [
  ["", "All"],
  ["login", "Logins"],
  ["denial", "Denials"],
  ["change", "Changes"],
  ["grant", "Grants"],
];

export default function Audit() {
  const [kind] = KINDS.find(([name]) => name === param("event")) ?? KINDS[0];
  const before = param("before");
  const log = useApi("GET /audit-events", { limit: LIMIT, event: kind || undefined, search: param("search"), before });
  const newest = () => (before ? setParams({ before: "" }) : refresh());
  return securityPage(
    null,
    card(
      {},
      toolbar(
        searchBox("Search events"),
        segments("Kind of event", KINDS, kind, (event) => setParams({ event, before: "" })),
        html`<span class="end">${button(before ? "Back to the newest" : "Refresh", newest, { icon: "refresh" })}</span>`,
      ),
      loaded(log, ({ output, items, silent_nodes }) => {
        const events = /** @type {AuditEvent[]} */ (items);
        const older = () => setParams({ before: events.at(-1)?.time ?? "" });
        if (output === "off")
          return empty(
            "The audit log is off",
            'Set audit.output to "file" or "topic" on each node, and restart it.',
            undefined,
            "security",
          );
        if (output === "stderr")
          return empty(
            "The audit log goes to standard error",
            'Read it with the nodes\' logs, or set audit.output to "file".',
            undefined,
            "security",
          );
        return [
          silent_nodes.length > 0 &&
            notice("warn", `No answer from node ${silent_nodes.join(", ")}`, "Its events are missing here."),
          eventTable(events),
          events.length >= LIMIT &&
            html`<div class="flush pager">${button("Older events", older, { small: true })}</div>`,
        ];
      }),
    ),
  );
}

/** @param {AuditEvent[]} rows */
function eventTable(rows) {
  /** @param {AuditEvent} event */
  const kindOf = ({ event = "", result }) =>
    result === "failure"
      ? badge(`Failed ${event}`, "warn")
      : badge(words(event), event === "denial" ? "bad" : event === "change" ? "info" : "plain");
  /** @param {AuditEvent} event */
  const deed = ({ action, operation, mechanism, resource_type = "", resource = "", reason }) => [
    words(action ?? operation ?? mechanism ?? ""),
    ` ${resource_type.replace("_", " ")} `,
    mono(cut(resource, 100)),
    reason,
  ];
  /** @param {AuditEvent} event */
  const why = ({ principal = "", operation = "", resource_type = "", resource = "", address = "" }) => {
    const kinds = { operation: operation.replaceAll("-", "_"), resource_type: resource_type.replaceAll("-", "_") };
    const question = new URLSearchParams({ principal, ...kinds, resource_name: resource, host: address });
    return link("Why?", `${href`security/explain`}?${question}`);
  };
  /** @param {AuditEvent} event */
  const show = (event) =>
    openDialog(
      { title: "Audit event" },
      html`<div class="dialog-body">${code(highlight(JSON.stringify(event, null, 2)))}</div>`,
    );
  return table({
    label: "Audit events",
    rows,
    empty: empty("No events fit", "Try a shorter search, or all kinds.", undefined, "search"),
    columns: [
      { title: "Time", cell: (event) => html`<span class="nowrap">${time(Date.parse(event.time ?? ""))}</span>` },
      { title: "Event", cell: kindOf },
      { title: "Who", cell: ({ principal }) => cut(principal ?? UNKNOWN, 60) },
      { title: "From", cell: ({ address }) => html`<span class="mono nowrap">${address ?? UNKNOWN}</span>` },
      { title: "What", wide: true, cell: deed },
      {
        title: "",
        cell: (event) =>
          row(
            event.event === "denial" && why(event),
            button("Details", () => show(event), { small: true, kind: "quiet" }),
          ),
      },
    ],
  });
}
