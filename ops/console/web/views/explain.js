// Asks the cluster whether a user may do something, and which rule decides.
import { api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { html, useState } from "../kit/dom.js";
import { fields, input, select, submitted } from "../kit/form.js";
import { words } from "../kit/format.js";
import { refresh, useQuery } from "../kit/query.js";
import { param, setParams } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { button, card, changeButton, notice } from "../kit/ui.js";
import { ACL_COLUMNS, OPERATIONS, named, principalOf, securityPage } from "../parts/security.js";

/** @typedef {import("../api.js").Routes["GET /acls/explain"]["params"]} Question */

export default function Explain() {
  const names = ["principal", "operation", "resource_type", "resource_name", "host"];
  const question = /** @type {Question} */ (Object.fromEntries(names.map((name) => [name, param(name)])));
  const [type, setType] = useState(
    Object.hasOwn(OPERATIONS, question.resource_type) ? question.resource_type : "topic",
  );
  const answer = useQuery(
    async () => (question.principal ? { question, ...(await api("GET /acls/explain", question)) } : null),
    [question],
  );
  /** @param {import("../kit/form.js").Values} values */
  const ask = (values) => {
    setParams({ resource_name: "", ...values });
    refresh();
  };
  const chooseType = (/** @type {{ currentTarget: { value: typeof type } }} */ event) =>
    setType(event.currentTarget.value);
  return securityPage(
    null,
    card(
      { title: "Why is this denied?", about: "The cluster answers as it would for a client." },
      html`<form onSubmit=${submitted(ask)}>
        ${fields(
          input("principal", "User", { value: question.principal, required: true, placeholder: "NAME or TENANT/NAME" }),
          select("operation", "Operation", named(OPERATIONS[type]), { value: question.operation }),
          select("resource_type", "Resource", named(Object.keys(OPERATIONS)), { value: type, onChange: chooseType }),
          type !== "cluster" && input("resource_name", "Name", { value: question.resource_name, required: true }),
          input("host", "From host", { value: question.host, placeholder: "127.0.0.1" }),
          button("Explain", "submit", { kind: "primary" }),
        )}
      </form>`,
    ),
    card(
      {},
      loaded(answer, (found) =>
        found
          ? verdict(found)
          : empty(
              "Ask about a user and a resource",
              "You can also start from a denial in the audit log.",
              undefined,
              "security",
            ),
      ),
    ),
  );
}

/** @param {import("../api.js").Explanation & { question: Question }} answer */
function verdict({ question, allowed, reason, acl, knows_super_users }) {
  const { principal, operation, resource_type, resource_name } = question;
  const target = resource_type === "cluster" ? "the cluster" : `${words(resource_type).toLowerCase()} ${resource_name}`;
  const deed = `${words(operation)} on ${target}`;
  const allow = () =>
    openForm({
      title: "Create this ACL?",
      about: `It allows ${principal} ${deed}, from any host.`,
      action: "Create ACL",
      submit: async () => {
        await api(
          "POST /acls",
          {},
          {
            acls: [
              {
                principal: principalOf(principal),
                operation,
                resource_type,
                resource_name: resource_name || undefined,
              },
            ],
          },
        );
        return "The ACL is created.";
      },
    });
  const why = {
    super_user: "The user is a super user, so no ACL applies.",
    tenant_admin: "The user is an admin of the tenant, and needs no ACL in it.",
    not_for_tenants: "This belongs to the cluster, so no ACL allows it to the user of a tenant.",
    acl: allowed
      ? "This ACL allows it."
      : "This ACL denies it, and a denial wins over every ACL that allows. Delete it to allow this.",
    open: "No ACL covers this resource, so it is open to everybody.",
    no_acl: allowed ? "No ACL names this resource." : "No ACL allows it.",
    protected: "A service keeps this topic, so no ACL for * or a prefix allows it.",
  }[reason];
  const doubt = knows_super_users ? "" : " You may not see who is a super user, so this covers only ACLs.";
  const action = !allowed && !acl && reason !== "not_for_tenants" && changeButton("Allow it", allow, { small: true });
  return [
    notice(
      allowed ? "good" : "bad",
      `${deed} is ${allowed ? "allowed" : "denied"} for ${principal}`,
      `${why ?? reason}${doubt}`,
      action,
    ),
    acl && table({ label: "The ACL that decides", rows: [acl], columns: ACL_COLUMNS }),
  ];
}
