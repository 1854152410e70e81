// Who is logged in. The session itself is a cookie that scripts cannot read.
import { ApiError, api, send } from "./api.js";
import { BASE, Store } from "./dom.js";

/** @typedef {import("../api.js").Identity & import("../api.js").Routes["GET /session"]["answer"]} Identity */

/** Undefined until the server has answered, and null if it wants a login. */
export const session = new Store(/** @type {Identity | null | undefined} */ (undefined));

/** The user's name with the tenant in front, because two tenants may have users of the same name. */
export const currentLogin = () => [session.value?.tenant, session.value?.user].filter(Boolean).join("/");

/** The last user who was logged in on this page. Without a session, that user's has ended. */
export let lastUser = /** @type {string | undefined} */ (undefined);
session.listen(() => (lastUser = session.value?.has_session ? session.value.user : lastUser));

export async function identify() {
  try {
    const state = await api("GET /session");
    session.set(state.needs_login ? null : { ...(await api("GET /whoami")), ...state });
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 401)) throw error;
    session.set(null);
  }
}

/** @param {{ user: string, password: string } | { token: string }} proof */
export async function logIn(proof) {
  const base64 = (/** @type {string} */ text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));
  if ("token" in proof && !/^[!-~]+$/.test(proof.token)) throw new Error("A token has no spaces, and only ASCII.");
  const login = "token" in proof ? `Bearer ${proof.token}` : `Basic ${base64(`${proof.user}:${proof.password}`)}`;
  await send("POST", "/api/v1/session", { headers: { Authorization: login } });
  await identify();
  if (!session.value?.has_session)
    throw new Error("The browser did not keep the session's cookie. Allow cookies for this address.");
}

export async function logOut() {
  await send("DELETE", "/api/v1/session");
  // A new page holds nothing that the last user has loaded.
  location.assign(`${BASE}/`);
}
