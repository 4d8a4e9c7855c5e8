// The tables of proxies and of sentinels.

import * as actions from "../actions.js";
import * as api from "../api.js";
import { showFields } from "../dialog.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { t } from "../i18n.js";
import { button, empty, filter, healthBadge, matches, mono, numeric, paged, section, standbyMark, table } from "../parts.js";
import { ownFindings } from "./findings.js";

/** @param {View} view */
export function proxies(view) {
  const { status, query, action } = view;
  const shown = status.proxies.filter((proxy) => matches(query.q, [proxy.addr, proxy.admin_addr, proxy.datacenter]));
  const isBehind = (/** @type {ProxyRow} */ proxy) => status.findings.some(({ object }) => object === proxy.admin_addr);
  return [ownFindings(view), section("proxies", t("Proxies"), [filter(view, t("Filter by address")), action(actions.addProxy())],
    shown.length === 0 ? empty(t("None")) : paged(view, shown, (some) => table(
      [t("Proxy"), t("Admin address"), t("Version"), t("State"), numeric(t("Requests/s")), numeric(t("Clients")), numeric(t("Held requests")), numeric(t("Errors since start")), ""],
      some.map((proxy) => ({ key: proxy.token, cells: [
        h("div", {}, mono(proxy.addr), standbyMark(status, proxy.admin_addr),
          h("div", { class: "dim" }, [`#${proxy.id}`, proxy.datacenter].filter(Boolean).join(" · "))),
        mono(proxy.admin_addr), status.inventory?.proxies[proxy.admin_addr]?.version ?? "–", healthBadge(proxy, status.time),
        ...[proxy.requests, proxy.clients, proxy.held, proxy.errors].map((figure) => (proxy.state === "down" ? "–" : count(figure))),
        h("div", { class: "tools" }, isBehind(proxy) && action(actions.resyncProxy(proxy)), action(actions.removeProxy(proxy), t("Remove"))),
      ] })))))];
}

/** @param {View} view */
export function sentinels(view) {
  const { status, product, action } = view;
  const differs = status.findings.some((finding) => [finding, ...finding.includes ?? []].some(({ code }) => code === "sentinel-differs"));
  /** @param {string} label @param {string} addr @param {string} page */
  const reader = (label, addr, page) =>
    button(label, () => showFields(`${label} ${addr}`, api.read(product, `sentinels/info/${encodeURIComponent(addr)}${page}`)));
  return [ownFindings(view), section("sentinels", t("Sentinels"), [differs && action(actions.resyncSentinels()), action(actions.addSentinel())],
    status.sentinels.length === 0 ? empty(t("None")) : paged(view, status.sentinels, (some) => table(
      [t("Sentinel"), t("State"), numeric(t("Monitored groups")), ""],
      some.map((sentinel) => ({ key: sentinel.addr, cells: [
        mono(sentinel.addr), healthBadge(sentinel, status.time), sentinel.state === "up" ? sentinel.groups : "–",
        h("div", { class: "tools" }, reader("INFO", sentinel.addr, ""), reader(t("Monitors"), sentinel.addr, "/monitored"),
          action(actions.removeSentinel(sentinel), t("Remove"))),
      ] })))))];
}
