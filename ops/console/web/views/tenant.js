// One tenant: how much of each quota it uses.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { checkbox, fields, input, select } from "../kit/form.js";
import { byteRate, count, duration, percent } from "../kit/format.js";
import { useApi } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { loaded, outdated } from "../kit/states.js";
import { table } from "../kit/table.js";
import { button, card, changeButton, facts, meter, muted, page, stats } from "../kit/ui.js";
import { previewOf } from "../parts/preview.js";
import { QUOTAS, adminsField, adminsOf, tenantStatus, toneOf } from "../parts/tenants.js";

/** @typedef {import("../parts/tenants.js").Tenant} Tenant */

const REFRESH_MS = 2000;

/** @param {{ id: string }} props */
export default function Tenant({ id }) {
  const tenant = useApi("GET /tenants/{id}", { id }, REFRESH_MS);
  const use = useApi("GET /tenants/{id}/stats", { id }, REFRESH_MS);
  const own = tenant.data;
  const parent = /** @type {[string, string]} */ (["Tenants", href`tenants`]);
  if (!own)
    return page(
      { title: id, parent },
      card(
        {},
        loaded(tenant, () => null),
      ),
    );

  /** @param {import("../parts/tenants.js").Quota} quota */
  const share = ({ name, title }) => {
    const part = use.data?.quotas[name]?.share;
    return (
      part != null &&
      html`<div class="share">${meter(part, `Use of ${title}`, toneOf(part))}<span>${percent(part)}</span></div>`
    );
  };
  return page(
    {
      title: own.name || id,
      parent,
      status: tenantStatus(own.status),
      about: `Its users log in as ${id}/NAME.`,
      actions: [
        button("See ACLs", () => navigate(href`security/acls?tenant=${id}`)),
        changeButton("Edit", () => edit(own), { icon: "edit" }),
        changeButton(own.status === "active" ? "Suspend" : "Activate", () => flip(own), {
          icon: own.status === "active" ? "pause" : "play",
        }),
        changeButton("Delete", () => remove(id), { icon: "trash" }),
      ],
    },
    outdated(tenant, use),
    stats([
      { label: "Rate in", value: byteRate(use.data?.bytes_in_per_second) },
      { label: "Rate out", value: byteRate(use.data?.bytes_out_per_second) },
      { label: "Throttled for", value: duration(use.data?.throttled_ms) },
      { label: "Refusals", value: count(use.data?.refusals) },
    ]),
    card(
      {
        title: "Quotas",
        about: "They hold for the whole cluster. A rate slows clients down, and a count refuses what exceeds it.",
      },
      loaded(use, ({ quotas }) =>
        table({
          label: "Quotas",
          rows: QUOTAS,
          columns: [
            { title: "Quota", cell: ({ title }) => title },
            { title: "Used", number: true, cell: ({ name, format }) => format(quotas[name]?.used) },
            {
              title: "Limit",
              number: true,
              cell: ({ name, format }) =>
                Number(own.quotas[name]) < 0 ? muted("Unlimited") : format(own.quotas[name]),
            },
            { title: "Share", cell: share },
            { title: "", cell: (quota) => changeButton("Set limit", () => limit(own, quota), { small: true }) },
          ],
        }),
      ),
    ),
    card(
      { title: "About" },
      facts([["Id", id], ["Admins", own.admins.join(", ") || "None"], ...Object.entries(own.metadata)]),
    ),
  );
}

/**
 * @param {Tenant} tenant
 * @param {import("../parts/tenants.js").Quota} quota
 */
function limit({ id, quotas }, { name, title, units }) {
  const current = Number(quotas[name]);
  const size = (current > 0 ? units?.findLast(([, one]) => current % one === 0) : units?.[2])?.[1] ?? 1;
  openForm({
    title: `${title} of ${id}`,
    about: "Leave the limit empty for none.",
    fields: () =>
      fields(
        input("limit", "Limit", {
          type: "number",
          min: 0,
          step: units ? "any" : 1,
          placeholder: "Unlimited",
          value: current < 0 ? "" : current / size,
        }),
        units &&
          select(
            "unit",
            "Unit",
            units.map(([unit, one]) => [`${one}`, unit]),
            { value: `${size}` },
          ),
      ),
    action: "Save",
    submit: async ({ limit, unit = "1" }) => {
      await api(
        "PUT /tenants/{id}",
        { id },
        { quotas: { [name]: limit === "" ? -1 : Math.round(Number(limit) * Number(unit)) } },
      );
      return "The limit is saved.";
    },
  });
}

/** @param {Tenant} tenant */
function edit({ id, name, admins }) {
  openForm({
    title: `Edit ${id}`,
    fields: () => [input("name", "Name", { value: name }), adminsField(admins)],
    action: "Save",
    submit: (values) =>
      api("PUT /tenants/{id}", { id }, { name: values.name, admins: adminsOf(values.admins) }).then(
        () => "The tenant is saved.",
      ),
  });
}

/** @param {Tenant} tenant */
function flip({ id, status }) {
  const suspends = status === "active";
  const action = suspends ? "Suspend" : "Activate";
  openForm({
    title: `${action} ${id}?`,
    about: suspends
      ? "Its connections close, and its clients wait until you activate it. Nothing is deleted, but retention goes on."
      : "Its clients can work again.",
    action,
    danger: suspends,
    submit: async () => {
      const changed = await api("PUT /tenants/{id}", { id }, { status: suspends ? "suspended" : "active" });
      return `The tenant ${id} is ${changed.status}.`;
    },
  });
}

/** @param {string} id */
function remove(id) {
  openForm({
    title: `Delete ${id}?`,
    about: "This cannot be undone.",
    fields: () => checkbox("force", "Also delete its topics, and close its connections"),
    preview: ({ force }) => api("DELETE /tenants/{id}", { id, force: Boolean(force), dry_run: true }).then(previewOf),
    typeToConfirm: id,
    action: "Delete tenant",
    danger: true,
    submit: async ({ force }) => {
      await api("DELETE /tenants/{id}", { id, force: Boolean(force) });
      navigate(href`tenants`);
      return `The tenant ${id} is deleted.`;
    },
  });
}
