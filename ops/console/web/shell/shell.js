// The frame around every view: the menu, the top bar, and the view that the URL names.
import { messageOf, reachable } from "../kit/api.js";
import { Overlays, closeDialog, openDialog } from "../kit/dialog.js";
import { BASE, h, html, preference, useEffect, useErrorBoundary, useRef, useState } from "../kit/dom.js";
import { zone } from "../kit/format.js";
import { icon } from "../kit/icons.js";
import { address, href, match, navigate } from "../kit/router.js";
import { logOut } from "../kit/session.js";
import { empty, failed, loading } from "../kit/states.js";
import { badge, button, card, link, notice, page } from "../kit/ui.js";
import { VIEWS, ownMenu } from "../pages.js";
import { HealthBadge } from "../parts/health.js";
import { Finder } from "./finder.js";

/** @typedef {import("../kit/session.js").Identity} Identity */

/** `light`, `dark`, or empty to follow the system. */
const theme = preference("theme", "");
const applyTheme = () => (document.documentElement.dataset.theme = theme.value);
theme.listen(applyTheme);
applyTheme();

const openFinder = () => openDialog({ title: "Go to" }, h(Finder, {}));

/** @param {{ identity: Identity }} props */
export function Shell({ identity }) {
  const asked = address.use().pathname;
  // The overview is of the whole cluster, so a user who may not see that begins at the topics.
  const pathname = !identity.sees_cluster && match("", asked) ? href`topics` : asked;
  const [menuOpen, setMenuOpen] = useState(false);
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const shown = useRef(pathname);
  zone.use();
  useEffect(() => {
    if (shown.current === pathname) return;
    shown.current = pathname;
    setMenuOpen(false);
    closeDialog();
    // As after loading a page: the next Tab goes into the view.
    if (!main.current?.contains(document.activeElement)) main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pathname]);
  useEffect(() => {
    /** @param {KeyboardEvent} event */
    const pressed = (event) => {
      if (event.key === "Escape") setMenuOpen(false);
      if (event.key !== "k" || !(event.ctrlKey || event.metaKey) || document.querySelector("dialog")) return;
      event.preventDefault();
      openFinder();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);

  const lost = `The node at ${location.host} does not answer`;
  const advice = "What you see may be out of date. The console keeps trying. Every other node serves the console too.";
  return html`<div class="shell ${menuOpen ? "menu-open" : ""}">
    <button type="button" class="skip button primary" onClick=${() => main.current?.focus()}>Skip to the content</button>
    <header class="top">
      <button type="button" class="button quiet square menu-button" aria-label="Menu" aria-expanded=${menuOpen}
        onClick=${() => setMenuOpen(!menuOpen)}>
        ${icon(menuOpen ? "close" : "menu")}
      </button>
      <button type="button" class="finder-button" onClick=${openFinder}>
        ${icon("search")}<span>Go to a topic, group or page</span><kbd>Ctrl K</kbd>
      </button>
      ${!identity.may_change && badge([icon("lock"), "Read-only"], "warn")} ${identity.sees_cluster && h(HealthBadge, {})}
    </header>
    ${h(Menu, { identity, pathname })}
    <main ref=${main} tabindex="-1">
      ${!reachable.use() && notice("bad", lost, advice)}
      ${h(View, { pathname })}
    </main>
    ${h(Overlays, {})}
  </div>`;
}

/** @param {{ identity: Identity, pathname: string }} props */
function Menu({ identity, pathname }) {
  const here = pathname.slice(BASE.length).split("/")[2] ?? "";
  const chosen = theme.use();
  const isDark = chosen ? chosen === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  const [other, isUtc] = [isDark ? "light" : "dark", zone.value === "utc"];
  const role = identity.admin && !identity.anonymous ? "Admin, on" : "On";
  const sections = [...new Set(ownMenu().map(({ section }) => section))].map((section) => [
    html`<span class="menu-section">${section}</span>`,
    ownMenu()
      .filter((entry) => entry.section === section)
      .map(
        (entry) =>
          html`<a href=${href`${entry.path}`} aria-current=${entry.path === here ? "page" : undefined}>
          ${icon(entry.icon)}${entry.name}
        </a>`,
      ),
  ]);
  const leave = () => logOut().catch((error) => openDialog({ title: "You are still logged in" }, failed(error)));
  const quiet = /** @type {const} */ ({ kind: "quiet", small: true });
  return html`<aside class="menu" aria-label="Console">
    <a class="brand" href=${href``}><img src="${BASE}/console/icon.svg" alt="" width="28" height="28" />StreamBus</a>
    <nav aria-label="Pages">${sections}</nav>
    <div class="row">
      ${button(`Switch to ${other}`, () => theme.set(other), { ...quiet, icon: isDark ? "sun" : "moon" })}
      ${button(isUtc ? "Show local time" : "Show UTC", () => zone.set(isUtc ? "local" : "utc"), { ...quiet, icon: "clock" })}
    </div>
    <div class="account">
      <span class="avatar" aria-hidden="true">${[...identity.user.replace(/^User:/, "")][0]}</span>
      <div>
        <strong>${identity.anonymous ? "Not logged in" : identity.user.replace(/^User:/, "")}</strong>
        <small>${identity.tenant ? `Tenant ${identity.tenant}` : `${role} node ${identity.node}`}</small>
      </div>
      ${identity.has_session && button("Log out", leave, { ...quiet, icon: "logout", iconOnly: true })}
      ${identity.anonymous && identity.has_logins && button("Log in", () => navigate(href`login`), quiet)}
    </div>
  </aside>`;
}

/** @type {Map<string, import("../pages.js").ViewModule>} */
const modules = new Map();

/** @param {{ pathname: string }} props */
function View({ pathname }) {
  const found = VIEWS.find(([pattern]) => match(pattern, pathname));
  if (!found) {
    return page(
      { title: "No such page" },
      card(
        {},
        empty(
          "Nothing is at this address",
          "Check the link, or use the menu.",
          link("Go to the overview", href``),
          "search",
        ),
      ),
    );
  }
  const names = match(found[0], pathname) ?? {};
  // Another topic or group starts with fresh state. Another tab of the same one keeps it.
  return h(Lazy, { view: found, names, key: JSON.stringify([found[0], { ...names, tab: "" }]) });
}

/** @param {{ view: (typeof VIEWS)[number], names: Record<string, string> }} props */
function Lazy({ view: [pattern, load], names }) {
  const [outcome, setOutcome] = useState(/** @type {{ error?: unknown }} */ ({}));
  const [crash] = useErrorBoundary((error) => console.error(error));
  useEffect(() => {
    load().then(
      (module) => modules.set(pattern, module) && setOutcome({}),
      (error) => setOutcome({ error }),
    );
  }, []);
  const error = crash ?? outcome.error;
  if (error)
    return card(
      {},
      empty(
        "This page did not load",
        messageOf(error),
        button("Reload", () => location.reload()),
        "bad",
      ),
    );
  const module = modules.get(pattern);
  return module ? h(module.default, names) : loading();
}
