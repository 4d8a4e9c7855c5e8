// The charts of the last hour, and the slow log of all proxies.

import { figure } from "../chart.js";
import { h } from "../dom.js";
import { count, groupName, latency, moment, short } from "../format.js";
import { t } from "../i18n.js";
import { empty, filter, loaded, matches, mono, numeric, paged, section, table } from "../parts.js";
import { groupOf, known, sentence } from "./failovers.js";
import { ownFindings } from "./findings.js";

/** @returns {import("../chart.js").Chart[]} */
const all = () => [
  { title: t("Requests/s"), text: count, tick: short, lines: [{ kind: "first", value: (point) => point.requests }] },
  { title: t("Errors/s"), text: count, tick: short, lines: [{ kind: "errors", value: (point) => point.errors }] },
  { title: t("Latency"), text: latency, tick: latency, lines: [
    { name: "p50", kind: "first", value: (point) => point.p50_us }, { name: "p99", kind: "second", value: (point) => point.p99_us }] },
  { title: t("Held requests"), text: count, tick: short, lines: [{ kind: "second", value: (point) => point.held }] },
];

/** @param {View} view @param {boolean} isSmall */
export function charts(view, isSmall) {
  const marks = known(view).map((failover) => ({ time: failover.start_unix_ms / 1000, text: `${groupName(groupOf(failover))}: ${sentence(failover)}` }));
  const [width, height] = isSmall || innerWidth < 900 ? [280, 104] : [600, 190];
  return loaded(view.series, (points) => [
    h("div", { class: isSmall ? "charts small" : "charts" }, all().map((chart) => figure(chart, { points, marks, now: view.status.time, width, height }))),
    h("p", { class: "legend dim" }, h("span", { class: "mark" }, t("Failover")), h("span", { class: "band" }, t("Migration"))),
  ]);
}

/** @param {View} view @param {SlowLog} log */
function slowRequests(view, { requests, missing }) {
  const shown = requests.filter((one) => matches(view.query.q, [one.args.join(" "), one.client, one.backend, one.proxy]));
  return [
    missing.length > 0 && h("p", { class: "warning" }, t("The log of these proxies could not be read: {proxies}", { proxies: missing.join(", ") })),
    shown.length === 0 ? empty(t("None")) : paged(view, shown, (some) => table(
      [t("Time"), numeric(t("Duration")), t("Request"), t("Server"), t("Client"), t("Proxy")],
      some.map((one) => ({ key: `${one.proxy} ${one.id}`, cells: [moment(one.time), latency(one.usecs),
        h("span", { class: "mono request" }, one.args.join(" ")), mono(one.backend), mono(one.client), mono(one.proxy)] })))),
  ];
}

/** @param {View} view */
export const traffic = (view) => [
  ownFindings(view),
  section("traffic", t("Traffic of the last hour"), null, charts(view, false)),
  section("slowlog", t("Slow requests"), filter(view, t("Filter by command or address")), loaded(view.slowlog, (log) => slowRequests(view, log))),
];
