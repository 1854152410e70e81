// Fields of forms. The browser holds their values, and `valuesOf` reads them by name.
import { h, html, useEffect, useRef, useState } from "./dom.js";
import { parseTime, timeInput, zoneName } from "./format.js";
import { icon } from "./icons.js";
import { param, setParams } from "./router.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {Record<string, string>} Values */
/**
 * `value` is the first value. Other properties become attributes, such as `required` or `type`.
 * @typedef {{ value?: string | number | null, hint?: Child } & Record<string, unknown>} FieldOptions
 */

/** How long a search waits for the next key. */
const TYPING_MS = 150;

/**
 * The values of a form. A checkbox is "on" or missing.
 * @param {EventTarget | null} form
 * @returns {Values}
 */
export function valuesOf(form) {
  const element = /** @type {HTMLFormElement} */ (form);
  const trimmed = [...element.querySelectorAll("[data-trimmed]")].map((field) => field.getAttribute("name"));
  return Object.fromEntries(
    [...new FormData(element)].map(([name, value]) => [name, trimmed.includes(name) ? `${value}`.trim() : `${value}`]),
  );
}

/**
 * A handler for `onSubmit`.
 * @param {(values: Values) => unknown} act
 */
export const submitted = (act) => (/** @type {Event} */ event) => {
  event.preventDefault();
  act(valuesOf(event.currentTarget));
};

/** @type {(name: string, label: string, hint: Child, control: Child) => Child} */
const labelled = (name, label, hint, control) => html`
  <div class="field" key=${name}>
    <label><span>${label}</span>${control}</label>
    ${hint && html`<small class="muted">${hint}</small>`}
  </div>
`;

/** @type {(name: string, label: string, options?: FieldOptions) => Child} */
export function input(name, label, { value, hint, ...attributes } = {}) {
  const all = { autocomplete: "off", autocapitalize: "off", spellcheck: false, ...attributes };
  return labelled(name, label, hint, html`<input name=${name} defaultValue=${value ?? ""} ...${all} />`);
}

/**
 * A required field for a name. Spaces around the name are dropped, because nobody would see them later.
 * @type {typeof input}
 */
export const nameInput = (name, label, options) =>
  input(name, label, { required: true, pattern: ".*\\S.*", "data-trimmed": true, ...options });

/**
 * A field for a date and a time. Read it with `parseTime`.
 * @type {(name: string, label: string, firstMs: number) => Child}
 */
export const timeField = (name, label, firstMs) => h(TimeField, { name, label, firstMs, key: name });

/** @param {{ name: string, label: string, firstMs: number }} props */
function TimeField({ name, label, firstMs }) {
  const [first] = useState(timeInput(firstMs));
  const [typed, setTyped] = useState(first);
  // The offset from UTC is that of the typed date, which may be in summer time while today is not.
  return input(name, `${label} (${zoneName(parseTime(typed || first))})`, {
    value: first,
    type: "datetime-local",
    step: 1,
    required: true,
    onInput: (/** @type {{ currentTarget: HTMLInputElement }} */ event) => setTyped(event.currentTarget.value),
  });
}

/** @type {(name: string, label: string, options?: FieldOptions) => Child} */
export function textarea(name, label, { value, hint, ...attributes } = {}) {
  const all = { "aria-label": label, rows: 6, spellcheck: false, ...attributes };
  return labelled(name, label, hint, html`<textarea name=${name} defaultValue=${value ?? ""} ...${all} />`);
}

/**
 * A choice is a value, or a value and its name.
 * @type {(name: string, label: string, choices: (string | [string, string])[], options?: FieldOptions) => Child}
 */
export function select(name, label, choices, { value, hint, ...attributes } = {}) {
  const options = choices.map((choice) => {
    const [own, text] = typeof choice === "string" ? [choice, choice] : choice;
    return html`<option key=${own} value=${own} selected=${own === value}>${text}</option>`;
  });
  return labelled(
    name,
    label,
    hint,
    html`<select name=${name} aria-label=${label} ...${attributes}>${options}</select>`,
  );
}

/** @type {(name: string, label: string, checked?: boolean) => Child} */
export const checkbox = (name, label, checked = false) =>
  html`<label class="check" key=${name}><input type="checkbox" name=${name} defaultChecked=${checked} />${label}</label>`;

/**
 * Fields side by side.
 * @param {Child[]} parts
 */
export const fields = (...parts) => html`<div class="fields">${parts}</div>`;

/**
 * A number from a field, or undefined if the field is empty.
 * @param {string | undefined} text
 */
export const numberOf = (text) => (text ? Number(text) : undefined);

/**
 * Reads lines of `NAME=VALUE`.
 * @param {string} text
 * @returns {[string, string][]}
 */
export function pairsOf(text) {
  const lines = text.split(/\r?\n/).filter((line) => line.trim());
  return lines.map((line) => {
    const equals = line.indexOf("=");
    if (equals < 1) throw new Error(`The line "${line}" is not NAME=VALUE.`);
    return [line.slice(0, equals).trim(), line.slice(equals + 1).trim()];
  });
}

/**
 * A search field whose text is a parameter of the URL. Read it with `param(name)`.
 * @param {string} label
 */
export const searchBox = (label, name = "search") => h(SearchBox, { label, name });

/** @param {{ label: string, name: string }} props */
function SearchBox({ label, name }) {
  const timer = useRef(0);
  const field = useRef(/** @type {HTMLInputElement | null} */ (null));
  const text = param(name);
  useEffect(() => () => clearTimeout(timer.current), []);
  useEffect(() => {
    if (field.current && field.current !== document.activeElement) field.current.value = text;
  }, [text]);
  const typed = () => {
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => setParams({ [name]: field.current?.value ?? "" }), TYPING_MS);
  };
  return html`<div class="search">
    ${icon("search")}
    <input ref=${field} type="search" aria-label=${label} placeholder=${label} spellcheck=${false} onInput=${typed} />
  </div>`;
}

/**
 * A checkbox whose state is a parameter of the URL.
 * @param {string} label
 * @param {string} name
 */
export function toggle(label, name) {
  const flip = () => setParams({ [name]: param(name) ? "" : "true" });
  return html`<label class="check"><input type="checkbox" checked=${Boolean(param(name))} onChange=${flip} />${label}</label>`;
}

/**
 * Whether a name contains the text of the search box, in any case.
 * @param {string} name
 */
export const isSought = (name) => name.toLowerCase().includes(param("search").toLowerCase());
