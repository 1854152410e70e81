// The rules that say who may do what.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { html } from "../kit/dom.js";
import { checkbox, fields, input, nameInput, isSought, searchBox, select } from "../kit/form.js";
import { plural, words } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { button, card, changeButton, notice, toolbar } from "../kit/ui.js";
import { ACL_COLUMNS, OPERATIONS, named, principalOf, securityPage } from "../parts/security.js";

/** @typedef {import("../api.js").AclRule} AclRule */

export default function Acls() {
  const [user, tenant] = [param("user"), param("tenant")];
  const acls = useQuery(() => all("GET /acls", { user, tenant }), [user, tenant], 10_000);
  const showAll = button("Show all", () => setParams({ user: "", tenant: "" }), { small: true });
  return securityPage(
    changeButton("Create ACLs", create, { kind: "primary", icon: "plus" }),
    user && notice("info", `The ACLs that apply to ${user}`, "They include those for all users.", showAll),
    tenant && notice("info", `The ACLs of the tenant ${tenant}`, `Name its users as ${tenant}/NAME.`, showAll),
    card(
      {},
      toolbar(searchBox("Search by principal or resource")),
      loaded(acls, (items) =>
        table({
          label: "ACLs",
          rows: items
            .filter((acl) => isSought(acl.principal) || isSought(acl.resource_name ?? ""))
            .sort((a, b) => a.principal.localeCompare(b.principal)),
          key: (acl) => JSON.stringify(acl),
          empty: empty("No ACLs to show", "With security.authorize on, only super users may do what no ACL allows."),
          columns: [
            ...ACL_COLUMNS,
            {
              title: "",
              cell: (acl) =>
                changeButton("Delete ACL", () => remove(acl), {
                  small: true,
                  kind: "quiet",
                  icon: "trash",
                  iconOnly: true,
                }),
            },
          ],
        }),
      ),
    ),
  );
}

function create() {
  const operationsOf = (/** @type {string} */ type) => [...OPERATIONS[type], "all"];
  openForm({
    title: "Create ACLs",
    about: "A producer needs Write on its topic. A consumer needs Read on its topic and on its group.",
    fields: ({ resource_type = "topic" }) => [
      fields(
        nameInput("user", "User", { placeholder: "NAME, TENANT/NAME, or * for all" }),
        select("permission", "Permission", named(["allow", "deny"])),
      ),
      fields(
        select("resource_type", "Resource", named(Object.keys(OPERATIONS))),
        resource_type !== "cluster" && [
          select("pattern_type", "Match", [
            ["literal", "Name is"],
            ["prefixed", "Name begins with"],
          ]),
          nameInput("resource_name", "Name", { placeholder: "A name, or *" }),
        ],
      ),
      html`<fieldset class="choices">
        <legend>Operations</legend>
        ${operationsOf(resource_type).map((name) => checkbox(name, words(name)))}
      </fieldset>`,
      input("host", "From host", { placeholder: "Any", hint: "An IP address, or a range such as 10.1.0.0/16." }),
    ],
    action: "Create",
    submit: async (values) => {
      const { user, permission, resource_type, pattern_type, resource_name, host } = values;
      const rule = {
        principal: principalOf(user),
        permission,
        resource_type,
        pattern_type,
        resource_name,
        host: host || "*",
      };
      const acls = operationsOf(resource_type)
        .filter((name) => values[name])
        .map((operation) => /** @type {AclRule} */ ({ ...rule, operation }));
      if (acls.length === 0) throw new Error("Choose at least one operation.");
      await api("POST /acls", {}, { acls });
      // The list of all ACLs has none of a tenant, and that of one user none of another.
      if (user.includes("/") || param("user") || param("tenant")) setParams({ user: rule.principal, tenant: "" });
      return `Created ${plural(acls.length, "ACL")}.`;
    },
  });
}

/** @param {AclRule} acl */
function remove(acl) {
  const filter = /** @type {import("../api.js").Routes["DELETE /acls"]["params"]} */ ({
    ...acl,
    tenant: param("tenant"),
    never_matches: undefined,
  });
  openForm({
    title: "Delete this ACL?",
    size: "wide",
    // The route deletes by a filter, so the preview shows what the server would delete.
    preview: async () =>
      table({
        label: "To delete",
        rows: (await api("DELETE /acls", { ...filter, dry_run: true })).acls,
        columns: ACL_COLUMNS,
      }),
    action: "Delete ACL",
    danger: true,
    submit: () => api("DELETE /acls", filter).then(() => "The ACL is deleted."),
  });
}
