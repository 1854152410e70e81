// What the views of nodes share.
import { useRef } from "../kit/dom.js";
import { bytes, words } from "../kit/format.js";
import { href } from "../kit/router.js";
import { badge, page, tabs } from "../kit/ui.js";

/** @param {import("../kit/dom.js").Child[]} body */
export const nodesPage = (...body) =>
  page(
    { title: "Nodes and cores", about: "Each core is a thread on one CPU, with partitions of its own." },
    tabs([
      ["Nodes", href`nodes`],
      ["Slow requests", href`nodes/slow`],
      ["Rebalancing", href`nodes/rebalance`],
      ["Settings", href`nodes/settings`],
    ]),
    body,
  );

/** @param {{ state: string, removable?: boolean }} node */
export function nodeState({ state, removable }) {
  if (removable) return badge("Ready to remove", "info");
  const isBad = ["down", "unreachable", "full-disk"].includes(state);
  return badge(words(state), state === "running" ? "good" : isBad ? "bad" : "warn");
}

/**
 * The share of a job that is done. The server says only what is left, so the most that was left counts as the whole.
 * @param {number | undefined} left
 */
export function useProgress(left = 0) {
  const most = useRef(0);
  most.current = left === 0 ? 0 : Math.max(most.current, left);
  return left === 0 ? 1 : 1 - left / most.current;
}

/**
 * The free space of the fullest disk.
 * @param {import("../api.js").NodeView} node
 */
export function freeSpace({ disks }) {
  const [disk] = disks.toSorted((a, b) => Number(a.free_bytes) - Number(b.free_bytes));
  return bytes(disk?.free_bytes);
}

/** @param {import("../api.js").NodeProblem} problem */
export const problemTitle = ({ node, code }) =>
  `Node ${node} ${{ full_disk: "has a full disk", no_answer: "does not answer" }[code] ?? `has a problem with its ${code}`}`;
