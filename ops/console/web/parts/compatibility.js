// The compatibility level of a subject or of the whole registry, as a button that changes it.
import { openForm } from "../kit/dialog.js";
import { select } from "../kit/form.js";
import { words } from "../kit/format.js";
import { useQuery } from "../kit/query.js";
import { changeButton } from "../kit/ui.js";
import { LEVELS, levelOf, setLevel } from "./registry.js";

/** @param {string} level */
const nameOf = (level) => words(level.toLowerCase());

/** @param {{ subject?: string }} props */
export function Compatibility({ subject }) {
  const current = useQuery(() => levelOf(subject), [subject]).data;
  if (!current) return null;
  const levels = Object.keys(LEVELS).map((level) => /** @type {[string, string]} */ ([level, nameOf(level)]));
  const edit = () =>
    openForm({
      title: subject === undefined ? "Default compatibility" : `Compatibility of ${subject}`,
      about: subject === undefined && "It applies to all subjects that have no level of their own.",
      fields: ({ level = current }) => select("level", "Level", levels, { value: current, hint: LEVELS[level] }),
      action: "Save",
      submit: ({ level }) => setLevel(subject, level).then(() => "The level is saved."),
    });
  return changeButton(`Compatibility: ${nameOf(current)}`, edit, { icon: "edit" });
}
