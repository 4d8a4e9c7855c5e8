// Groups: their cards, the table of all, and the page of one.

import * as actions from "../actions.js";
import * as api from "../api.js";
import { showFields } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, count, groupName, moment, share } from "../format.js";
import { t } from "../i18n.js";
import { drainGroup, removeDrained, takers } from "../operations.js";
import { badge, bar, button, empty, filter, health, healthBadge, levelName, matches, memory, mono, numeric, paged, section, sign, standbyMark, table, worst } from "../parts.js";
import { href } from "../route.js";
import { failoverList, groupOf, known } from "./failovers.js";
import { findingList, findingsOf, ownFindings, symptomsOf } from "./findings.js";
import { serverSettings } from "./hosts.js";

/** With more groups, the overview has cards only for those that need attention. */
const CARDS_MAX = 12;
/** The rows of one page of the table. */
const PAGE_SIZE = 50;
/** A group with fewer commands per second, or with less memory, never stands out. */
const [HOT_MIN, LARGE_MIN] = [100, 16 * 1024 ** 2];
const RANKS = { critical: 3, warning: 2, info: 1, good: 0 };

/** Returns the groups with their state; `hot` and `large` are at least twice the median. @param {Status} status */
export function rated(status) {
  const all = status.groups.map((group) => ({
    ...group, level: worst(symptomsOf(status, group.id)), requests: group.servers[0]?.requests ?? 0,
    memory: group.servers[0]?.memory ?? 0, limit: group.servers[0]?.memory_max ?? 0, keys: group.servers[0]?.keys ?? 0,
  }));
  /** @param {"requests" | "memory"} figure */
  function median(figure) {
    const values = all.filter(({ slots }) => slots).map((group) => group[figure]).sort((a, b) => a - b);
    return values[Math.floor((values.length - 1) / 2)] ?? 0;
  }
  const [hot, large] = [Math.max(HOT_MIN, 2 * median("requests")), Math.max(LARGE_MIN, 2 * median("memory"))];
  return all.map((group) => ({ ...group, hot: group.requests >= hot, large: group.memory >= large }));
}

/** @typedef {ReturnType<typeof rated>[number]} Rated */

/** @param {Rated} group */
const marks = ({ hot, large, paused }) => [
  hot && badge("hot", t("Hot"), t("At least twice the median of all groups")),
  large && badge("hot", t("Large"), t("At least twice the median of all groups")),
  paused && badge("warning", t("Failover paused"), t("until {time}", { time: moment(paused.until) })),
];

/** @param {Status} status @param {Rated} group */
function card(status, group) {
  const [master] = group.servers;
  const servers = group.servers.map((server, index) => {
    const [level, text] = health(server, status.time);
    const lag = server.lag_bytes === undefined ? "" : ` · ${t("lag {size}", { size: bytes(server.lag_bytes) })}`;
    return h("li", { key: server.addr, class: index > 0 && "replica" }, mono(server.addr), standbyMark(status, server.addr),
      h("span", { class: `end ${level === "good" ? "dim" : level}` }, index === 0 && level === "good" ? t("Master") : text + lag));
  });
  return h("a", { key: group.id, class: `panel card ${group.level}`, href: href(status.product, "groups", group.id) },
    h("h3", {}, sign(group.level), groupName(group.id), marks(group), h("span", { class: "dim end" }, t("{n} slots", { n: group.slots }))),
    master ? [h("ul", {}, servers), master.memory_max > 0 && bar(group.memory / master.memory_max),
      h("p", {}, h("span", {}, `${memory(master)} · ${t("{n} keys", { n: count(group.keys) })}`), h("span", { class: "end" }, t("{n} commands/s", { n: count(group.requests) })))]
      : h("p", {}, t("No servers")));
}

/** @param {View} view */
export function cards({ status }) {
  const all = rated(status);
  if (all.length === 0) return empty(t("None"));
  const urgency = (/** @type {Rated} */ group) => 2 * RANKS[group.level] + Number(group.hot || group.large);
  const isMany = all.length > CARDS_MAX;
  const shown = isMany ? all.filter(urgency).sort((a, b) => urgency(b) - urgency(a)).slice(0, CARDS_MAX / 2) : all;
  return [
    shown.length > 0 && h("div", { key: "cards", class: "cards" }, shown.map((group) => card(status, group))),
    isMany && h("div", { key: "tiles", class: "panel tiles" }, all.map(({ id, level, hot, large }) => h("a", {
      key: id, class: level === "good" && (hot || large) ? "hot" : level, href: href(status.product, "groups", id),
      title: `${groupName(id)}: ${levelName(level)}`,
    }, RANKS[level] > 1 && "!", id))),
  ];
}

/** @type {Record<string, (group: Rated) => number>} */
const ORDERS = {
  id: (group) => -group.id, slots: (group) => group.slots, memory: (group) => group.memory,
  keys: (group) => group.keys, requests: (group) => group.requests, state: (group) => RANKS[group.level],
};

/**
 * Returns how full the bars of a group are: its memory relative to its limit, and otherwise relative to the largest
 * group. An empty server also uses memory and answers polls, so those scales have a minimum.
 * @param {Rated[]} all
 */
export function gauges(all) {
  const memoryMax = Math.max(LARGE_MIN, ...all.map((group) => group.memory));
  const requestsMax = Math.max(HOT_MIN, ...all.map((group) => group.requests));
  const relative = (/** @type {Rated} */ group) => (group.keys ? group.memory / memoryMax : 0);
  return (/** @type {Rated} */ group) => ({ memory: group.limit ? group.memory / group.limit : relative(group), requests: group.requests / requestsMax });
}

