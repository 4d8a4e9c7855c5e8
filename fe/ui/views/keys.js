// Hot keys, big keys, and single keys.

import { h } from "../dom.js";
import { bytes, count, duration, groupName, keyName, moment } from "../format.js";
import { t } from "../i18n.js";
import { cancelScan, scanKeys } from "../operations.js";
import { bar, choice, empty, loaded, missingProxies, mono, numeric, paged, section, table } from "../parts.js";
import { href } from "../route.js";

/** @param {View} view @param {KeyPlace} one */
const place = ({ product }, one) => [
  h("a", { class: "mono request", href: !one.is_truncated && href(product, "keys", one.key) }, keyName(one)), one.db,
  h("a", { href: href(product, "groups", one.group) }, groupName(one.group)), one.slot,
];
const placeHeads = () => [t("Key"), numeric(t("Database")), t("Group"), numeric(t("Slot"))];

/** @param {View} view @param {KeyInfo[]} all */
const keyTable = (view, all) => table(
  [...placeHeads(), t("Type"), numeric(t("Memory")), numeric(t("Elements")), numeric("TTL")],
  all.map((one) => ({ key: `${one.db} ${one.slot} ${one.key}`, cells: [
    ...place(view, one), one.type === "none" ? t("Does not exist") : mono(one.type), one.memory === null ? "–" : bytes(one.memory),
    one.elements === null ? "–" : count(one.elements), one.ttl_ms === null ? "–" : duration(one.ttl_ms / 1000),
  ] })));

/** @param {View} view @param {HotKeys} hot */
function hotKeys(view, hot) {
  const shown = view.query.by === "bytes" ? hot.by_bytes : hot.by_requests;
  return [missingProxies(hot.missing), shown.length === 0 ? empty(t("None")) : table(
    [...placeHeads(), numeric(t("Requests/s")), numeric(t("Bytes/s"))],
    shown.map((one) => ({ key: `${one.db} ${one.slot} ${one.key}`, cells: [...place(view, one), count(one.requests), bytes(Math.round(one.bytes))] })))];
}

/** Freeing this many elements blocks a server for tens of milliseconds. */
const SLOW_TO_FREE = 100_000;

/** @param {View} view @param {BigKeys} big */
function bigKeys(view, big) {
  if (big.started_ms === 0) return empty(t("No scan has run."));
  const shown = view.query.size === "elements" ? big.by_elements : big.by_memory;
  return [
    h("p", { class: "gauge dim" }, t("Scan of {time}: {n} of {all} keys", { time: moment(big.started_ms / 1000), n: count(big.scanned), all: count(big.total) }),
      big.is_running && bar(big.scanned / big.total)),
    Object.entries(big.incomplete).map(([id, why]) => h("p", { class: "warning" }, t("Group {id} is incomplete: {why}", { id, why }))),
    shown.length === 0 ? empty(t("None")) : paged(view, shown, (some) => keyTable(view, some)),
    big.by_elements.some(({ elements }) => (elements ?? 0) >= SLOW_TO_FREE) && h("p", { class: "dim" },
      t("Deleting a key with so many elements blocks its server, unless it frees memory in the background:"), " ",
      h("code", {}, "codis-admin server set lazyfree-lazy-user-del yes")),
  ];
}

/** @param {View} view */
export function keys(view) {
  if (!view.isOperator) return empty(t("Only operators see keys and clients."));
  if (view.entity) return section("key", t("Key"), null, loaded(view.found, (found) => keyTable(view, found)));
  const isRunning = typeof view.big === "object" && view.big.is_running;
  return [
    section("hot", t("Hot keys"), [
      choice(view, "by", [["", t("Requests")], ["bytes", t("Bytes")]]),
      choice(view, "seconds", [["", duration(10)], ["60", duration(60)], ["900", duration(900)]]),
    ], loaded(view.hot, (hot) => hotKeys(view, hot))),
    section("big", t("Big keys"), [
      choice(view, "size", [["", t("Memory")], ["elements", t("Elements")]]), view.action(isRunning ? cancelScan() : scanKeys(view.status)),
    ], loaded(view.big, (big) => bigKeys(view, big))),
  ];
}
