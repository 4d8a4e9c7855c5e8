// The audit log: one row per action, with who did it.

import { h } from "../dom.js";
import { moment } from "../format.js";
import { t } from "../i18n.js";
import { badge, empty, filter, loaded, matches, paged, section, table } from "../parts.js";
import { href } from "../route.js";

/**
 * Folds the changes of each call into it, and drops what changed nothing: a plan that was only shown, an
 * election that kept the master, and the note that a group has keys.
 * @param {Entry[]} entries oldest first
 */
export function folded(entries) {
  /** @type {Entry[]} */
  let rows = [];
  for (const entry of entries) {
    const keptMaster = entry.what.startsWith("adopt ")
      && !entry.records?.some(({ before, after }) => before?.servers?.[0]?.server !== after?.servers?.[0]?.server);
    if (keptMaster || entry.what === "slots/rebalance/0" || entry.what.startsWith("group/contents ")) continue;
    const own = rows.filter((row) => entry.kind === "call" && row.kind === "change"
      && row.from === entry.from && row.for === entry.for && row.what === entry.what);
    if (own.length) rows = rows.filter((row) => !own.includes(row));
    rows.push(own.length ? { ...entry, records: own.flatMap((change) => change.records ?? []) } : entry);
  }
  return rows;
}

/** Returns the user, or else the host. @param {Entry} entry */
export function who({ user, for: client, from }) {
  return user ?? client?.split(",")[0] ?? (from.startsWith("sentinel ") ? "sentinels" : from.replace(/:\d+$/, ""));
}

/** @param {Entry} entry */
export function describe({ what, order, to, from }) {
  if (order) return `${order} → ${to}`;
  const [path, isForced] = what.split(/ (forced)$/);
  /** @type {Record<string, (values: Record<string, string>) => string>} */
  const texts = {
    adopt: (v) => t("Made {b} the master of group {a}", v),
    "group/create": (v) => t("Created group {a}", v),
    "group/remove": (v) => t("Removed group {a}", v),
    "group/add": (v) => t("Added {b} to group {a}", v),
    "group/del": (v) => t("Removed {b} from group {a}", v),
    "group/promote": (v) => t("Promoted {b} in group {a}", v),
    "group/pause": (v) => t("Paused failover of group {a} for {b} s", v),
    "group/resume": (v) => t("Resumed failover of group {a}", v),
    "group/action/create": (v) => t("Started replication at {a}", v),
    "group/replica-groups": (v) => (v.c === "0" ? t("Stopped reads from {b}", v) : t("Allowed reads from {b}", v)),
    "slots/assign": () => t("Assigned slots"),
    "slots/rebalance": () => t("Started a rebalance"),
    "slots/action/create": (v) => t("Migrated slot {a} to group {b}", v),
    "slots/action/create-range": (v) => t("Migrated slots {a} to {b} to group {c}", v),
    "slots/action/create-some": (v) => t("Migrated {c} slots from group {a} to group {b}", v),
    "slots/action/cancel-range": (v) => t("Cancelled the migration of slots {a} to {b}", v),
    "slots/action/discard": (v) => t("Deleted the keys of slots {a} to {b} in group {c}", v),
    "slots/action/disabled": ({ a }) => (a === "0" ? t("Resumed migration") : t("Paused migration")),
    "slots/action/accept": (v) => (v.b === "0" ? t("Withdrew the consent to {a}", v) : t("Accepted {a} for migrations", v)),
    "db/pin": (v) => t("Pinned database {a}", v),
    "db/unpin": (v) => t("Unpinned database {a}", v),
    "proxy/create": (v) => t("Added proxy {a}", v),
    "proxy/online": (v) => t("Brought proxy {a} online", v),
    "proxy/remove": (v) => t("Removed proxy {a}", v),
    description: () => t("Stored the description of the cluster"),
    "sentinels/add": (v) => t("Added sentinel {a}", v),
    "sentinels/del": (v) => t("Removed sentinel {a}", v),
    "sentinels/resync-all": () => t("Sent the groups to the sentinels"),
    "findings/ack": (v) => t("Acknowledged {a}", v),
    "findings/unack": (v) => t("Withdrew the acknowledgement of {a}", v),
    "server/set": (v) => (v.a === "0" ? t("Set {b} to {c}", v) : t("Set {b} to {c} in group {a}", v)),
    "server/unset": (v) => t("Removed the setting {b}", v),
    "host/drain": (v) => t("Drained host {a}", v),
    "host/resume": (v) => t("Resumed host {a}", v),
    "host/zone": (v) => t("Set the zone of host {a}", v),
    "zone/role": (v) => ({ standby: t("Made zone {a} a standby", v), preferred: t("Preferred zone {a}", v) })[v.b] ?? t("Made zone {a} active", v),
    "zone/switch": (v) => (v.a ? t("Switched to zone {a}", v) : t("Moved a master to a zone with a better role")),
    "zone/takeover": (v) => t("Took over with zone {a}", v),
    "zone/skip": () => (from === "dashboard" ? t("Made migrations wait for the standby again") : t("Let migrations skip the standby")),
    "spare/add": (v) => t("Added the spare {a}", v),
    "spare/remove": (v) => t("Removed the spare {a}", v),
    "spare/replace": (v) => t("Began to replace {b} with {c} in group {a}", v),
    "spare/withdraw": (v) => t("Took the spare {b} out of group {a} again", v),
    "spare/keep": (v) => t("Kept the spare {b} in group {a}", v),
    "spare/reuse": (v) => t("Emptied the spare {b}, which group {a} did not need", v),
    "spare/reinstate": (v) => t("Returned the replaced server {b} to group {a}", v),
    "spare/retire": (v) => t("Removed the lost server {b} from group {a}", v),
    "group/balance": () => t("Balanced the masters"),
    "clients/kill": (v) => t("Disconnected the clients with {a} {b}", v),
    "keys/scan": () => t("Started a scan for big keys"),
    "write-ack": (v) => t("Set proxy_write_ack to {a}", v),
  };
  // The dashboard's own entries separate their words with spaces.
  const words = /^(adopt|spare\/\w+) /.test(path) ? path.replaceAll(" ", "/") : path;
  const route = Object.keys(texts).find((known) => `${words}/`.startsWith(`${known}/`));
  if (!route) return what;
  const [a, b, c] = words.slice(route.length + 1).split("/");
  return texts[route]({ a, b, c }) + (isForced ? ` (${t("forced")})` : "");
}