/** @param {View} view */
function allGroups(view) {
  const { status, product, query, action } = view;
  const all = rated(status);
  const sort = Object.hasOwn(ORDERS, query.sort) ? query.sort : "state";
  const shown = all.filter(({ id, servers }) => matches(query.q, [groupName(id), ...servers.flatMap((one) => [one.addr, one.datacenter])]))
    .sort((a, b) => ORDERS[sort](b) - ORDERS[sort](a));
  /** @param {string} label @param {string} by @param {boolean} [isNumber] */
  const head = (label, by, isNumber = true) => ({ label, numeric: isNumber,
    content: h("a", { href: href(product, "groups", "", { ...query, page: "", sort: by }), "aria-current": by === sort && "true" }, label) });
  const filled = gauges(all);
  const server = (/** @type {Server} */ one) => h("div", { class: "server" }, mono(one.addr), healthBadge(one, status.time), standbyMark(status, one.addr));
  return [ownFindings(view), section("groups", t("Groups"),
    [filter(view, t("Filter by group or address")), action(actions.allReads()), action(actions.createGroup(status))],
    shown.length === 0 ? empty(t("None")) : paged(view, shown, (some) => table(
      [head(t("Group"), "id", false), head(t("Master"), "state", false), t("Replicas"), head(t("Slots"), "slots"), head(t("Keys"), "keys"),
        head(t("Memory"), "memory"), head(t("Commands/s"), "requests")],
      some.map((group) => ({ key: group.id, cells: [
        h("a", { class: "name", href: href(product, "groups", group.id) }, sign(group.level), groupName(group.id), marks(group)),
        group.servers.slice(0, 1).map(server), h("div", {}, group.servers.slice(1).map(server)), group.slots, count(group.keys),
        h("span", { class: "gauge" }, group.limit ? memory(group.servers[0]) : bytes(group.memory), bar(filled(group).memory, group.large ? "hot" : "")),
        h("span", { class: "gauge" }, count(group.requests), bar(filled(group).requests, group.hot ? "hot" : "")),
      ] }))), { size: PAGE_SIZE })), serverSettings(view)];
}

/** @param {View} view @param {Group} group @param {Server} server */
function serverRow({ status, product, action }, group, server) {
  const isMaster = server === group.servers[0];
  const strays = isMaster ? status.findings.some(({ id }) => id === `master-follows:${server.addr}`)
    : ["detached", "link-down"].includes(server.replication) || server.action === "synced_failed";
  const info = () => showFields(`INFO ${server.addr}`, api.read(product, `group/info/${encodeURIComponent(server.addr)}`));
  return { key: server.addr, cells: [
    h("div", {}, mono(server.addr), standbyMark(status, server.addr),
      h("div", { class: "dim" }, [isMaster ? t("Master") : t("Replica"), server.datacenter, server.reads && t("serves reads")].filter(Boolean).join(" · "))),
    healthBadge(server, status.time), server.lag_bytes === undefined ? "–" : bytes(server.lag_bytes),
    memory(server), count(server.keys), count(server.requests),
    h("div", { class: "tools" }, button("INFO", info),
      !isMaster && action(actions.promote(group, server)),
      server.action === "pending" ? action(actions.cancelReplicate(server)) : strays && action(actions.replicate(group, server)),
      action(actions.toggleReads(group, server)),
      (!isMaster || (group.servers.length === 1 && group.slots === 0)) && action(actions.removeServer(group, server), t("Remove"))),
  ] };
}

/** @param {View} view @param {Rated} group */
function oneGroup(view, group) {
  const { status, product, action } = view;
  const failovers = known(view).filter((failover) => groupOf(failover) === group.id);
  const ranges = status.slots.filter((range) => range.group_id === group.id);
  const isMigrating = status.slots.some(({ state }) => state);
  const mayLeave = group.servers.length > 0 && !isMigrating && status.groups.some(({ id, servers }) => id !== group.id && servers.length);
  const isHeard = group.servers[0]?.state === "up";
  const isOutOfSync = symptomsOf(status, group.id).some(({ code }) => code === "group-out-of-sync");
  return [
    findingList(view, findingsOf(status, group.id)),
    section("group", h("span", { class: "name" }, sign(group.level), groupName(group.id), marks(group)),
      [isOutOfSync && action(actions.resyncGroup(group)),
        group.servers.length === 0 ? action(actions.removeGroup(group)) : action(group.paused ? actions.resumeFailover(group) : actions.pauseFailover(group)),
        mayLeave && takers(status, group).length > 0 && action(drainGroup(status, group)),
        mayLeave && group.slots === 0 && group.keys === 0 && isHeard && action(removeDrained(group)),
        action(actions.addServer(group))],
      group.servers.length === 0 ? empty(t("No servers")) : table(
        [t("Server"), t("State"), numeric(t("Lag")), numeric(t("Memory")), numeric(t("Keys")), numeric(t("Commands/s")), ""],
        group.servers.map((server) => serverRow(view, group, server)))),
    section("slots", t("Slots"), h("span", { class: "dim" }, `${group.slots} (${share(group.slots)})`),
      ranges.length === 0 ? empty(t("None")) : h("p", { class: "panel ranges mono" }, ranges.map(({ begin, end }) =>
        h("a", { href: href(product, "slots", `${begin}-${end}`) }, begin === end ? begin : `${begin}-${end}`)))),
    serverSettings(view, group.id),
    section("failovers", t("Failovers"), null, failoverList(view, failovers)),
  ];
}

/** @param {View} view */
export function groups(view) {
  if (!view.entity) return allGroups(view);
  const group = rated(view.status).find(({ id }) => String(id) === view.entity);
  return group ? oneGroup(view, group) : empty(t("There is no group {id}.", { id: view.entity }));
}
