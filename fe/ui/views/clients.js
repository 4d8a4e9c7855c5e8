// The clients of all proxies, and their requests as they arrive.

import { h } from "../dom.js";
import { bytes, clock, count, duration } from "../format.js";
import { t } from "../i18n.js";
import { killClients } from "../operations.js";
import { button, choice, empty, loaded, missingProxies, mono, numeric, paged, section, table } from "../parts.js";
import { href } from "../route.js";

/** The characters of a request that are shown. */
const REQUEST_MAX = 1000;

/** @param {View} view @param {ClientRanking["rows"][0]} row */
function cells({ product, query, action }, { label, connections, requests, bytes: rate, client, proxy }) {
  const load = [count(requests), bytes(Math.round(rate))];
  if (!client) return [mono(label || "–"), ...load, count(connections), label !== "" && action(killClients(query.group, label))];
  return [
    h("div", {}, mono(label), h("div", { class: "dim mono request" }, client.name)), ...load, mono(client.user), mono(client.cmd),
    duration(client.age), mono(proxy ?? ""),
    h("div", { class: "tools" }, h("a", { href: href(product, "clients", "monitor", { client: String(client.id) }) }, t("Monitor")),
      action(killClients("id", client.id))),
  ];
}

/** @param {View} view @param {ClientRanking} ranking */
function ranked(view, { rows, connections, missing }) {
  const rest = view.query.group ? [numeric(t("Connections"))] : [t("User"), t("Last command"), numeric(t("Age")), t("Proxy")];
  return [missingProxies(missing), h("p", { class: "dim" }, t("Connections: {n}", { n: count(connections) })),
    rows.length > 0 && paged(view, rows, (some) => table([t("Client"), numeric(t("Requests/s")), numeric(t("Bytes/s")), ...rest, ""],
      some.map((row) => ({ key: row.client?.id ?? row.label, cells: cells(view, row) }))))];
}

/** @param {View} view */
function monitor({ query, replace, requests: report }) {
  /** @param {string} name @param {string} label */
  const field = (name, label) => h("input", {
    key: name, name, type: "search", value: query[name], placeholder: label, "aria-label": label,
    oninput: (/** @type {InputEvent} */ event) => replace({ query: { ...query, [name]: /** @type {HTMLInputElement} */ (event.target).value } }),
  });
  return section("monitor", t("Requests of all proxies"), [
    field("key", t("Key pattern")), field("command", t("Command")), field("client", t("Client")),
    button(query.paused ? t("Continue") : t("Pause"), () => replace({ query: { ...query, paused: query.paused ? "" : "1" } })),
  ], loaded(report, ({ requests, gaps, missing }) => [
    missingProxies(missing), gaps.length > 0 && h("p", { class: "warning" }, t("Some requests were missed.")),
    requests.length === 0 ? empty(t("Waiting for requests…")) : table([t("Time"), t("Request"), numeric(t("Database")), t("Client")],
      requests.toReversed().map((one, i) => ({ key: i, cells: [
        clock(one.time_us / 1e6), h("span", { class: "mono request" }, one.args.join(" ").slice(0, REQUEST_MAX)), one.db, mono(`${one.addr} ${one.name}`),
      ] }))),
  ]));
}

/** @param {View} view */
export function clients(view) {
  if (!view.isOperator) return empty(t("Only operators see keys and clients."));
  if (view.entity) return monitor(view);
  return section("clients", t("Clients"), [
    choice(view, "by", [["", t("Requests")], ["bytes", t("Bytes")]]),
    choice(view, "group", [["", t("Connections")], ["host", t("Hosts")], ["name", t("Names")], ["user", t("Users")]]),
    h("a", { href: href(view.product, "clients", "monitor") }, t("Monitor")),
  ], loaded(view.clients, (ranking) => ranked(view, ranking)));
}
