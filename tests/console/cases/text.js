// Properties of the code that rearranges users' text. These cases need no page.
import assert from "node:assert/strict";
import { indent } from "../../../ops/console/web/kit/json.js";
import { compare } from "../../../ops/console/web/parts/diff.js";

const SEEDS = 2000;

/** A function that returns numbers below its argument. */
function random(seed) {
  return (bound) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return (seed >>> 8) % bound;
  };
}

export function indenting_changes_only_white_space() {
  for (let seed = 0; seed < SEEDS; seed++) {
    const below = random(seed);
    const some = (make) => Array.from({ length: below(4) }, make);
    const text = () => some(() => [...'"\\{}[],: \né😀'][below(12)]).join("");
    const makers = [
      text,
      () => below(1000) / 8 - 50,
      () => null,
      () => some(value),
      () => Object.fromEntries(some(() => [text(), value()])),
    ];
    let left = 30;
    const value = () => makers[below(left-- > 0 ? 5 : 3)]();
    const own = value();
    assert.equal(indent(JSON.stringify(own, null, below(3))), JSON.stringify(own, null, 2), `seed ${seed}`);
  }
}

export function a_difference_holds_both_texts_and_no_more_changes_than_were_made() {
  for (let seed = 0; seed < SEEDS; seed++) {
    const below = random(seed);
    const old = Array.from({ length: below(12) }, () => `${below(4)}`);
    const [fresh, edits] = [[...old], below(5)];
    for (let edit = 0; edit < edits; edit++)
      fresh.splice(below(fresh.length + 1), ...(below(2) ? [1] : [0, `${below(4)}`]));
    const lines = compare(old, fresh);
    const without = (left) => lines.filter(([sign]) => sign !== left).map(([, line]) => line);
    assert.deepEqual([without("+"), without("-")], [old, fresh], `seed ${seed}`);
    assert.ok(without(" ").length <= edits, `seed ${seed}`);
  }
}
