// Dialogs and toasts. The browser's <dialog> keeps the focus inside, and closes on Escape.
import { Store, h, html, useLayoutEffect, useRef, useState } from "./dom.js";
import { input, submitted, valuesOf } from "./form.js";
import { icon } from "./icons.js";
import { refresh } from "./query.js";
import { address } from "./router.js";
import { currentLogin, session } from "./session.js";
import { sentence } from "./states.js";
import { button, notice } from "./ui.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./form.js").Values} Values */

const TOAST_MS = 6000;
/** Other nodes learn of a change a moment after its answer, so the page loads its data a second time. */
const SETTLE_MS = 1000;
const current = new Store(/** @type {Child} */ (null));
const toasts = new Store(/** @type {{ text: string }[]} */ ([]));
let opened = 0;

/** What was typed into the open form. A login takes the form off the screen, and it returns with these values. */
let draft = /** @type {Values} */ ({});
/** Who has opened the dialog, and on which page. */
let origin = { user: "", path: "" };

export function closeDialog() {
  draft = {};
  current.set(null);
}

session.listen(() => session.value && currentLogin() !== origin.user && closeDialog());
address.listen(() => !session.value && address.value.pathname !== origin.path && closeDialog());

/**
 * Says that something has succeeded.
 * @param {string} text
 */
export function toast(text) {
  const own = { text };
  toasts.set([...toasts.value.slice(-2), own]);
  setTimeout(() => toasts.set(toasts.value.filter((other) => other !== own)), TOAST_MS);
}

/**
 * Shows something above the page. A drawer stands at the right edge.
 * @param {{ title: string, size?: "wide" | "drawer" }} frame
 * @param {Child} body
 */
export function openDialog(frame, body) {
  opened += 1;
  draft = {};
  origin = { user: currentLogin(), path: address.value.pathname };
  current.set(h(Dialog, { ...frame, body, key: opened }));
}

/** @param {{ title: string, size?: string, body: Child }} props */
function Dialog({ title, size, body }) {
  const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const [dialog, opener] = [element.current, document.activeElement];
    dialog?.showModal();
    /** @type {HTMLElement | null | undefined} */ (dialog?.querySelector("input, textarea, select"))?.focus();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  // A click beside a dialog closes it, unless that would lose what was typed into a form.
  const pressed = (/** @type {Event} */ { target }) =>
    target === element.current && !element.current?.querySelector("form") && closeDialog();
  return html`<dialog ref=${element} class=${size} aria-labelledby="dialog-title" onCancel=${closeDialog} onPointerDown=${pressed}>
    <div class="dialog-head">
      <h2 id="dialog-title">${title}</h2>
      ${button("Close", closeDialog, { kind: "quiet", icon: "close", iconOnly: true })}
    </div>
    ${body}
  </dialog>`;
}

/**
 * @typedef {object} FormOptions
 * @property {string} title
 * @property {Child} [about] what will happen
 * @property {(values: Values) => Child} [fields] called again after each edit; it may not call hooks
 * @property {string} action the name of the button
 * @property {(values: Values) => Promise<string | void>} submit returns the text of a toast; what it throws is shown
 * @property {(values: Values) => Promise<Child>} [preview] must succeed for these values before `submit` is offered.
 *   If it returns null, there is nothing to look at, and the same click submits
 * @property {string} [previewAction] the name of the button until then
 * @property {string} [typeToConfirm] the user must type this name
 * @property {boolean} [danger]
 * @property {"wide"} [size]
 */

/**
 * Asks for values or for a confirmation, makes the change, and loads the page's data again.
 * @param {FormOptions} options
 */
export const openForm = (options) => openDialog(options, h(Form, options));

/**
 * Fills a form again, except for its passwords and its confirmation.
 * @param {HTMLFormElement | null} form
 * @param {Values} values
 */
function restore(form, values) {
  if (Object.keys(values).length === 0) return;
  for (const field of /** @type {NodeListOf<HTMLInputElement>} */ (form?.querySelectorAll("[name]") ?? [])) {
    if (field.type === "checkbox") field.checked = Boolean(values[field.name]);
    else if (field.type !== "password" && field.name !== "confirmation")
      field.value = values[field.name] ?? field.value;
  }
}

/**
 * A preview holds for these values. Typing the confirmation does not withdraw it.
 * @param {Values} values
 */
const previewKey = (values) => JSON.stringify({ ...values, confirmation: undefined });

/** @param {FormOptions} props */
function Form({ about, fields, action, submit, preview, previewAction = "Preview", typeToConfirm, danger }) {
  const [values, setValues] = useState(draft);
  const [outcome, setOutcome] = useState(/** @type {{ error?: unknown, shown?: Child, of?: string }} */ ({}));
  const [busy, setBusy] = useState(false);
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const needsPreview = Boolean(preview) && outcome.of !== previewKey(values);
  const unconfirmed = typeToConfirm !== undefined && values.confirmation !== typeToConfirm;

  /**
   * @param {Values} given
   * @param {boolean} [maySubmit]
   */
  const run = async (given, maySubmit = !unconfirmed) => {
    if (busy) return;
    const own = opened;
    setBusy(true);
    setValues(given);
    try {
      if (preview && outcome.of !== previewKey(given)) {
        const shown = await preview(given);
        // The dialog may have been closed meanwhile.
        maySubmit &&= shown === null && own === opened && current.value !== null;
        if (!maySubmit) setOutcome({ shown, of: previewKey(given) });
      }
      if (maySubmit) {
        const done = await submit(given);
        if (own === opened) closeDialog();
        if (done) toast(done);
        refresh();
        setTimeout(refresh, SETTLE_MS);
      }
    } catch (error) {
      setOutcome({ error });
    }
    setBusy(false);
  };
  const edited = () => {
    draft = valuesOf(form.current);
    setValues(draft);
  };
  useLayoutEffect(() => {
    restore(form.current, draft);
    if (preview && !fields) run(valuesOf(form.current), false);
    else setValues(valuesOf(form.current));
  }, []);
  useLayoutEffect(() => form.current?.querySelector(".outcome")?.scrollIntoView({ block: "nearest" }), [outcome]);

  const problem = outcome.error !== undefined && notice("bad", "That did not work", sentence(outcome.error));
  const kind = danger && !needsPreview && outcome.shown !== null ? "danger" : "primary";
  return html`<form ref=${form} aria-busy=${busy} onSubmit=${submitted((given) => run(given))} onInput=${edited}>
    <div class="dialog-body">
      ${about && html`<p>${about}</p>`} ${fields?.(values)}
      ${typeToConfirm !== undefined && input("confirmation", `Type ${typeToConfirm} to confirm`)}
      ${problem && html`<div class="outcome lines">${problem}</div>`}
      ${!needsPreview && outcome.shown && html`<div class="outcome stack">${outcome.shown}</div>`}
    </div>
    <div class="dialog-foot">
      ${button("Cancel", closeDialog)}
      ${button(needsPreview ? previewAction : action, "submit", { kind, disabled: unconfirmed && !needsPreview })}
    </div>
  </form>`;
}

/** The place of dialogs and toasts in the shell. */
export function Overlays() {
  const shown = toasts.use().map(({ text }) => html`<div class="toast">${icon("good")}${text}</div>`);
  return html`${current.use()}<div class="toasts" role="status">${shown}</div>`;
}