/** @param {Entry} entry */
function row(entry) {
  const { at, kind, from, what, to, agent = "", outcome, cause, records = [] } = entry;
  const changes = records.map(({ record, before, after }) => `${record}\n- ${JSON.stringify(before)}\n+ ${JSON.stringify(after)}`);
  return { key: [at, kind, from, what, to].join(" "), cells: [
    h("time", {}, moment(Date.parse(at) / 1000)),
    h("span", { title: [entry.for, from].filter(Boolean).join(", ") }, h("b", {}, who(entry)), " ",
      h("span", { class: "dim" }, agent.startsWith("Mozilla/") ? t("web page") : agent.split("/")[0])),
    changes.length ? h("details", {}, h("summary", {}, describe(entry)), h("pre", {}, changes.join("\n"))) : describe(entry),
    h("span", {}, outcome === "done" ? badge("good", t("Done")) : outcome === "refused" ? badge("warning", t("Refused")) : badge("critical", t("Failed")),
      cause && h("span", { class: "dim" }, ` ${cause}`)),
  ] };
}

/** @param {View} view */
export function history(view) {
  const { product, entity, query, replace } = view;
  const isSteps = entity === "steps";
  const entries = isSteps ? view.steps : view.acts;
  const all = Array.isArray(entries) ? (isSteps ? entries : folded(entries)).toReversed() : [];
  const shown = all.filter((entry) => (!query.who || query.who === who(entry)) && matches(query.q, [describe(entry), entry.what, entry.cause]));
  const people = [...new Set([...all.map(who), query.who].filter(Boolean))].sort();
  /** @param {string} choice @param {string} label */
  const kind = (choice, label) => h("a", { href: href(product, "history", choice, { ...query, page: "" }), "aria-current": (choice === "steps") === isSteps && "true" }, label);
  return section("history", t("History"), [
    h("nav", { class: "choice" }, kind("", t("Actions")), kind("steps", t("Steps and refusals"))),
    h("select", { "aria-label": t("Who"), oninput: (/** @type {Event} */ event) =>
      replace({ query: { ...query, page: "", who: /** @type {HTMLSelectElement} */ (event.target).value } }) },
    h("option", { key: "", value: "" }, t("Anyone")), people.map((name) => h("option", { key: name, value: name, selected: name === query.who }, name))),
    filter(view, t("Filter by text")),
  ], loaded(entries, () => (shown.length === 0 ? empty(t("None"))
    : paged(view, shown, (some) => table([t("Time"), t("Who"), t("Action"), t("Result")], some.map(row))))));
}
