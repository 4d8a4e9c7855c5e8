// Changes that the page offers: its calls, its effect, and the equivalent command.

import { groupName } from "./format.js";
import { t } from "./i18n.js";
import { bySlot, moving, SLOTS } from "./slots.js";

/** Returns a value as one word of a shell. @param {string | number} value */
export function quoted(value) {
  const text = String(value);
  return /^[\w.:,@%+/=-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Adds the address of the dashboard to a command of codis-admin. @param {string} command @param {string} dashboard */
export const withDashboard = (command, dashboard) =>
  command.replace(/^codis-admin /, () => `codis-admin --dashboard=${quoted(dashboard)} `);

/** @param {Action} action @param {Values} values @param {string} dashboard */
export function commands(action, values, dashboard) {
  const lines = action.steps(values).map(({ command }) => command.filter((word) => word !== false).map(quoted));
  return lines.map((words) => withDashboard(`codis-admin ${words.join(" ")}`, dashboard)).join("\n");
}

/** Returns what is wrong with a value, or "". @param {Field} field @param {string} text */
export function fieldProblem(field, text) {
  const { label, min = 0, max = 0 } = field;
  if (field.kind === "checkbox") return "";
  // A choice is always valid, even if its value is empty.
  if (field.choices) return field.choices.length ? "" : t("{label}: there is nothing to choose.", { label });
  if (text.trim() === "") return field.optional ? "" : t("{label}: a value is required.", { label });
  const value = Number(text);
  const fits = field.kind !== "number" || (Number.isInteger(value) && value >= min && value <= max);
  return fits ? "" : t("{label}: enter a whole number from {min} to {max}.", { label, min, max });
}

/** A step. @param {string} route @param {(string | number)[]} parameters @param {(string | number | false)[]} command @param {Record<string, string>} [query] */
export const step = (route, parameters, command, query) => ({ route, parameters, command, query });
const always = () => true;
/** @param {Values} values */
export const forced = (values) => Boolean(values.force);
/** @param {Values} values @returns {Record<string, string>} */
export const forceQuery = (values) => (values.force ? { force: "1" } : {});
/** Makes the dashboard refuse a harmful change. @param {Values} values @returns {Record<string, string>} */
export const checkQuery = (values) => (values.force ? {} : { check: "1" });
/** @param {string} label @returns {Field} */
export const force = (label) => ({ name: "force", kind: "checkbox", label });
/** @returns {Field} */
export const note = () => ({ name: "note", label: t("Note for other operators"), optional: true });
/** @param {Values} values */
export const noteFlag = (values) => values.note !== "" && `--note=${values.note}`;

/** @param {Finding} finding @returns {Action} */
export const acknowledge = ({ id }) => ({
  title: t("Acknowledge"),
  fields: [note()],
  steps: (v) => [step("findings/ack", [id], ["ack", id, noteFlag(v)], { note: v.note })],
  effect: () => [t("Others see that you have seen this finding, until it ends or gets worse.")],
});

/** @param {Finding} finding @returns {Action} */
export const unacknowledge = ({ id }) => ({
  title: t("Withdraw acknowledgement"),
  steps: () => [step("findings/unack", [id], ["ack", id, "--undo"])],
  effect: () => [t("The finding counts as new again.")],
});

const GROUP_MAX = 9999;

/** Returns the number after the last group, or else the lowest free one. @param {Group[]} groups sorted by id */
function freeGroup(groups) {
  const last = groups.at(-1)?.id ?? 0;
  return last < GROUP_MAX ? last + 1 : groups.findIndex(({ id }, i) => id !== i + 1) + 1;
}

/** @param {Status} status @returns {Action} */
export const createGroup = (status) => ({
  title: t("Create group"),
  fields: [{ name: "gid", label: t("Group"), kind: "number", min: 1, max: GROUP_MAX, value: freeGroup(status.groups) }],
  steps: (v) => [step("group/create", [v.gid], ["group", "create", v.gid])],
  effect: (v) => [t("Group {id} is created without servers or slots.", { id: v.gid })],
});

/** @param {Group} group @returns {Action} */
export const removeGroup = ({ id }) => ({
  title: t("Remove group"),
  steps: () => [step("group/remove", [id], ["group", "remove", id])],
  effect: () => [t("The empty group {id} is removed.", { id })],
});

/** @param {string} addr */
const replicateStep = (addr) => step("group/action/create", [addr], ["group", "replicate", addr]);

/** @param {Group} group @returns {Action} */
export const addServer = ({ id, servers: [master] }) => ({
  title: t("Add server"),
  fields: [
    { name: "addr", label: t("Address (host:port)") },
    { name: "dc", label: t("Data center"), optional: true },
    ...(master ? [/** @type {Field} */ ({ name: "replicate", kind: "checkbox", value: true, label: t("Make it a replica immediately") })] : []),
    force(t("Add it even if it has data or seems to belong to another cluster")),
  ],
  danger: forced,
  steps: (v) => [
    step("group/add", [id, v.addr, ...(v.dc ? [v.dc] : [])],
      ["group", "add-server", id, v.addr, v.dc !== "" && `--datacenter=${v.dc}`, v.force && "--force"], forceQuery(v)),
    ...(v.replicate ? [replicateStep(v.addr)] : []),
  ],
  effect: ({ addr, replicate }) => [
    master ? t("{addr} is added to group {id}.", { addr, id }) : t("{addr} becomes the master of group {id}.", { addr, id }),
    ...(replicate ? [t("{addr} replicates {master}, which replaces its own data.", { addr, master: master.addr })] : []),
  ],
});

/** @param {Group} group @param {Server} server @returns {Action} */
export const removeServer = ({ id, servers }, { addr, state }) => ({
  title: t("Remove server"),
  danger: () => state === "up" && servers.length === 2,
  fields: [force(t("Remove it even if writes would fail, or it may have the last copy"))],
  steps: (v) => [step("group/del", [id, addr], ["group", "remove-server", id, addr, v.force && "--force"], checkQuery(v))],
  effect: () => [t("{addr} is removed from group {id}. Its process keeps running.", { addr, id }),
    ...(servers.length === 2 ? [t("The group has no replica afterwards.")] : [])],
});

/** @param {Group} group @param {Server} server @returns {Action} */
export const promote = ({ id, slots, servers: [master] }, { addr, replication }) => ({
  title: t("Promote"),
  fields: [force(t("Promote it even if writes may be lost"))],
  danger: (v) => v.force || !["in-sync", "replicating"].includes(replication),
  steps: (v) => [step("group/promote", [id, addr], ["group", "promote", id, addr, v.force && "--force"], { ...forceQuery(v), ...checkQuery(v) })],
  effect: () => [t("{addr} becomes the master of group {id} in place of {master}.", { addr, id, master: master.addr }),
    t("Proxies hold the requests for its {slots} slots meanwhile.", { slots }),
    ...(master.state === "up" ? [] : [t("The master does not answer, so its last writes cannot be handed over.")])],
});

/** @param {Group} group @param {Server} server @returns {Action} */
export const replicate = ({ id, servers: [master] }, { addr }) => ({
  title: addr === master.addr ? t("Make it a master") : t("Make it a replica"),
  danger: always,
  steps: () => [replicateStep(addr)],
  effect: () => [addr === master.addr ? t("{addr} becomes the master of group {id}.", { addr, id })
    : t("{addr} replicates {master}, which replaces its own data.", { addr, master: master.addr })],
});

/** @param {Server} server @returns {Action} */
export const cancelReplicate = ({ addr }) => ({
  title: t("Cancel queued replication"),
  steps: () => [step("group/action/remove", [addr], ["group", "replicate", addr, "--cancel"])],
  effect: () => [t("{addr} stays as it is.", { addr })],
});

/** @param {Group} group @param {Server} server @returns {Action} */
export const toggleReads = ({ id }, { addr, reads }) => ({
  title: reads ? t("Stop reads") : t("Allow reads"),
  steps: () => [step("group/replica-groups", [id, addr, reads ? 0 : 1], ["group", "reads", reads ? "off" : "on", id, addr])],
  effect: () => [reads ? t("Proxies no longer choose {addr} for reads.", { addr })
    : t("Proxies may send reads to {addr}. A replica may return older values.", { addr })],
});

/** @returns {Action} */
export const allReads = () => ({
  title: t("Set reads from replicas"),
  fields: [{ name: "on", label: t("Reads from replicas"), choices: [["off", t("No")], ["on", t("Yes")]] }],
  steps: (v) => [step("group/replica-groups-all", [v.on === "on" ? 1 : 0], ["group", "reads", v.on, "--all"])],
  effect: () => [t("This applies to all servers of all groups.")],
});

/** @param {Group} group @returns {Action} */
export const resyncGroup = ({ id }) => ({
  title: t("Send slots again"),
  steps: () => [step("group/resync", [id], ["group", "resync", id])],
  effect: () => [t("The slots of group {id} are sent to all proxies.", { id })],
});

/** @param {Group} group @returns {Action} */
export const pauseFailover = ({ id }) => ({
  title: t("Pause failover"),
  fields: [{ name: "minutes", label: t("Minutes"), kind: "number", min: 1, max: 1440, value: 30 }, note()],
  steps: (v) => [step("group/pause", [id, 60 * v.minutes], ["group", "pause", id, `--for=${v.minutes}m`, noteFlag(v)], { note: v.note })],
  effect: ({ minutes }) => [t("For {minutes} min, the master of group {id} is not replaced if it dies.", { minutes, id })],
});

/** @param {Group} group @returns {Action} */
export const resumeFailover = ({ id }) => ({
  title: t("Resume failover"),
  steps: () => [step("group/resume", [id], ["group", "resume", id])],
  effect: () => [t("The master of group {id} is replaced again if it dies.", { id })],
});

/** @param {Status} status @param {[number, number] | null} selected @returns {Action} */
export function moveSlots(status, selected) {
  const slot = { kind: /** @type {const} */ ("number"), min: 0, max: SLOTS - 1 };
  const owners = new Set(selected ? bySlot(status.slots).slice(selected[0], selected[1] + 1).map((range) => range.group_id) : []);
  const targets = status.groups.filter((group) => group.servers.length);
  /** @param {Values} v @param {Status} now @returns {string} why the dashboard would refuse the migration, if it would */
  const obstacle = (v, now) => {
    if (Number(v.first) > Number(v.last)) return t("The first slot must not be greater than the last.");
    const chosen = bySlot(now.slots).slice(v.first, v.last + 1);
    const isTaken = chosen.some((range) => range.state || range.group_id === Number(v.gid));
    return isTaken ? t("Some of these slots are migrating or already in that group. Choose other slots or another group.") : "";
  };
  return {
    title: t("Migrate slots"),
    fields: [
      { ...slot, name: "first", label: t("First slot"), value: selected?.[0] },
      { ...slot, name: "last", label: t("Last slot"), value: selected?.[1] },
      { name: "gid", label: t("To"), value: targets.find(({ id }) => !owners.has(id))?.id, choices: targets.map(({ id }) => [id, groupName(id)]) },
    ],
    steps: (v) => [step("slots/action/create-range", [v.first, v.last, v.gid], ["slots", "move", `${v.first}-${v.last}`, "--to", v.gid], checkQuery(v))],
    moves: (v, now) => (obstacle(v, now) ? {}
      : Object.fromEntries(Array.from({ length: v.last - v.first + 1 }, (_, i) => [v.first + i, Number(v.gid)]))),
    effect: (v, now) => [obstacle(v, now) || t("The slots migrate with their keys, and clients are served meanwhile.")],
  };
}

/** @returns {Action} */
export function rebalance() {
  /** @param {Values} values @returns {Record<string, string>} */
  const query = ({ by, pinned }) => ({ ...(by === "slots" ? {} : { by }), ...(pinned ? { pinned: "1" } : {}) });
  return {
    title: t("Rebalance"),
    fields: [{ name: "by", label: t("Balance by"), choices: [["slots", t("Slots")], ["memory", t("Memory")], ["keys", t("Keys")]] },
      { name: "pinned", kind: "checkbox", label: t("Also migrate slots that have pinned databases") }],
    plan: (v) => ({ route: "slots/rebalance", parameters: [0], query: query(v) }),
    steps: (v) => [step("slots/rebalance", [1], ["slots", "rebalance", v.by !== "slots" && `--by=${v.by}`, Boolean(v.pinned) && "--move-pinned", "--confirm"], { ...query(v), ...checkQuery(v) })],
    effect: () => [t("The slots migrate with their keys, and clients are served meanwhile.")],
  };
}

/** @param {Status} status @returns {Action} */
export const pinDatabases = (status) => ({
  title: t("Pin databases"),
  fields: [
    { name: "dbs", label: t("Databases, such as 3 or 1-15") },
    { name: "gid", label: t("Group"), choices: [["", t("Spread over all groups")],
      ...status.groups.filter(({ slots }) => slots > 0).map(({ id }) => /** @type {[number, string]} */ ([id, groupName(id)]))] },
    { name: "slot", label: t("Or one slot for all of them"), optional: true },
  ],
  steps({ dbs, gid, slot }) {
    const list = dbs.replace(/[\s,]+/g, ",");
    const [name, value] = slot ? ["slot", slot] : ["group", gid];
    return [step("db/pin", [list], ["db", "pin", list, value !== "" && `--${name}=${value}`], value === "" ? {} : { [name]: value })];
  },
  effect: () => [t("All keys of each database are kept in one slot, so every command works there."),
    t("A pin changes only while its database is empty. Proxies hold its requests for a moment.")],
});

/** @param {Database} database @returns {Action} */
export const unpinDatabase = ({ db }) => ({
  title: t("Unpin"),
  steps: () => [step("db/unpin", [db], ["db", "unpin", db])],
  effect: () => [t("Database {db} is sharded over all slots again.", { db }),
    t("A pin changes only while its database is empty. Proxies hold its requests for a moment.")],
});

/** @param {[number, number]} range @returns {Action} */
export const cancelMigration = ([first, last]) => ({
  title: t("Cancel migration"),
  steps: () => [step("slots/action/cancel-range", [first, last], ["slots", "cancel", `${first}-${last}`])],
  effect: () => [t("Slots {first} to {last} stay in the groups that own them now.", { first, last })],
});

/** @param {boolean} pause @returns {Action} */
export const pauseMigration = (pause) => ({
  title: pause ? t("Pause migration") : t("Resume migration"),
  steps: () => [step("slots/action/disabled", [pause ? 1 : 0], ["slots", pause ? "pause" : "resume"])],
  effect: (_, status) => [t("Slots that are migrating or queued: {n}.", { n: moving(status.slots) })],
});

/** @param {number} micros @returns {Action} */
export const throttleMigration = (micros) => ({
  title: t("Throttle migration"),
  fields: [{ name: "micros", label: t("Microseconds between two steps"), kind: "number", min: 0, max: 1e6, value: micros }],
  steps: (v) => [step("slots/action/interval", [v.micros], ["slots", "interval", v.micros])],
  effect: () => [t("A longer pause puts less load on the servers.")],
});

/** @returns {Action} */
export const addProxy = () => ({
  title: t("Add proxy"),
  fields: [{ name: "addr", label: t("Admin address (host:port)") }],
  steps: (v) => [step("proxy/create", [v.addr], ["proxy", "add", v.addr])],
  effect: () => [t("The proxy is registered, receives all slots, and accepts clients.")],
});

/** @param {ProxyRow} proxy @returns {Action} */
export const resyncProxy = ({ token, admin_addr: addr }) => ({
  title: t("Send slots again"),
  steps: () => [step("proxy/reinit", [token], ["proxy", "resync", addr])],
  effect: () => [t("All slots are sent to {addr}. Its clients stay connected.", { addr })],
});

/** @param {ProxyRow} proxy @returns {Action} */
export const removeProxy = ({ token, admin_addr: addr, clients }) => ({
  title: t("Remove proxy"),
  fields: [force(t("Remove it even if it does not answer; safe only if it has stopped"))],
  danger: (v) => v.force || clients > 0,
  steps: (v) => [step("proxy/remove", [token, v.force ? 1 : 0], ["proxy", "remove", addr, v.force && "--force"], checkQuery(v))],
  effect: () => [t("{addr} is shut down. Clients that lose their connection: {clients}.", { addr, clients })],
});

/** @returns {Action} */
export const addSentinel = () => ({
  title: t("Add sentinel"),
  fields: [{ name: "addr", label: t("Address (host:port)") }],
  steps: (v) => [step("sentinels/add", [v.addr], ["sentinel", "add", v.addr])],
  effect: () => [t("The sentinel monitors every group, and proxies subscribe to it.")],
});

/** @param {Sentinel} sentinel @returns {Action} */
export const removeSentinel = ({ addr }) => ({
  title: t("Remove sentinel"),
  fields: [force(t("Remove it even if it does not answer; safe only if it has stopped"))],
  danger: forced,
  steps: (v) => [step("sentinels/del", [addr, v.force ? 1 : 0], ["sentinel", "remove", addr, v.force && "--force"], checkQuery(v))],
  effect: (_, status) => [t("{addr} stops monitoring this cluster. Sentinels left: {n}.", { addr, n: status.sentinels.length - 1 })],
});

/** @returns {Action} */
export const resyncSentinels = () => ({
  title: t("Send groups again"),
  steps: () => [step("sentinels/resync-all", [], ["sentinel", "resync"])],
  effect: () => [t("All sentinels are set to monitor the masters on record.")],
});
