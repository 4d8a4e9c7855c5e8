// The hosts with their processes, and the settings of the servers.

import { h } from "../dom.js";
import { bytes, groupName, hostOf } from "../format.js";
import { t } from "../i18n.js";
import { balanceMasters, drainHost, resumeHost, setSetting, unsetSetting } from "../operations.js";
import { badge, empty, filter, matches, mono, numeric, paged, section, table } from "../parts.js";
import { ownFindings } from "./findings.js";

/** @param {View} view */
export function hosts(view) {
  const { status, query, action } = view;
  const kinds = [
    status.groups.flatMap(({ servers }) => servers.slice(0, 1)), status.groups.flatMap(({ servers }) => servers.slice(1)),
    status.proxies.map((proxy) => ({ ...proxy, addr: proxy.admin_addr })), status.sentinels,
  ];
  const drained = new Map(Object.entries(status.drained ?? {}));
  const names = [...new Set([...kinds.flat().map(({ addr }) => hostOf(addr)), ...drained.keys()])].filter((name) => matches(query.q, [name])).sort();
  /** @param {string} host */
  function row(host) {
    const [own, drain] = [kinds.map((all) => all.filter(({ addr }) => hostOf(addr) === host)), drained.get(host)];
    const down = own.flat().filter(({ state }) => state === "down").length;
    return { key: host, cells: [mono(host),
      h("div", {}, down > 0 ? badge(drain ? "info" : "critical", t("Processes down: {n}", { n: down })) : badge("good", t("Up")), " ",
        drain && badge("info", t("Drained by {name}", { name: drain.by }), drain.note)),
      ...own.map(({ length }) => length), action(drain ? resumeHost(host) : drainHost(host))] };
  }
  return [ownFindings(view), section("hosts", t("Hosts"), [filter(view, t("Filter by address")), action(balanceMasters(view.product))],
    names.length === 0 ? empty(t("None")) : paged(view, names, (some) => table(
      [t("Host"), t("State"), ...[t("Masters"), t("Replicas"), t("Proxies"), t("Sentinels")].map(numeric), ""], some.map(row))))];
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
