// The entry point: finds out who is logged in, and shows the login or the console.
import { ApiError, refusals } from "./kit/api.js";
import { BASE, h, html, render } from "./kit/dom.js";
import { useQuery } from "./kit/query.js";
import { address } from "./kit/router.js";
import { identify, logOut, session } from "./kit/session.js";
import { failed } from "./kit/states.js";
import { button } from "./kit/ui.js";
import { Login } from "./shell/login.js";
import { Shell } from "./shell/shell.js";

function Console() {
  const identity = session.use();
  // Any call that is refused for lack of a login may mean that the session has ended.
  const asked = useQuery(identify, [refusals.use()]);
  const wantsLogin = address.use().pathname === `${BASE}/ui/login`;
  if (identity === undefined) return asked.error ? refusal(asked.error) : null;
  return identity === null || wantsLogin ? h(Login, {}) : h(Shell, { identity, key: identity.user });
}

/**
 * Why there is no console. The user of a suspended tenant still has a session, and needs a way to end it.
 * @param {unknown} error
 */
function refusal(error) {
  const isDenied = error instanceof ApiError && error.status === 403;
  return html`<main class="login"><div class="card">${failed(error)}${isDenied && button("Log out", logOut)}</div></main>`;
}

// A browser resolves a relative icon again for each view.
document.querySelector("link[rel=icon]")?.setAttribute("href", `${BASE}/console/icon.svg`);
render(h(Console, {}), /** @type {Element} */ (document.getElementById("console")));
