// The login, by password or token. It keeps the URL, so a link leads to its view afterwards.
import { ApiError } from "../kit/api.js";
import { BASE, html, useEffect, useState } from "../kit/dom.js";
import { input, submitted } from "../kit/form.js";
import { address, href, navigate } from "../kit/router.js";
import { lastUser, logIn } from "../kit/session.js";
import { sentence } from "../kit/states.js";
import { button, notice } from "../kit/ui.js";

export function Login() {
  const [byToken, setByToken] = useState(false);
  const [problem, setProblem] = useState("");
  useEffect(() => {
    document.title = "Log in · StreamBus";
    document.querySelector("input")?.focus();
  }, [byToken]);

  /** @param {import("../kit/form.js").Values} values */
  const submit = async ({ user, password, token }) => {
    setProblem("");
    try {
      await logIn(byToken ? { token: token.trim() } : { user, password });
      if (address.value.pathname === href`login`) navigate(href``, { replace: true });
    } catch (error) {
      const wrong = byToken ? "The token is not valid." : "The user or the password is wrong.";
      setProblem(error instanceof ApiError && error.status === 401 ? wrong : sentence(error));
    }
  };
  const controls = byToken
    ? input("token", "Token", { type: "password", required: true })
    : [
        input("user", "User", { autocomplete: "username", required: true }),
        input("password", "Password", { type: "password", autocomplete: "current-password", required: true }),
      ];
  return html`<main class="login">
    <form class="card" onSubmit=${submitted(submit)}>
      <img src="${BASE}/console/icon.svg" alt="" width="44" height="44" />
      <div><h1>Log in to StreamBus</h1><p class="muted">${location.host}</p></div>
      ${lastUser && !problem && notice("info", "Your session has ended", "Log in again to continue where you were.")}
      ${controls} ${problem && notice("bad", problem)}
      ${!isSecureContext && notice("warn", "This connection is not encrypted", "Others on the network can read your password.")}
      ${button("Log in", "submit", { kind: "primary" })}
      ${button(byToken ? "Use a password" : "Use a token", () => setByToken(!byToken), { kind: "quiet" })}
    </form>
  </main>`;
}
