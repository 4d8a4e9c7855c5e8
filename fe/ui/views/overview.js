// The cluster on one screen.

import { h } from "../dom.js";
import { count, duration, moment } from "../format.js";
import { t } from "../i18n.js";
import { empty, health, mono, section, sign, table } from "../parts.js";
import { href } from "../route.js";
import { failoverList, known } from "./failovers.js";
import { findingList } from "./findings.js";
import { cards } from "./groups.js";
import { migration } from "./slots.js";
import { charts } from "./traffic.js";

const FAILOVERS_SHOWN = 3;
/** Proxies and sentinels beyond this number are only on their own pages. */
const MEMBERS_SHOWN = 6;

/** @param {(Health & {addr: string, requests?: number})[]} all @param {number} now */
function members(all, now) {
  if (all.length === 0) return empty(t("None"));
  const shown = all.toSorted((a, b) => Number(a.state === "up") - Number(b.state === "up")).slice(0, MEMBERS_SHOWN);
  return h("ul", { class: "panel rows" }, shown.map((member) => {
    const [level, text] = health(member, now);
    const figure = level === "good" && member.requests !== undefined ? t("{n} req/s", { n: count(member.requests) }) : text;
    return h("li", { key: member.addr }, sign(level), mono(member.addr), h("span", { class: "dim end" }, figure));
  }));
}

/** @param {Backup[]} all @param {number} now */
function backups(all, now) {
  const time = (/** @type {number} */ millis) => (millis === 0 ? "–" : t("{time} ({age} ago)", { time: moment(millis / 1000), age: duration(now - millis / 1000) }));
  const rows = all.map((it) => ({ key: it.target, cells: [mono(it.target), time(it.oldest_ms), time(it.newest_ms), it.followed ? t("Every second") : t("Single instants")] }));
  return all.length > 0 && section("backups", t("Backups"), "", table([t("Target"), t("Reaches back to"), t("Newest point"), t("Restores")], rows));
}

/** @param {MissingProtection[]} missing */
function protections(missing) {
  const causes = missing.flatMap((it) => it.waits_for ?? []).slice(0, 5);
  return missing.length > 0 && h("div", { key: "protections", id: "protections", class: "finding warning" }, sign("warning"),
    h("div", { class: "body" }, h("b", {}, t("Protections are missing")),
      missing.map(({ summary, effect }) => h("p", {}, h("b", {}, t(summary)), " – ", t(effect))),
      causes.length > 0 && h("p", {}, t("The default write mode starts by itself after this is resolved:"), " ", causes.join("; ")),
      h("p", { class: "dim" }, t("docs/guarantees.md describes the recommended configuration."))));
}

/** Returns the kind and the servers of the coordinator, without the paths of its certificates. @param {string} text */
export const coordinatorOf = (text) => (/^(etcd|zookeeper|zk) /.test(text) ? text.split("?")[0] : text);

/** Returns the URLs for applications, without a login. @param {Pick<Status, "inventory" | "proxies">} status */
export function urlsOf({ inventory, proxies }) {
  const access = inventory?.access;
  if (access?.proxies.length) return access.proxies.map((addr) => `${access.uses_tls ? "rediss" : "redis"}://${addr}`);
  return proxies.map(({ addr, admin_addr: admin }) => inventory?.proxies[admin]?.url ?? addr);
}

/** @param {Status} status */
function connecting(status) {
  const [urls, access] = [urlsOf(status), status.inventory?.access];
  const pinned = (status.databases ?? []).filter(({ slot }) => slot !== null).map(({ db }) => String(db));
  /** @param {string} label @param {string[]} values */
  const row = (label, values) => values.length > 0 && h("li", { key: label }, h("span", { class: "dim" }, label), values.map(mono));
  return urls.length > 0 && section("connect", t("How applications connect"), "", h("ul", { class: "panel rows connect" },
    row(t("Any proxy, as a single Redis"), urls),
    row(t("Pinned databases, for frameworks and queues"), pinned),
    row(t("Or in Sentinel mode"), access?.sentinels ?? []),
    row(t("Master names"), access?.master_names ?? [])));
}

/** @param {View} view */
export function overview(view) {
  const { status, product } = view;
  const { proxies, sentinels, quorum } = status;
  const link = (/** @type {string} */ place, /** @type {string} */ text) => h("a", { href: href(product, place) }, text);
  const up = (/** @type {Health[]} */ all) => ({ up: all.filter(({ state }) => state === "up").length, all: all.length, quorum });
  const failovers = known(view).slice(0, FAILOVERS_SHOWN);
  const missing = protections(status.missing_protections ?? []);
  return [
    findingList(view, status.findings) || !missing && h("div", { key: "well", id: "findings", class: "finding good" }, sign("good"),
      h("div", { class: "body" }, h("b", {}, t("All is well")), " ",
        h("span", { class: "dim" }, t("Clients are served, and any one server, sentinel or proxy may fail.")))),
    missing,
    migration(view),
    failovers.length > 0 && section("failovers", t("Last failovers"), link("failovers", t("Show all")), failoverList(view, failovers)),
    section("traffic", t("Traffic"), link("traffic", t("Show details")), charts(view, true)),
    section("groups", t("Groups"), link("groups", t("Show all")), cards(view)),
    h("div", { key: "members", class: "columns" },
      section("proxies", t("Proxies"), link("proxies", t("{up} of {all} up", up(proxies))), members(proxies, status.time)),
      section("sentinels", t("Sentinels"), link("sentinels", t("{up} of {all} up, {quorum} needed", up(sentinels))), members(sentinels, status.time))),
    connecting(status),
    backups(status.backups ?? [], status.time),
    h("dl", { key: "about", class: "about" }, [
      [t("Dashboard"), status.dashboard], [t("Coordinator"), coordinatorOf(status.coordinator)], ["proxy_write_ack", status.write_ack], [t("Version"), status.version],
    ].map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))),
  ];
}
