// The parts that pages are made of. They are plain functions, so that tsc checks their arguments.
import { h, html, useEffect } from "./dom.js";
import { icon } from "./icons.js";
import { address } from "./router.js";
import { session } from "./session.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./icons.js").IconName} IconName */
/** @typedef {"good" | "warn" | "bad" | "info" | "plain"} Tone */

/**
 * @typedef {object} PageHead
 * @property {string} title
 * @property {Child} [about] a line under the title
 * @property {[string, string]} [parent] the name and URL of the list that this page belongs to
 * @property {Child} [status] badges beside the title
 * @property {Child} [actions]
 */

/**
 * @param {PageHead} head
 * @param {Child[]} body
 */
export const page = (head, ...body) => h(Page, { ...head, body });

/** @param {PageHead & { body: Child }} props */
function Page({ title, about, parent, status, actions, body }) {
  useEffect(() => void (document.title = `${title} · StreamBus`), [title]);
  return html`
    <div class="page-head">
      <div class="page-title">
        ${parent && html`<a class="parent" href=${parent[1]}>${icon("left")}${parent[0]}</a>`}
        <div class="row"><h1>${title}</h1>${status}</div>
        ${about && html`<p class="muted">${about}</p>`}
      </div>
      ${actions && html`<div class="row">${actions}</div>`}
    </div>
    <div class="stack">${body}</div>
  `;
}

/**
 * A box with a heading. Tables reach its edges, and everything else gets a margin.
 * @param {{ title?: string, about?: Child, actions?: Child }} head
 * @param {Child[]} body
 */
export const card = ({ title, about, actions }, ...body) => html`
  <section class="card">
    ${
      title &&
      html`<div class="card-head">
      <div><h2>${title}</h2>${about && html`<p class="muted">${about}</p>`}</div>
      ${actions && html`<div class="row">${actions}</div>`}
    </div>`
    }
    ${body}
  </section>
`;

/**
 * Cards side by side, as far as they fit.
 * @param {Child[]} cards
 */
export const columns = (...cards) => html`<div class="columns">${cards}</div>`;

/**
 * Searches and filters above a table.
 * @param {Child[]} controls
 */
export const toolbar = (...controls) => html`<div class="toolbar">${controls}</div>`;

/**
 * Links to the parts of a page.
 * @param {[string, string][]} links names and URLs
 */
export function tabs(links) {
  const here = address.value.pathname;
  const current = links.find(([, url]) => url === here) ?? links[0];
  return html`<nav class="tabs" aria-label="Parts of this page">
    ${links.map((link) => html`<a href=${link[1]} aria-current=${link === current ? "page" : undefined}>${link[0]}</a>`)}
  </nav>`;
}

/**
 * Headline figures.
 * @param {{ label: string, value: Child, note?: Child, tone?: Tone }[]} figures
 */
export const stats = (figures) => html`
  <dl class="stats">
    ${figures.map(
      ({ label, value, note, tone }) => html`<div class="stat">
        <dt>${label}</dt>
        <dd><strong class=${tone}>${value}</strong>${note && html`<span class="muted">${note}</span>`}</dd>
      </div>`,
    )}
  </dl>
`;

/**
 * Names with their values.
 * @param {[string, Child][]} pairs
 */
export const facts = (pairs) =>
  html`<dl class="facts">${pairs.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;

/**
 * @param {Child} text
 * @param {Tone} [tone]
 */
export const badge = (text, tone = "plain") => html`<span class="badge ${tone}">${text}</span>`;

/**
 * @param {Child} text
 * @param {string} url
 */
export const link = (text, url) => html`<a href=${url}>${text}</a>`;

/** @param {Child} text */
export const mono = (text) => html`<span class="mono">${text}</span>`;

/** @param {Child} text */
export const muted = (text) => html`<span class="muted">${text}</span>`;

/**
 * Stands for the lack of a value. No text of a user looks like it.
 * @param {string} word
 */
export const absent = (word) => html`<span class="badge plain absent">${word}</span>`;

/** @param {Child[]} parts */
export const row = (...parts) => html`<div class="row">${parts}</div>`;

/**
 * A block of code or data. It scrolls, also by keyboard.
 * @param {Child} text
 */
export const code = (text) => html`<pre class="code" tabindex="0">${text}</pre>`;

/**
 * @param {Tone} tone
 * @param {Child} title
 * @param {Child} [text]
 * @param {Child} [action]
 */
export const notice = (tone, title, text, action) => html`
  <div class="notice ${tone}" role=${tone === "bad" ? "alert" : "status"}>
    ${icon(tone === "plain" ? "info" : tone)}
    <div><strong>${title}</strong>${text && html`<div>${text}</div>`}</div>
    ${action}
  </div>
`;

/**
 * A bar that is filled to `share`, from 0 to 1.
 * @param {number} share
 * @param {string} label for screen readers
 * @param {Tone} [tone]
 */
export function meter(share, label, tone = "info") {
  const filled = Math.max(0, Math.min(100, share * 100 || 0));
  return html`<div class="meter ${tone}" role="progressbar" aria-label=${label} aria-valuenow=${Math.round(filled)}>
    <div style=${{ width: `${filled}%` }}></div>
  </div>`;
}

/**
 * @typedef {object} ButtonOptions
 * @property {"primary" | "danger" | "quiet"} [kind]
 * @property {IconName} [icon]
 * @property {boolean} [iconOnly] the label becomes a tooltip
 * @property {boolean} [small]
 * @property {boolean} [disabled]
 * @property {string} [title]
 */

/**
 * @param {string} label
 * @param {(() => unknown) | "submit" | undefined} action
 * @param {ButtonOptions} [options]
 */
export function button(label, action, { kind, icon: name, iconOnly, small, disabled, title } = {}) {
  return html`<button
    type=${action === "submit" ? "submit" : "button"}
    class=${["button", kind, small && "small", iconOnly && "square"].filter(Boolean).join(" ")}
    disabled=${disabled || !action}
    title=${title ?? (iconOnly ? label : undefined)}
    aria-label=${iconOnly ? label : undefined}
    onClick=${typeof action === "function" ? () => action() : undefined}
  >
    ${name && icon(name)}${!iconOnly && label}
  </button>`;
}

/**
 * A button that changes the cluster. It is disabled in read-only mode.
 * @type {typeof button}
 */
export function changeButton(label, action, options) {
  const locked = session.value?.may_change ? {} : { disabled: true, title: "The console is read-only" };
  return button(label, action, { ...options, ...locked });
}

/**
 * A choice among a few, all visible.
 * @template {string} T
 * @param {string} label
 * @param {[T, string][]} choices values and names
 * @param {string} chosen
 * @param {(value: T) => void} choose
 */
export const segments = (label, choices, chosen, choose) => html`
  <div class="segments" role="group" aria-label=${label}>
    ${choices.map(
      ([value, name]) =>
        html`<button type="button" aria-pressed=${value === chosen} onClick=${() => choose(value)}>${name}</button>`,
    )}
  </div>
`;
