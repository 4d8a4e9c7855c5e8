// The hosts, the zones with their roles, the spare servers, and the settings of the servers.

import { h } from "../dom.js";
import { bytes, duration, groupName, hostOf } from "../format.js";
import { t } from "../i18n.js";
import { addSpare, balanceMasters, drainHost, removeSpare, resumeHost, reuseServer, setSetting, setZone, unsetSetting } from "../operations.js";
import { badge, empty, filter, matches, mono, numeric, paged, section, table } from "../parts.js";
import { makeActive, makeStandby, prefer, switchTo, takeOver, unprefer } from "../zones.js";
import { ownFindings } from "./findings.js";

/** What the loss of a host or zone would break; nothing if the dashboard does not say. @param {string[] | undefined} harms */
const ifLost = (harms) => harms && (harms.length === 0 ? badge("good", t("The cluster survives")) : harms.map((harm) => h("div", {}, harm)));

/**
 * Returns the name of each host, and its programs that have no column. The stored description also has those that are down.
 * @param {Pick<Status, "inventory" | "coordinator" | "dashboard">} status
 */
export function described({ inventory, coordinator, dashboard }) {
  /** @type {Map<string, {name: string, programs: Set<string>}>} */
  const all = new Map();
  for (const { address, name, roles } of inventory?.hosts ?? []) all.set(address, { name, programs: new Set(roles.filter((role) => role !== "proxy")) });
  /** @param {string} addr @param {string} program */
  function add(addr, program) {
    const host = all.get(hostOf(addr)) ?? { name: "", programs: new Set() };
    all.set(hostOf(addr), { ...host, programs: host.programs.add(program) });
  }
  for (const addr of inventory?.coordinators ?? []) add(addr, coordinator.split(" ")[0]);
  for (const addr of inventory?.dashboards ?? [dashboard]) add(addr, "dashboard");
  return all;
}

/** @param {View} view */
export function hosts(view) {
  const { status, query, action } = view;
  const kinds = [
    status.groups.flatMap(({ servers }) => servers.slice(0, 1)), status.groups.flatMap(({ servers }) => servers.slice(1)),
    status.proxies.map((proxy) => ({ ...proxy, addr: proxy.admin_addr })), status.sentinels,
  ];
  const drained = new Map(Object.entries(status.drained ?? {}));
  const judged = new Map((status.hosts ?? []).map((it) => [it.host, it]));
  const known = described(status);
  const zoneOf = (/** @type {string} */ host) => judged.get(host)?.zone ?? "";
  const names = [...new Set([...kinds.flat().map(({ addr }) => hostOf(addr)), ...drained.keys(), ...judged.keys(), ...known.keys()])]
    .filter((name) => matches(query.q, [name, known.get(name)?.name, zoneOf(name)])).sort().sort((a, b) => zoneOf(a).localeCompare(zoneOf(b)));
  /** @param {string} host */
  function row(host) {
    const [own, drain] = [kinds.map((all) => all.filter(({ addr }) => hostOf(addr) === host)), drained.get(host)];
    const down = own.flat().filter(({ state }) => state === "down").length;
    const { name = "", programs = [] } = known.get(host) ?? {};
    // Dashboards and members of the coordinator are not polled here, so they alone give a host no state.
    const isPolled = own.flat().length > 0;
    return { key: host, cells: [zoneOf(host), h("div", {}, name && name !== host && h("div", {}, h("b", {}, name)), mono(host)),
      h("div", {}, down > 0 ? badge(drain ? "info" : "critical", t("Processes down: {n}", { n: down })) : isPolled && badge("good", t("Up")), " ",
        drain && badge("info", t("Drained by {name}", { name: drain.by }), drain.note)),
      ...own.map(({ length }) => length), [...programs].sort().join(", "), h("div", {}, ifLost(judged.get(host)?.if_lost)),
      h("div", {}, action(drain ? resumeHost(host) : drainHost(host)), " ", judged.has(host) && action(setZone(host, zoneOf(host))))] };
  }
  return [ownFindings(view), section("hosts", t("Hosts"), [filter(view, t("Filter by address")), action(balanceMasters(view.product))],
    names.length === 0 ? empty(t("None")) : paged(view, names, (some) => table(
      [t("Zone"), t("Host"), t("State"), ...[t("Masters"), t("Replicas"), t("Proxies"), t("Sentinels")].map(numeric), t("Also runs"), t("If it is lost"), ""], some.map(row)))),
  zones(view), status.spares && spares(view, status.spares)];
}

