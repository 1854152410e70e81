// Users that log in with a password.
import { all, api } from "../kit/api.js";
import { openForm } from "../kit/dialog.js";
import { input, nameInput, isSought, searchBox } from "../kit/form.js";
import { useQuery } from "../kit/query.js";
import { href } from "../kit/router.js";
import { empty, loaded } from "../kit/states.js";
import { table } from "../kit/table.js";
import { badge, card, changeButton, link, row, toolbar } from "../kit/ui.js";
import { previewOf } from "../parts/preview.js";
import { securityPage } from "../parts/security.js";

export default function Users() {
  const users = useQuery(() => all("GET /users"), [], 10_000);
  return securityPage(
    changeButton("Create user", create, { kind: "primary", icon: "plus" }),
    card(
      {},
      toolbar(searchBox("Search users")),
      loaded(users, (items) =>
        table({
          label: "Users",
          rows: items.filter(({ name }) => isSought(name)),
          key: ({ name }) => name,
          empty: empty("No users to show", "Create one, then give it ACLs."),
          columns: [
            { title: "User", cell: ({ name }) => name, value: ({ name }) => name },
            {
              title: "Mechanisms",
              wide: true,
              cell: ({ credentials }) => row(credentials.map(({ mechanism }) => badge(mechanism))),
            },
            { title: "Rights", cell: ({ name }) => link("See ACLs", href`security/acls?user=${`User:${name}`}`) },
            {
              title: "",
              cell: (user) =>
                row(
                  changeButton("Set password", () => setPassword(user), { small: true }),
                  changeButton("Delete user", () => remove(user.name), {
                    small: true,
                    kind: "quiet",
                    icon: "trash",
                    iconOnly: true,
                  }),
                ),
            },
          ],
        }),
      ),
    ),
  );
}

const passwordField = () =>
  input("password", "Password", { type: "password", autocomplete: "new-password", required: true });

function create() {
  openForm({
    title: "Create a user",
    fields: () => [nameInput("user", "Name"), passwordField()],
    action: "Create",
    submit: async ({ user, password }) => {
      // The route would replace the password of an existing user.
      if ((await all("GET /users")).some(({ name }) => name === user))
        throw new Error(`The user ${user} exists. Choose another name, or set its password.`);
      await api("PUT /users/{user}", { user }, { password });
      return `The user ${user} is created. Give it ACLs next.`;
    },
  });
}

/** @param {import("../api.js").User} user */
function setPassword({ name: user, credentials }) {
  openForm({
    title: `Set the password of ${user}`,
    about: "New logins need the new password. Open Kafka connections stay.",
    fields: passwordField,
    action: "Save",
    submit: async ({ password }) => {
      await api("PUT /users/{user}", { user }, { password, mechanisms: credentials.map(({ mechanism }) => mechanism) });
      return "The password is saved.";
    },
  });
}

/** @param {string} user */
function remove(user) {
  openForm({
    title: `Delete ${user}?`,
    preview: () => api("DELETE /users/{user}", { user, dry_run: true }).then(previewOf),
    typeToConfirm: user,
    action: "Delete user",
    danger: true,
    submit: () => api("DELETE /users/{user}", { user }).then(() => `The user ${user} is deleted.`),
  });
}
