// The entry point: finds out who is logged in, and shows the login or the console.
import { refusals } from "./kit/api.js";
import { BASE, h, html, render } from "./kit/dom.js";
import { useQuery } from "./kit/query.js";
import { address } from "./kit/router.js";
import { identify, session } from "./kit/session.js";
import { failed } from "./kit/states.js";
import { Login } from "./shell/login.js";
import { Shell } from "./shell/shell.js";

function Console() {
  const identity = session.use();
  // Any call that is refused for lack of a login may mean that the session has ended.
  const asked = useQuery(identify, [refusals.use()]);
  const wantsLogin = address.use().pathname === `${BASE}/ui/login`;
  if (identity === undefined) return asked.error ? html`<main>${failed(asked.error)}</main>` : null;
  return identity === null || wantsLogin ? h(Login, {}) : h(Shell, { identity, key: identity.user });
}

// A browser resolves a relative icon again for each view.
document.querySelector("link[rel=icon]")?.setAttribute("href", `${BASE}/console/icon.svg`);
render(h(Console, {}), /** @type {Element} */ (document.getElementById("console")));