/** Returns how far behind a standby zone is; nothing for another zone. @param {ZoneRole} row */
export function behind({ behind_seconds: seconds, unknown_groups: unknown }) {
  // An upper bound must not be rounded down.
  if (seconds !== null) return t("at most {time}", { time: duration(seconds, Math.ceil) });
  return unknown.length > 0 ? t("unknown for group {groups}", { groups: unknown.join(", ") }) : "";
}

/** Returns the dialogs that apply to a zone. @param {Pick<View, "product" | "status">} view @param {ZoneRole} row */
export function zoneActions({ product, status }, { zone, role, replicas }) {
  if (role === "standby") return [switchTo(zone), takeOver(product, zone), makeActive(zone)];
  // After an interrupted switch or takeover, the zone is already active.
  const mayTakeOver = replicas > 0 && status.findings.some(({ code }) => code === "zone-lost");
  return [role === "preferred" ? unprefer(zone) : prefer(zone), makeStandby(zone), ...mayTakeOver ? [takeOver(product, zone)] : []];
}

/** @param {View} view */
function zones(view) {
  const { status, action } = view;
  const harms = new Map((status.zones ?? []).map((it) => [it.zone, it.if_lost]));
  /** @type {Record<string, string>} */
  const names = { preferred: t("Preferred"), active: t("Active"), standby: t("Standby") };
  const rows = (status.zone_roles ?? []).map((row) => ({ key: row.zone, cells: [
    row.zone, names[row.role] ?? row.role, behind(row), (status.hosts ?? []).filter((it) => it.zone === row.zone).length,
    row.masters, row.replicas, h("div", {}, ifLost(harms.get(row.zone))),
    h("div", { class: "tools" }, zoneActions(view, row).map((one) => action(one)))] }));
  return rows.length > 0 && section("zones", t("Zones"), [], table(
    [t("Zone"), t("Role"), t("Behind"), ...[t("Hosts"), t("Masters"), t("Replicas")].map(numeric), t("If it is lost"), ""], rows));
}

/** @param {View} view @param {Spare[]} all */
function spares({ action }, all) {
  /** @type {Record<string, Child>} */
  const states = {
    ready: badge("good", t("Ready")), unfit: badge("warning", t("Unfit")), joining: badge("info", t("Joining")),
    withdrawn: badge("info", t("Returning to the pool")), replaced: badge("info", t("Replaced")), returned: badge("info", t("Replaced, and running again")),
  };
  const rows = all.map(({ addr, zone, state, group, detail }) => ({ key: addr, cells: [
    mono(addr), zone, h("div", {}, states[state], " ", detail), group === 0 ? "" : groupName(group),
    h("div", {}, state === "returned" && action(reuseServer(addr)), " ", state !== "joining" && action(removeSpare(addr), t("Remove")))] }));
  return section("spares", t("Spare servers"), action(addSpare()),
    rows.length === 0 ? empty(t("None: a lost server is not replaced.")) : table([t("Server"), t("Zone"), t("State"), t("Group"), ""], rows));
}

/** The stored settings of all groups, or those that apply to one. @param {View} view @param {number} [only] */
export function serverSettings({ status, allowed, action }, only) {
  const { all = {}, groups = {} } = status.server_settings ?? {};
  const scopes = Object.entries({ 0: all, ...groups }).filter(([gid]) => !only || [0, only].includes(Number(gid)));
  const rows = scopes.flatMap(([gid, values]) => Object.entries(values).map(([name, value]) => ({ key: `${gid} ${name}`, cells: [
    mono(name), mono(name === "maxmemory" ? bytes(Number(value)) : value), gid === "0" ? t("All groups") : groupName(Number(gid)),
    action(unsetSetting(Number(gid), name), t("Remove")),
  ] })));
  return section("settings", t("Server settings"), typeof allowed === "object" && action(setSetting(status, allowed, only)),
    rows.length === 0 ? empty(t("None: the servers use their files.")) : table([t("Setting"), t("Value"), t("Group"), ""], rows));
}
