// The dialogs for keys, clients, server settings, hosts and spares.

import { checkQuery, force, forced, forceQuery, note, noteFlag, step } from "./actions.js";
import * as api from "./api.js";
import { groupName, hostOf } from "./format.js";
import { t } from "./i18n.js";

/** @param {Status} status @param {number} [value] @returns {Field} */
const groupOrAll = (status, value = 0) => ({
  name: "gid", label: t("Group"), value,
  choices: [[0, t("All groups")], ...status.groups.map(({ id }) => /** @type {[number, string]} */ ([id, groupName(id)]))],
});
/** @param {string | number} gid */
const groupFlag = (gid) => Number(gid) !== 0 && `--group=${gid}`;

/** @param {Status} status @returns {Action} */
export const scanKeys = (status) => ({
  title: t("Scan for big keys"),
  fields: [groupOrAll(status), { name: "masters", kind: "checkbox", label: t("Scan the master of a group that has no replica") }],
  steps: (v) => [step("keys/scan", [v.gid], ["keys", "big", groupFlag(v.gid), v.masters && "--masters"], v.masters ? { masters: "1" } : {})],
  effect: () => [t("One replica of each group is scanned, for at most a fifth of its time.")],
});

/** @returns {Action} */
export const cancelScan = () => ({
  title: t("Stop the scan"),
  steps: () => [step("keys/cancel-scan", [], ["keys", "big", "--cancel"])],
  effect: () => [t("The keys that it has found stay listed.")],
});

/** @param {string} by `id`, `host`, `name` or `user` @param {string | number} value @returns {Action} */
export const killClients = (by, value) => ({
  title: t("Disconnect"),
  danger: () => true,
  steps: () => [step("clients/kill", [by, value], ["client", "kill", `--${by}=${value}`])],
  effect: () => [t("The connections are closed. Requests in flight get no reply, and clients may reconnect.")],
});

/** @param {Status} status @param {Record<string, string>} allowed @param {number} [gid] @returns {Action} */
export const setSetting = (status, allowed, gid) => ({
  title: t("Change setting"),
  fields: [
    { name: "name", label: t("Setting"), value: "maxmemory", choices: Object.keys(allowed).map((name) => [name, name]) },
    { name: "value", label: t("Value") }, groupOrAll(status, gid), force(t("Set it even if keys may be evicted or writes refused")),
  ],
  danger: forced,
  steps: (v) => [step("server/set", [v.gid, v.name, v.value], ["server", "set", v.name, v.value, groupFlag(v.gid), v.force && "--force"], forceQuery(v))],
  effect: ({ name, value }) => [t("Masters and replicas get {name} {value} without a restart, and keep it over their files.", { name, value })],
});

/** @param {number} gid 0 for all groups @param {string} name @returns {Action} */
export const unsetSetting = (gid, name) => ({
  title: t("Remove setting"),
  fields: [force(t("Remove it even if keys may be evicted or writes refused"))],
  danger: forced,
  steps: (v) => [step("server/unset", [gid, name], ["server", "unset", name, groupFlag(gid), v.force && "--force"], forceQuery(v))],
  effect: () => [t("Unless the cluster has another {name}, each server uses its file at its next start.", { name })],
});

/** @param {string} host @returns {Action} */
export const drainHost = (host) => ({
  title: t("Drain host"),
  fields: [note(), force(t("Drain it even if too few copies, sentinels, proxies or dashboards remain"))],
  danger: forced,
  steps: (v) => [step("host/drain", [host], ["host", "drain", host, noteFlag(v), v.force && "--force"], { note: v.note, ...forceQuery(v) })],
  effect: (_, { groups }) => [
    t("Masters that move away from {host}: {n}.", { host, n: groups.filter(({ servers: [master] }) => master && hostOf(master.addr) === host).length }),
    t("Its proxy becomes unready, and its absence raises no page.")],
});

/** @param {string} host @returns {Action} */
export const resumeHost = (host) => ({
  title: t("Resume host"),
  steps: () => [step("host/resume", [host], ["host", "resume", host])],
  effect: () => [t("Its proxy becomes ready. Balance the masters afterwards.")],
});

/** @param {string} product @returns {Action} */
export const balanceMasters = (product) => ({
  title: t("Balance masters"),
  steps: () => [step("group/balance", [], ["group", "balance"])],
  effect: () => [t("Switchovers spread the masters evenly over the hosts.")],
  async details() {
    const moves = await api.balancePlan(product);
    return moves.length ? moves.map(({ group, from, to }) => `${groupName(group)}: ${from} → ${to}`) : [t("No master would move.")];
  },
});

/** Returns how many slots of a group each other one gets. The smallest get them. @param {Status} status @param {Group} group */
export function takers(status, { id, slots }) {
  const isDrained = (/** @type {Group} */ { servers: [master] }) => hostOf(master.addr) in (status.drained ?? {});
  const others = status.groups.filter((other) => other.id !== id && other.servers.length && !isDrained(other)).map((other) => ({ ...other, gets: 0 }));
  for (let left = others.length && slots; left > 0; left -= 1) {
    others.reduce((least, other) => (other.slots + other.gets < least.slots + least.gets ? other : least)).gets += 1;
  }
  return others.filter(({ gets }) => gets > 0);
}

/** The first half of `group drain`. @param {Status} status @param {Group} group @returns {Action} */
export const drainGroup = (status, group) => ({
  title: t("Drain group"),
  steps: () => takers(status, group).map(({ id, gets }) =>
    step("slots/action/create-some", [group.id, id, gets], ["slots", "move", "--from", group.id, "--count", gets, "--to", id], checkQuery({}))),
  effect: () => [t("The slots migrate with their keys, and clients are served meanwhile."), t("Afterwards the group can be removed here.")],
});

/** The second half. @param {Group} group @returns {Action} */
export const removeDrained = ({ id, servers }) => ({
  title: t("Remove group and servers"),
  steps: () => [...servers.toReversed().map(({ addr }) => step("group/del", [id, addr], ["group", "remove-server", id, addr])),
    step("group/remove", [id], ["group", "remove", id])],
  effect: () => [t("Group {id} is removed. The processes of its servers keep running.", { id })],
});

/** @param {string} host @param {string} zone @returns {Action} */
export const setZone = (host, zone) => ({
  title: t("Set zone"),
  fields: [{ name: "zone", label: t("Zone"), value: zone, optional: true }],
  steps: (v) => [step("host/zone", v.zone ? [host, v.zone] : [host], ["host", "zone", host, v.zone || "--unset"])],
  effect: () => [t("Hosts of one zone count as failing together. Without a zone, the data center of its servers applies.")],
});

/** @returns {Action} */
export const addSpare = () => ({
  title: t("Add spare"),
  fields: [{ name: "addr", label: t("Address (host:port)") }],
  steps: (v) => [step("spare/add", [v.addr], ["spare", "add", v.addr])],
  effect: () => [t("The empty server replaces a replica that stays down.")],
});

/** @param {string} addr @returns {Action} */
export const reuseServer = (addr) => ({
  title: t("Make it a spare"),
  danger: () => true,
  steps: () => [step("spare/add", [addr], ["spare", "add", addr, "--force"], { force: "1" })],
  effect: () => [t("All keys of {addr} are deleted.", { addr })],
});

/** @param {string} addr @returns {Action} */
export const removeSpare = (addr) => ({
  title: t("Remove spare"),
  steps: () => [step("spare/remove", [addr], ["spare", "remove", addr])],
  effect: () => [t("The cluster forgets {addr}. Its process keeps running.", { addr })],
});
