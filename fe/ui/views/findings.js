// The findings of a product, as the dashboard has computed them.

import { acknowledge, unacknowledge, withDashboard } from "../actions.js";
import { h } from "../dom.js";
import { duration, keyName, moment } from "../format.js";
import { t, translated } from "../i18n.js";
import { paged, sign } from "../parts.js";
import { href } from "../route.js";

/** Findings beyond this number are folded away. */
const SHOWN_MAX = 5;
/** Findings that no dashboard could store an acknowledgement for. */
const UNSTORED = ["no-dashboard", "no-leader"];

/** Returns the section of the page that shows the object of a finding. @param {Finding} finding */
export function sectionOf({ code, groups }) {
  if (/proxy/.test(code)) return "proxies";
  if (/sentinel|quorum|-there/.test(code)) return "sentinels";
  if (/^slots|migration|^copy/.test(code)) return "slots";
  if (/^(host-drained|link-down|standby-behind|zone-.+)$/.test(code)) return "hosts";
  if (code === "requests-fail") return "traffic";
  return code === "no-group" || (groups.length && code !== "settling") ? "groups" : "overview";
}

/** @param {Status} status @param {number} group */
export const findingsOf = (status, group) =>
  status.findings.filter(({ code, groups }) => code !== "settling" && groups.includes(group));

/** Returns the findings about a group itself, also those that are part of another one. @param {Status} status @param {number} group */
export const symptomsOf = (status, group) => findingsOf(status, group)
  .flatMap((finding) => [finding, ...finding.includes ?? []])
  .filter(({ code, groups }) => !code.startsWith("host-") && groups.includes(group));

/** @param {Pick<View, "status" | "action" | "hottest" | "isOperator">} view @param {Finding} finding */
function item({ status, action, hottest, isOperator }, finding) {
  const { id, code, severity, groups, since, command, last_resort: lastResort, detail, includes = [], acknowledged: seen } = finding;
  const place = sectionOf(finding);
  const lists = code === "group-overloaded" && isOperator && typeof hottest === "object" ? [hottest.by_requests, hottest.by_bytes] : [];
  const [hot, large] = lists.map((list) => list.find(({ group }) => group === groups[0]));
  const link = href(status.product, place, place === "groups" && groups.length === 1 ? groups[0] : "");
  return h("li", { key: id, class: `finding ${severity}${seen ? " seen" : ""}`, "data-code": code },
    sign(severity),
    h("div", { class: "body" },
      h("div", { class: "title" }, h("a", { href: link }, translated(finding.summary)),
        h("span", { class: "dim" }, t("since {time} ({age})", { time: moment(since), age: duration(status.time - since) }))),
      h("p", {}, translated(finding.effect), " ", h("b", {}, translated(finding.advice))),
      command && h("code", { class: "command" }, withDashboard(command, status.dashboard)),
      lastResort && h("details", {}, h("summary", {}, t("Last resort")), h("code", { class: "command" }, withDashboard(lastResort, status.dashboard))),
      hot && h("p", { class: "detail" }, t("Hottest key: {key}", { key: keyName(hot) })),
      large && large.key !== hot?.key && h("p", { class: "detail" }, t("Most bytes: {key}", { key: keyName(large) })),
      detail && h("p", { class: "dim detail" }, detail),
      includes.length > 0 && h("details", {}, h("summary", {}, t("Consequences: {n}", { n: includes.length })),
        h("ul", {}, includes.map((one) => h("li", {}, translated(one.summary), " ", h("span", { class: "dim" }, one.detail))))),
      seen && h("p", { class: "note" }, t("Seen by {name} at {time}.", { name: seen.by, time: moment(seen.at) }), " ", seen.note)),
    severity !== "info" && !UNSTORED.includes(code) && action(seen ? unacknowledge(finding) : acknowledge(finding)));
}

/** @param {Pick<View, "status" | "action" | "query" | "replace" | "hottest" | "isOperator">} view @param {Finding[]} findings */
export function findingList(view, findings) {
  const list = (/** @type {Finding[]} */ some) => h("ul", { class: "findings" }, some.map((finding) => item(view, finding)));
  const more = findings.slice(SHOWN_MAX);
  return findings.length > 0 && h("div", { key: "findings", id: "findings" }, list(findings.slice(0, SHOWN_MAX)),
    more.length > 0 && h("details", { class: "more" }, h("summary", {}, t("More findings: {n}", { n: more.length })),
      paged(view, more, list, { name: "findings" })));
}

/** The findings that belong to the section of a view. @param {View} view */
export const ownFindings = (view) => findingList(view, view.status.findings.filter((finding) =>
  [finding, ...finding.includes ?? []].some((one) => sectionOf(one) === view.section)));
