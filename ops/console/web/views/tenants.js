// The list of tenants, each with its fullest quota.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { h } from "../kit/dom.js";
import { fields, input, nameInput } from "../kit/form.js";
import { UNKNOWN, byteRate, percent } from "../kit/format.js";
import { useApi, usePages } from "../kit/query.js";
import { href, navigate } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, link, muted, page } from "../kit/ui.js";
import { QUOTAS, adminsField, adminsOf, tenantStatus, toneOf } from "../parts/tenants.js";

const REFRESH_MS = 10_000;

export default function Tenants() {
  const tenants = usePages("GET /tenants", {}, REFRESH_MS);
  return page(
    {
      title: "Tenants",
      about: "Teams that share this cluster, each with its own names and quotas.",
      actions: changeButton("Create tenant", create, { kind: "primary", icon: "plus" }),
    },
    card(
      {},
      loaded(tenants, ({ items }) =>
        table({
          label: "Tenants",
          rows: items,
          key: ({ id }) => id,
          paging: tenants.paging,
          empty: empty(
            "No tenants yet",
            "Everything belongs to the default tenant. Create one to give a team its own topics and quotas.",
            undefined,
            "tenants",
          ),
          columns: [
            { title: "Tenant", cell: ({ id }) => link(id, href`tenants/${id}`) },
            { title: "Name", cell: ({ name }) => name },
            { title: "Status", cell: ({ status }) => tenantStatus(status) },
            {
              title: "Throughput quota",
              number: true,
              cell: ({ quotas }) =>
                Number(quotas.bytes_per_second) < 0 ? muted("Unlimited") : byteRate(quotas.bytes_per_second),
            },
            { title: "Fullest quota", wide: true, cell: ({ id }) => h(Fullest, { id }) },
          ],
        }),
      ),
    ),
  );
}

/** @param {{ id: string }} props */
function Fullest({ id }) {
  const { data, error } = useApi("GET /tenants/{id}/stats", { id }, REFRESH_MS);
  const stats = error ? undefined : data;
  const shares = QUOTAS.map(({ name, title }) => ({ title, share: stats?.quotas[name]?.share ?? -1 }));
  const { title, share } = shares.sort((a, b) => b.share - a.share)[0];
  return share < 0 ? UNKNOWN : badge(`${title}: ${percent(share)}`, toneOf(share));
}

function create() {
  openForm({
    title: "Create a tenant",
    about: "It starts without limits. You set its quotas next.",
    fields: () => [
      fields(
        nameInput("id", "Id", { hint: "Letters, digits, hyphens and underscores." }),
        input("name", "Name"),
      ),
      adminsField([]),
    ],
    action: "Create",
    submit: async ({ id, name, admins }) => {
      await api("POST /tenants", {}, { id, name: name || undefined, admins: adminsOf(admins) });
      navigate(href`tenants/${id}`);
      return `The tenant ${id} is created.`;
    },
  });
}
