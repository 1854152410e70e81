// What a change would destroy, as the dry run of its route says it.
import { html } from "../kit/dom.js";
import { sentence } from "../kit/states.js";
import { notice } from "../kit/ui.js";

/** @typedef {{ preview?: import("../api.js").Preview | null }} DryRun */

/** @param {string[]} texts */
const lines = (texts) => texts.length > 0 && texts.map((text) => html`<div>${sentence(text)}</div>`);

/**
 * The losses, what depends on them, and what is unknown. Null if the change destroys nothing.
 * @param {DryRun} answer
 */
export function lossesOf({ preview }) {
  if (!preview?.losses.length) return null;
  const { losses, notes, dependents, unknown } = preview;
  return [
    notice("warn", sentence(losses[0]), lines([...losses.slice(1), ...notes])),
    dependents.length > 0 && notice("warn", "In use", lines(dependents.map(({ message }) => message))),
    unknown.length > 0 && notice("info", "Not checked", lines(unknown)),
  ];
}

/**
 * As `lossesOf`, but it also says that nothing goes.
 * @param {DryRun} answer
 */
export const previewOf = (answer) =>
  lossesOf(answer) ?? notice("info", "Nothing will be deleted", lines(answer.preview?.notes ?? []));
