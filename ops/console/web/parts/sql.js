// Errors in SQL that the console has put around the user's own text.
import { ApiError } from "../kit/api.js";

/**
 * A handler that throws an error again, with its place counted in the user's text.
 * @param {string} typed the user's text, which is the second line and the following ones of the statement
 * @param {string} [ifLater] replaces an error behind that text, which would name words that the user has not typed
 */
export const placedIn = (typed, ifLater) => (/** @type {unknown} */ error) => {
  const found = error instanceof ApiError && /^line (\d+), column (\d+): (.*)$/s.exec(error.message);
  if (!found) throw error;
  const [line, lines, problem] = [Number(found[1]) - 1, typed.split("\n").length, found[3]];
  const place = `${lines > 1 ? `line ${line}, ` : ""}column ${found[2]}: `;
  const message = line < 1 ? problem : line > lines ? (ifLater ?? problem) : place + problem;
  throw new ApiError(error.status, error.code, message);
};
