// The audit log of all nodes, the newest event first.
import { openDialog } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { searchBox } from "../kit/form.js";
import { UNKNOWN, cut, time, words } from "../kit/format.js";
import { highlight } from "../kit/json.js";
import { refresh, usePages } from "../kit/query.js";
import { href, param, setParams } from "../kit/router.js";
import { empty, loaded, sentence } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, button, card, code, link, mono, muted, notice, row, segments, toolbar } from "../kit/ui.js";
import { securityPage } from "../parts/security.js";

/** @typedef {Record<string, string | undefined>} AuditEvent The fields are in ops/manual/audit.md. */

/** The most lines of details in a row. Its dialog has all. */
const DETAILS_MAX = 4;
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
  const log = usePages("GET /audit-events", { event: kind || undefined, search: param("search") });
  const { back, next } = log.paging;
  return securityPage(
    null,
    card(
      {},
      toolbar(
        searchBox("Search events"),
        segments("Kind of event", KINDS, kind, (event) => setParams({ event })),
        html`<span class="end">${button("Refresh", refresh, { icon: "refresh" })}</span>`,
      ),
      loaded(log, ({ output, items, silent_nodes, next_cursor }) => {
        const events = /** @type {AuditEvent[]} */ (items);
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
          eventTable(events, Boolean(next_cursor)),
          (back || next_cursor) &&
            html`<div class="flush pager">
              ${button("Newer events", back, { small: true })} ${button("Older events", next, { small: true })}
            </div>`,
        ];
      }),
    ),
  );
}

/**
 * Who caused an event, as an ACL of the cluster would name that user.
 * @param {AuditEvent} event
 */
function actorOf({ event, principal, user, tenant }) {
  if (!principal?.startsWith("User:")) return principal;
  // Events of release 0.5 and earlier have no `user`.
  const whole = tenant && event !== "login" ? principal.replace("User:", `User:${tenant}/`) : principal;
  return user ? `User:${user}` : whole;
}

/**
 * What a change was about, where its resource does not say so.
 * @param {AuditEvent} event
 * @returns {string[]}
 */
function detailsOf(event) {
  /** @type {{ acls?: string[], settings?: Record<string, string | null>[] } & Record<string, unknown>} */
  const { acls, settings, ...others } = Object(event.details);
  if (acls) return acls;
  const hasValue = (/** @type {unknown} */ value) => value != null && !["[]", "{}"].includes(JSON.stringify(value));
  return [
    ...(Array.isArray(settings) ? settings : []).map(({ operation, name, value }) =>
      value == null ? `${operation} ${name}` : `${operation} ${name}=${value}`,
    ),
    ...Object.entries(others)
      .filter(([name, value]) => name !== "replaces_all" && hasValue(value))
      .map(([name, value]) => `${words(name)}: ${typeof value === "string" ? value : JSON.stringify(value)}`),
  ];
}

/** @param {AuditEvent} event */
function deed(event) {
  const { action, operation, mechanism, resource_type = "", resource = "", reason, api, tenant } = event;
  const details = detailsOf(event);
  const lines = details.slice(0, DETAILS_MAX).map((line) => cut(line, 200));
  if (details.length > DETAILS_MAX) lines.push(`and ${details.length - DETAILS_MAX} more`);
  return [
    words(action ?? operation ?? mechanism ?? "").replace(/ acls$/, " ACLs"),
    // ACLs name their own resources, and "Create user user ann" would repeat a word.
    !action?.endsWith("_acls") && [
      action?.endsWith(`_${resource_type}`) ? " " : ` ${resource_type.replace(/[_-]/, " ")} `,
      mono(cut(resource, 100)),
    ],
    tenant && event.event !== "login" && ` in tenant ${tenant}`,
    api !== "HTTP" && reason,
    lines.map((line) => html`<div>${muted(line)}</div>`),
  ];
}

/** @param {AuditEvent} event */
function why(event) {
  const { operation = "", resource_type = "", resource = "", address = "" } = event;
  if (resource_type === "route") return button("Why?", () => explainCall(event), { small: true, kind: "quiet" });
  const kinds = { operation: operation.replaceAll("-", "_"), resource_type: resource_type.replaceAll("-", "_") };
  const principal = actorOf(event) ?? "";
  const question = new URLSearchParams({ principal, ...kinds, resource_name: resource, host: address });
  return principal.startsWith("User:") && link("Why?", `${href`security/explain`}?${question}`);
}

/**
 * No ACL names a route, so the event itself says why a call was refused.
 * @param {AuditEvent} event
 */
function explainCall({ operation, resource, status, reason }) {
  const lacksLogin = Number(status) === 401;
  const cause = reason ? sentence(reason) : lacksLogin ? "It had no valid login." : "Its caller lacks a right.";
  const advice = lacksLogin
    ? "A failed login has an event of its own, with the reason."
    : "If an ACL has decided, a denial of the same user just before this one names the right.";
  openDialog(
    { title: "Why was this call refused?" },
    html`<div class="dialog-body">
      ${notice("bad", `${operation} ${cut(resource ?? "", 100)} got status ${status}`, `${cause} ${advice}`)}
    </div>`,
  );
}

/**
 * @param {AuditEvent[]} rows
 * @param {boolean} hasOlder
 */
function eventTable(rows, hasOlder) {
  /** @param {AuditEvent} event */
  const kindOf = ({ event = "", result }) =>
    result === "failure"
      ? badge(`Failed ${event}`, "warn")
      : badge(words(event), event === "denial" ? "bad" : event === "change" ? "info" : "plain");
  /** @param {AuditEvent} event */
  const show = (event) =>
    openDialog(
      { title: "Audit event" },
      html`<div class="dialog-body">${code(highlight(JSON.stringify(event, null, 2)))}</div>`,
    );
  return table({
    label: "Audit events",
    rows,
    // A row that is reused for another event could lead a click to the wrong user's "Why?".
    key: (event) => JSON.stringify(event),
    empty: hasOlder
      ? empty("No events fit so far", "The search goes on with the older events.", undefined, "search")
      : empty("No events fit", "Try a shorter search, or all kinds.", undefined, "search"),
    columns: [
      { title: "Time", cell: (event) => html`<span class="nowrap">${time(Date.parse(event.time ?? ""))}</span>` },
      { title: "Event", cell: kindOf },
      { title: "Who", cell: (event) => cut(actorOf(event) ?? UNKNOWN, 60) },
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
