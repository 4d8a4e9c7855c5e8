// What would break if a database were sharded over more groups.

import { step } from "../actions.js";
import { h } from "../dom.js";
import { count, duration } from "../format.js";
import { t } from "../i18n.js";
import { empty, loaded, missingProxies, mono, numeric, paged, section, table } from "../parts.js";

/** @returns {Action} */
const resetCheck = () => ({
  title: t("Reset counts"),
  steps: () => [step("db/recheck", [], ["db", "check", "--reset"])],
  effect: () => [t("The proxies forget these requests. Do that after you have corrected an application.")],
});

/** @param {RiskyRequests[]} all */
export const riskTable = (all) => table(
  [numeric(t("Database")), t("Command"), t("Client"), numeric(t("Requests")), t("If sharded")],
  all.map(({ db, command, client, count: requests, risk }) => ({ key: `${risk} ${db} ${command} ${client}`, cells: [
    db, mono(command), mono(client), count(requests),
    risk === "fails" ? h("span", { class: "critical" }, t("Fails")) : h("span", { class: "warning" }, t("Cannot be judged")),
  ] })));

/** @param {View} view @param {ShardingCheck} check */
function result(view, { is_clean: isClean, requests, watched, missing }) {
  /** @param {string} risk */
  const has = (risk) => requests.some((one) => one.risk === risk);
  return [
    missingProxies(missing),
    isClean && empty(t("No request so far needs one group.")),
    requests.length > 0 && paged(view, requests, riskTable),
    has("fails") && h("p", {}, t("Put a common tag in the keys of those that fail, or move their application to a pinned database.")),
    has("script") && h("p", {}, t("A script may use keys that it does not declare. It would use them on the wrong group, without an error.")),
    h("p", { class: "dim" }, Object.entries(watched).map(([proxy, seconds]) => `${t("Proxy {proxy} has watched for {time}.", { proxy, time: duration(seconds) })} `)),
  ];
}

/** @param {View} view */
export const sharding = (view) => view.isOperator && section("sharding", t("What sharding would break"), view.action(resetCheck()),
  loaded(view.sharding, (check) => result(view, check)));
