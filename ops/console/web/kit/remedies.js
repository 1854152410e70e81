// The server's messages name commands, flags and routes. This names the console's own pages and buttons instead.

/**
 * Commands and routes with what does the same here. Further words of a command, and a route's names, do not matter.
 * @type {[string, string][]}
 */
const PLACES = [
  ["cluster health", "the page Overview"],
  ["cluster maintenance", "the button Begin maintenance"],
  ["cluster decommission", "the button Decommission"],
  ["disk list", "the node's page"],
  ["topic list", "the page Topics"],
  ["topic create", "the button Create topic"],
  ["topic alter", "the topic's tab Settings"],
  ["topic consume", "the topic's tab Records"],
  ["topic delete", "the topic's button Delete"],
  ["tier status", "the topic's page"],
  ["group delete", "the group's button Delete"],
  ["transaction list", "the page Transactions"],
  ["query list", "the page Queries"],
  ["query describe", "the query's page"],
  ["query create", "the button Store as query"],
  ["query pause", "the button Pause"],
  ["query resume", "the button Resume"],
  ["query delete", "the query's button Delete"],
  ["sql --follow", "a Live tail"],
  ["mirror list", "the page Mirrors"],
  ["mirror describe", "the link's page"],
  ["mirror update", "the link's button Edit"],
  ["mirror resume", "the link's button Resume"],
  ["mirror promote", "the link's button Promote"],
  ["mirror verify", "the button Verify"],
  ["acl explain", "the page “Why denied?”"],
  ["acl create", "the button Create ACLs"],
  ["acl delete", "the page ACLs"],
  ["tenant list", "the page Tenants"],
  ["tenant activate", "the tenant's button Activate"],
  ["GET /cluster/health", "the page Overview"],
  ["DELETE /cluster/rebalance", "the button Stop"],
  ["GET /nodes/*", "the node's page"],
  ["GET /nodes", "the page Nodes and cores"],
  ["GET /topics/*/tiers", "the topic's page"],
  ["PATCH /topics/*/settings", "the topic's tab Settings"],
  ["PATCH /topics/*", "the topic's button Resize"],
  ["GET /topics", "the page Topics"],
  ["GET /groups/*", "the group's page"],
  ["GET /groups", "the page Groups"],
  ["GET /transactions/*", "the page Transactions"],
  ["GET /transactions", "the page Transactions"],
  ["GET /hanging-transactions", "the page Transactions"],
  ["GET /users", "the page Security"],
  ["GET /acls/explain", "the page “Why denied?”"],
];

/**
 * Flags and members of a request with their fields in the console's forms.
 * @type {[string, string][]}
 */
const FIELDS = [
  ["give --source-profile, or `security` over HTTP", "choose Use TLS, or give a user and a password"],
  ["use --from=end, or add to them with --append", "or choose “Append to a topic that has records”"],
  ["with --plain", "with “Write plain JSON”"],
  ["`--state-limit`", "the field “Limit of state”"],
  ["add --all-acls", "let it copy all ACLs"],
  ["; --all-acls", "; the choice “All, unchanged”"],
  [" or `failover`", " or Fail over"],
  ["--tenants", "the field Tenants"],
  ["--schema-context", "the schema context"],
  ["spelled out in --topics", "spelled out in the field Topics"],
  ["give `topics`", "choose a topic"],
  ["lower replication_factor", "lower the replicas"],
  ["see /health", "see the page Overview"],
];

const COMMAND = /(run )?`streambus ([^`]+)`/g;
const ROUTE = /\b(GET|PUT|POST|PATCH|DELETE) \/api\/v1(\/[^\s?;,]*)(\?[^\s;,]*)?/g;

/** @param {string} words */
const placeOfCommand = (words) => PLACES.find(([name]) => `${words} `.startsWith(`${name} `))?.[1];

/** @param {string} route */
const placeOfRoute = (route) => PLACES.find(([name]) => RegExp(`^${name.replace("*", "[^/]+")}$`).test(route))?.[1];

/**
 * A message for the console's user. A command or a route stays if the console has nothing in its place.
 * @param {string} message
 */
export function forConsole(message) {
  const placed = message
    .replace(COMMAND, (whole, run, words) => {
      const place = placeOfCommand(words);
      // The place alone would not say which setting to change.
      const setting = /--set (\S+)/.exec(words)?.[1];
      return place ? `${run ? "use " : ""}${place}${setting ? ` (${setting})` : ""}` : whole;
    })
    .replace(ROUTE, (whole, method, path) => placeOfRoute(`${method} ${path}`) ?? whole)
    .replace(/\b(an admin's|an operator's) the /g, "$1 ");
  // A command that has stayed needs its flags.
  const parts = placed.split(/(`streambus [^`]+`)/);
  const worded = (/** @type {string} */ part) => FIELDS.reduce((text, [old, own]) => text.replaceAll(old, own), part);
  return parts.map((part, index) => (index % 2 ? part : worded(part))).join("");
}
