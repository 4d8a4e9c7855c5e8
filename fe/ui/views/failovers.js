// Failovers: one sentence for each, and the timeline of one.

import { h, svg } from "../dom.js";
import { count, groupName, latency, moment } from "../format.js";
import { t } from "../i18n.js";
import { badge, empty, loaded, mono, numeric, paged, section, table } from "../parts.js";
import { href } from "../route.js";

/** @param {Failover} failover */
export const groupOf = ({ name }) => Number(name.slice(name.lastIndexOf("-") + 1));

/** @param {Failover} failover */
const idOf = (failover) => `${groupOf(failover)}-${failover.to}-${Math.floor(failover.start_unix_ms / 1000)}`;

/** Each sentinel records its own start of an outage; starts this close belong to the same one. */
const SAME_OUTAGE_MS = 5000;

/** Returns true if `later` is the next attempt after an election without a winner. @param {Failover} later @param {Failover} earlier */
const repeatsElection = (later, earlier) => earlier.outcome === "not-elected" && later.name === earlier.name
  && later.epoch > earlier.epoch && Math.abs(later.start_unix_ms - earlier.start_unix_ms) < SAME_OUTAGE_MS;

/** Returns the changes of master in the audit log. @param {Entry[]} acts @returns {Failover[]} */
export function fromAudit(acts) {
  return acts.filter(({ outcome }) => outcome === "done").flatMap(({ at, records = [] }) => records.flatMap(({ record, before, after }) => {
    const [from, to] = [before, after].map((group) => group?.servers?.[0]?.server);
    return record.startsWith("group-") && from && to && from !== to
      ? [{ name: `group-${after.id}`, epoch: 0, start_unix_ms: Date.parse(at), from, to, cause: "", outcome: "", voters: [], stages: [], candidates: [] }] : [];
  })).reverse();
}

/** Returns the failovers, newest first. Only codis-sentinel keeps records; otherwise the audit log has them. @param {View} view */
export function known({ failovers, acts }) {
  if (Array.isArray(failovers) && failovers.length) {
    // The sentinels record each attempt to replace the same master.
    return failovers.filter((failover, i) => i === 0 || idOf(failover) !== idOf(failovers[i - 1]))
      .filter((failover, _, all) => !all.some((later) => repeatsElection(later, failover)));
  }
  return Array.isArray(acts) ? fromAudit(acts) : [];
}

/** @param {Failover} failover */
export function sentence({ from, to, cause, outcome, took_ms: took }) {
  if (outcome === "no-good-slave") return t("{from} was not replaced, because no replica could take over.", { from });
  if (!to) return t("{from} was not replaced ({outcome}).", { from, outcome });
  if (took === undefined) return t("{to} took over from {from}.", { from, to });
  const values = { from, to, time: latency(1000 * took) };
  if (cause === "o_down") return t("{to} took over in {time} from {from}, which did not answer.", values);
  if (cause === "lost_data") return t("{to} took over in {time} from {from}, which restarted with less data.", values);
  if (cause === "no_writes") return t("{to} took over in {time} from {from}, which refused writes.", values);
  return t("{to} took over in {time} from {from} on request.", values);
}

/** @param {View} view @param {Failover[]} failovers */
export function failoverList(view, failovers) {
  if (failovers.length === 0) return empty(t("None"));
  return paged(view, failovers, (some) => h("ul", { class: "panel rows" }, some.map((failover) => h("li", { key: idOf(failover), class: "failover" },
    h("time", { class: "dim" }, moment(failover.start_unix_ms / 1000)), h("b", {}, groupName(groupOf(failover))),
    h("span", {}, sentence(failover)), failover.loss && badge("critical", t("Data lost")),
    failover.stages.length > 0 && h("a", { class: "end", href: href(view.product, "failovers", `${groupOf(failover)}-${failover.epoch}`) }, t("Timeline"))))));
}

/** @param {Failover} failover @param {Failover["stages"][number]} stage */
function describe({ leader, voters, from, to }, { name, addr }) {
  const values = { leader, from, to, addr, voters: voters.length };
  /** @type {Record<string, string>} */
  const texts = {
    s_down: t("One sentinel finds the master down"),
    o_down: t("The quorum agrees"),
    stood: t("{leader} starts an election", values),
    elected: t("{leader} is elected with {voters} votes", values),
    selected: t("{to} is chosen", values),
    ordered: t("{to} receives the command to take over", values),
    promoted: t("{to} is the master", values),
    told: t("Dashboards and proxies are notified"),
    "replica-done": t("{addr} replicates the new master", values),
    "proxy-stopped": t("Proxy {addr} stops writing to {from}", values),
    "first-write": t("First write through proxy {addr}", values),
    end: t("The failover is over"),
  };
  return texts[name] ?? name;
}

/** @param {Failover} failover */
function timeline(failover) {
  const { stages, candidates } = failover;
  const percent = (/** @type {number} */ ms) => `${(99 * ms) / Math.max(1, ...stages.map((stage) => stage.ms))}%`;
  const rows = stages.map((stage, i) => {
    const before = Math.min(stage.ms, stages[i - 1]?.ms ?? 0);
    return { key: i, cells: [`${count(stage.ms)} ms`, describe(failover, stage), svg("svg", { class: "bar span", "aria-hidden": "true" },
      svg("rect", { class: "track", width: "100%", height: "100%" }),
      svg("rect", { x: percent(before), width: percent(stage.ms - before), height: "100%" }),
      svg("rect", { x: percent(stage.ms), width: 2, height: "100%" }))] };
  });
  return [
    section("timeline", `${groupName(groupOf(failover))} · ${moment(failover.start_unix_ms / 1000)}`, failover.loss && badge("critical", t("Data lost")),
      h("p", { class: "lead" }, sentence(failover)), table([numeric(t("Time")), t("Step"), ""], rows)),
    candidates.length > 0 && section("candidates", t("Candidate replicas, best first"), null,
      table([t("Replica"), numeric(t("Offset")), t("Refused because")],
        candidates.map(({ addr, offset, refused = [] }) => ({ key: addr, cells: [mono(addr), count(offset), refused.join(", ") || "–"] })))),
  ];
}

/** @param {View} view */
export function failovers(view) {
  if (!view.entity) return section("failovers", t("Failovers"), null, failoverList(view, known(view)));
  return loaded(view.failovers, (all) => {
    const found = all.find((failover) => `${groupOf(failover)}-${failover.epoch}` === view.entity);
    return found ? timeline(found) : empty(t("The sentinels have no record of this failover."));
  });
}
