// What the views of topics share.
import { count } from "../kit/format.js";
import { badge } from "../kit/ui.js";

/** @param {import("../api.js").TopicSummary} topic */
export const topicBadges = ({ internal, protected: isProtected, leaderless, under_replicated, view_of }) => [
  view_of && badge(`View of ${view_of}`, "info"),
  internal && badge("Internal"),
  isProtected && badge("Protected"),
  leaderless > 0 && badge(`${count(leaderless)} without a leader`, "bad"),
  under_replicated > 0 && badge(`${count(under_replicated)} under-replicated`, "warn"),
];
