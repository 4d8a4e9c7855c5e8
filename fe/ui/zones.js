// The dialogs for the roles of zones: standbys, switches and takeovers.

import { force, forced, forceQuery, step } from "./actions.js";
import * as api from "./api.js";
import { groupName, moment } from "./format.js";
import { t } from "./i18n.js";

/** @param {string} zone @returns {Action} */
export const makeStandby = (zone) => ({
  title: t("Make it a standby"),
  fields: [force(t("Do it even if groups would then refuse writes"))],
  danger: forced,
  steps: (v) => [step("zone/role", [zone, "standby"], ["zone", "standby", zone, v.force && "--force"], forceQuery(v))],
  effect: () => [t("Writes no longer wait for the replicas in {zone}, and no failover chooses them.", { zone }),
    t("Its masters move to the active zones.")],
});

/** @param {string} zone @returns {Action} */
export const makeActive = (zone) => ({
  title: t("Make it active"),
  steps: () => [step("zone/role", [zone, "active"], ["zone", "standby", zone, "--unset"])],
  effect: () => [t("Writes wait for the replicas in {zone} too, and a failover can choose them.", { zone })],
});

/** @param {string} zone @returns {Action} */
export const prefer = (zone) => ({
  title: t("Prefer"),
  steps: () => [step("zone/role", [zone, "preferred"], ["zone", "prefer", zone])],
  effect: () => [t("The masters move to {zone} whenever it has replicas in sync.", { zone })],
});

/** @param {string} zone @returns {Action} */
export const unprefer = (zone) => ({
  title: t("End preference"),
  steps: () => [step("zone/role", [zone, "active"], ["zone", "prefer", zone, "--unset"])],
  effect: () => [t("The masters no longer return to {zone} after a failover.", { zone })],
});

/** @param {string} zone @returns {Action} */
export const switchTo = (zone) => ({
  title: t("Switch to it"),
  fields: [force(t("Begin even if a replica there is not linked, or groups would then refuse writes"))],
  danger: forced,
  steps: (v) => [step("zone/switch", [zone], ["zone", "switch", zone, v.force && "--force"], forceQuery(v))],
  effect: () => [t("All masters move to {zone}, and no write is lost.", { zone }), t("The other zones become standbys.")],
});

/** Returns what a takeover would do to each group, and why it needs force. @param {Takeover} plan */
export function planLines({ groups, obstacles }) {
  if (groups.length === 0) return [t("No master would move.")];
  /** @param {Takeover["groups"][number]} row */
  const line = ({ group, from, to, missing_since: since, may_lack_slots: mayLackSlots }) => [
    `${groupName(group)}: ${from} → ${to || "–"}.`,
    since === null ? t("Writes since an unknown time may be missing.") : t("Writes since {time} may be missing.", { time: moment(since) }),
    mayLackSlots && t("So may all keys of slots that have migrated without the standby."),
  ].filter(Boolean).join(" ");
  return [...groups.map(line), ...obstacles.map((why) => t("Obstacle: {why}", { why }))];
}

/** @param {string} product @param {string} zone @returns {Action} */
export const takeOver = (product, zone) => ({
  title: t("Take over"),
  fields: [force(t("Also accept the obstacles"))],
  danger: () => true,
  steps: (v) => [step("zone/takeover", [zone], ["zone", "takeover", zone, "--confirm", v.force && "--force"], forceQuery(v))],
  effect: () => [t("The servers in {zone} replace the lost masters. The writes that they lack are lost.", { zone }),
    t("The other zones become standbys.")],
  details: async () => planLines(await api.takeoverPlan(product, zone)),
});

/** @returns {Action} */
export const skipStandby = () => ({
  title: t("Skip the standby"),
  danger: () => true,
  steps: () => [step("zone/skip", [], ["zone", "skip", "--force"], { force: "1" })],
  effect: () => [t("The queued migrations continue without the standby zones."),
    t("Until the standby has caught up, a takeover would lose all keys of the migrated slots.")],
});
