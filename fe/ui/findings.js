// What is wrong, what that means for clients, and what to do next. No browser in here: tests run it
// with node.
//
// "Bad" is what hurts clients now, or lets the next death of a master go without an answer though
// it was provided for. "Warn" is what is not as it should be, and whatever only one process stands
// for. So nothing is found when any one process could be lost now and clients went on. Dashboards
// are not judged: their figures do not say who stands by, and clients need none.
//
// A cause takes in what follows from it: one dead process is one finding.

import { bytes, groups, proxies, sentinels, SLOTS } from "./figures.js";

/**
 * @typedef {"bad" | "warn" | "busy"} Level
 * @typedef {{level: Level, code: string, link: string, object?: string, text: string, effect: string,
 *   next: string, admin?: string, shell?: string}} Problem `object`: the address or token of the process that
 *   it is about; `admin`: the flags of codis-admin for the next step; `shell`: a command of another program
 * @typedef {(problem: Problem) => void} Add
 * @typedef {Record<string, {total: number, errors: number}>} Counts by the token of a proxy
 */

/** The part of `maxmemory`, or of the machine's memory, above which a server counts as full. */
const FULL_SHARE = 0.95;
/** How many bytes a replica may be behind, besides what one poll sees later than the other. */
const BEHIND_BYTES = 64 * 1024 * 1024;
/** Parts of the requests that are answered with an error from which on it is said. */
const [ERRORS_SOME, ERRORS_MOST] = [0.1, 0.5];
/** Over how many seconds requests are counted, so that what is mended is soon gone. */
export const COUNTED_S = 20;
/** Reasons against a failover that are the same for each group. */
const FOR_ALL = ["no-sentinels", "too-few-sentinels"];
/** Reasons for which the sentinels promote a replica now only with `--force`. */
const NEED_FORCE = ["needs-force", "waiting-for-master"];
/** Fewer requests say nothing. */
const REQUESTS_MIN = 5;

const several = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
const cli = (addr, words) => {
  const at = addr.lastIndexOf(":");
  return `redis-cli -h ${addr.slice(0, at).replace(/^\[|\]$/g, "")} -p ${addr.slice(at + 1)} ${words}`;
};

const sentence = (text) => (/[.!?]$/.test(text) ? text : `${text}.`);

/** A state that is not good, and for how long. */
const trouble = (row) =>
  `${row.status}${row.age === null ? "" : ` for ${row.age} s`}: ${row.detail}`;

/**
 * What is wrong, worst first.
 * @param {any} stats the figures of a dashboard
 * @param {string} product
 * @param {Counts} [before] the requests of each proxy a while ago; without them those since its start count
 * @returns {Problem[]}
 */
export function problems(stats, product, before) {
  if (!stats.group) return [];
  /** @type {Problem[]} */
  const found = [];
  /** @type {Add} */
  const add = (problem) => void found.push(problem);
  const watch = watchers(stats, product);
  const told = stats.group.blocked ?? {};
  groups(stats).forEach((group) => groupProblems(group, told[group.id] ?? [], watch, add));
  slotProblems(stats, add);
  proxyProblems(proxies(stats), before, add);
  sentinelProblems(stats, watch, add);
  judgedProblems(stats.problems ?? [], [...found], add);
  const order = ["bad", "warn", "busy"];
  return found.sort((a, b) => order.indexOf(a.level) - order.indexOf(b.level));
}

/** Level, heading and effect of each kind of problem that the dashboard reports. */
const KINDS = {
  "writes-fail": ["bad", "writes are failing", "Clients get errors."],
  "data-lost": ["bad", "data was lost", "Writes that clients saw acknowledged are gone."],
  "data-at-risk": ["warn", "one more fault would lose data", "Clients are served."],
  "not-fenced": ["warn", "not covered by the slot fence", "Clients are served."],
};
/** The findings of this page that already describe a reason of the dashboard, in more detail. */
const SAME = {
  "master-down": ["master-down"], "master-unreachable": ["master-down"], "master-is-replica": ["master-follows"],
  "no-server": ["group-empty"], "slots-offline": ["slots-offline"], maxmemory: ["memory-full"],
  misconf: ["save-fails"], "save-fails": ["save-fails"],
  "single-copy": ["no-replica", "replica-down", "replica-strays", "replica-copies"],
};

/** The problems that the dashboard has judged. @param {any[]} judged @param {Problem[]} found @param {Add} add */
function judgedProblems(judged, found, add) {
  for (const { kind, reason, group, proxy, text } of judged) {
    const [level, heading, effect] = KINDS[kind] ?? ["warn", kind, "See the status."];
    const link = group ? `groups/${group}` : proxy ? "proxies" : "slots";
    const repeats = (one) => one.link === link && SAME[reason]?.includes(one.code) && (level !== "bad" || one.level === "bad");
    if (found.some(repeats)) continue;
    const who = [group && `group-${group}`, proxy && `proxy ${proxy}`].filter(Boolean).join(", ") || "slots";
    add({ level, code: `${kind}-${reason}`, link, object: proxy || text, text: `${who}: ${heading}`, effect,
      next: sentence(text), admin: proxy ? "--proxy-status" : "--group-status" });
  }
}

/** What the sentinels can do together. */
function watchers(stats, product) {
  const all = sentinels(stats, product);
  const alive = all.filter((sentinel) => sentinel.level === "good");
  const majority = Math.floor(all.length / 2) + 1;
  const needed = Math.max(...alive.map((sentinel) => sentinel.needed), 0) || majority;
  return { all, alive, needed, able: alive.length > 0 && alive.length >= needed };
}

/** @param {any} group @param {{reason: string, server: string, text: string}[]} blocked @param {any} watch @param {Add} add */
function groupProblems(group, blocked, watch, add) {
  const [link, name, gid] = [`groups/${group.id}`, `group-${group.id}`, group.id];
  const [master, ...replicas] = group.servers;
  const owns = group.slots > 0;
  if (!master) {
    if (owns) {
      add({ level: "bad", code: "group-empty", link, text: `${name} owns ${several(group.slots, "slot")} and has no server`,
        effect: "Requests for their keys fail.", next: "Add a server.", admin: `--group-add --gid=${gid} --addr=HOST:PORT` });
    }
    return;
  }
  if (group.promoting) {
    add({ level: "warn", code: "promoting", link, text: `${name} is promoting: ${group.promoting}`,
      effect: "Requests for its slots may wait.", next: "Wait. If it does not end, resume the promotion in the row of the new master." });
  }
  if (group.out_of_sync) {
    add({ level: "warn", code: "group-out-of-sync", link, text: `${name} is OUT OF SYNC: SYNC it`,
      effect: "Proxies may not have its newest servers.", next: "Send its slots to the proxies again.", admin: `--resync-group --gid=${gid}` });
  }
  if (group.ha_elsewhere) {
    add({ level: "bad", code: "master-elsewhere", link, text: `${name}: the sentinels' master ${group.ha_elsewhere} is not in the group`,
      effect: "The dashboard does not apply failovers of this group.", next: "Add that server to the group, or SYNC the sentinels.",
      admin: `--group-add --gid=${gid} --addr=${group.ha_elsewhere}` });
  }
  const heirs = replicas.filter((server) => server.level === "good" && !server.link_wrong);
  masterProblems(group, master, blocked, watch, add);
  const spare = { heirs: heirs.length, masterFails: master.level !== "good" };
  const told = replicas.map((server) => replicaProblems(name, link, master, server, spare, add));
  if (owns && replicas.length === 0 && master.level === "good") {
    add({ level: "warn", code: "no-replica", link, text: `${name} has no replica`,
      effect: `If its master ${master.addr} dies, ${several(group.slots, "slot")} are not served and their data may be lost.`,
      next: "Add a server, then make it follow the master with its sync action.", admin: `--group-add --gid=${gid} --addr=HOST:PORT` });
  }
  if (owns && heirs.length && master.ha === "undefined" && watch.able) {
    add({ level: "warn", code: "not-monitored", link, text: `${name}: no sentinel names its master`,
      effect: "It is not replaced if it dies.", next: "If this persists, SYNC the sentinels.", admin: "--sentinel-resync" });
  }
  // What the dashboard says beyond what is found above, and below for all groups at once.
  const known = ["no-replica", "not-monitored", ...FOR_ALL, ...(told.some(Boolean) ? ["no-replica-in-step"] : [])];
  for (const { reason, server, text } of blocked) {
    if (known.includes(reason) || master.level !== "good" || told.includes(server)) continue;
    add({ level: "warn", code: reason, link, object: server, text: `${name}: its master could not be replaced${server ? ` (${server})` : ""}`,
      effect: sentence(text), next: "Check the servers of the group.", admin: "--group-status" });
  }
}

/** @param {any} group @param {any} master @param {any[]} blocked @param {any} watch @param {Add} add */
function masterProblems(group, master, blocked, watch, add) {
  const link = `groups/${group.id}`;
  const who = `group-${group.id}: master ${master.addr}`;
  const hurt = group.slots ? `Requests for its ${several(group.slots, "slot")} wait or fail.` : "It owns no slots: clients are not affected.";
  if (master.level !== "good") {
    add({ level: master.level, code: "master-down", link, text: `${who} is ${trouble(master)}`, effect: hurt,
      ...replacement(group, blocked, watch) });
  } else if (master.link_wrong) {
    add({ level: "bad", code: "master-follows", link, text: `${who} follows ${master.link}`,
      effect: "It refuses writes.", next: "Make it a master again, or promote the server that it follows.",
      admin: `--sync-action --create --addr=${master.addr}` });
  } else if (master.age !== null) {
    add({ level: "warn", code: "figures-old", link, text: `${who}: figures are ${master.age} s old`,
      effect: "Its state may have changed since.", next: "Check whether it answers.", shell: cli(master.addr, "PING") });
  }
  if (master.ha === "not_master" && !group.ha_elsewhere) {
    add({ level: "bad", code: "not-the-master", link, text: `${who} is not the master that the sentinels name`,
      effect: "Writes may go to a server that is not the master any more.", next: "If this persists, SYNC the sentinels.",
      admin: "--sentinel-resync" });
  }
  if (master.level === "good") healthProblems(group.id, who, link, master, add);
}

/** The next step for a master that is down. @param {any} group @param {any[]} blocked @param {any} watch */
function replacement(group, blocked, watch) {
  const promote = (addr) => `--promote-server --gid=${group.id} --addr=${addr}`;
  const heir = group.servers.find((server) => server.index > 0 && server.level === "good");
  if (!heir) return { next: "No replica answers: restart it." };
  if (watch.all.length && !watch.able) {
    return { next: "Too few sentinels answer to promote a replica: start them, or restart the master.", admin: "--group-status" };
  }
  const lossy = blocked.find(({ reason }) => NEED_FORCE.includes(reason));
  if (lossy) {
    return { next: `Replica ${lossy.server} may lack data: restart the master, or accept the loss and promote the replica.`,
      admin: `${promote(lossy.server)} --force` };
  }
  const next = watch.able ? "The sentinels replace it within seconds; if they do not, promote a replica."
    : "There are no sentinels to replace it: promote a replica, or restart it.";
  return { next, admin: promote(heir.addr) };
}

/** What keeps a server that answers from its work. @param {any} server @param {Add} add */
function healthProblems(gid, who, link, server, add) {
  const { addr, info } = server;
  const figure = (name) => Number(info[name] ?? 0);
  const [used, most, machine] = [figure("used_memory"), figure("maxmemory"), figure("total_system_memory")];
  if (most && used >= FULL_SHARE * most) {
    const evicts = (info.maxmemory_policy ?? "noeviction") !== "noeviction";
    add({ level: evicts ? "warn" : "bad", code: "memory-full", link, text: `${who} is full: ${bytes(used)} of ${bytes(most)}`,
      effect: evicts ? `It deletes keys to make room (${info.maxmemory_policy}).` : "It refuses writes (OOM).",
      next: "Move slots to other groups, or give it more memory.", shell: cli(addr, "CONFIG SET maxmemory BYTES") });
  } else if (machine && figure("used_memory_rss") >= FULL_SHARE * machine) {
    add({ level: "bad", code: "memory-full", link, text: `${who} uses all memory of its machine: ${bytes(machine)}`,
      effect: "The kernel may kill it at any time.", next: "Move slots to other groups, or set a limit.",
      admin: `--slot-action --create-some --gid-from=${gid} --gid-to=GROUP --num-slots=COUNT` });
  }
  const failed = ["rdb_last_bgsave_status", "aof_last_write_status", "aof_last_bgrewrite_status"]
    .filter((name) => (info[name] ?? "ok") !== "ok");
  if (failed.length) {
    add({ level: "bad", code: "save-fails", link, text: `${who} cannot save its data (${failed.join(", ")})`,
      effect: "It may refuse writes (MISCONF), and would restart with old data.",
      next: "Check its log and the disk, then save again.", shell: cli(addr, "BGSAVE") });
  }
}

/** Says what is wrong with a replica; gives its address if anything is. */
function replicaProblems(name, link, master, server, spare, add) {
  const who = `${name}: replica ${server.addr}`;
  const lost = spare.heirs ? `${several(spare.heirs, "other replica")} could take over.`
    : "No replica could take over from the master now.";
  const warn = (code, text, effect, next, rest = {}) => {
    add({ level: "warn", code, link, object: server.addr, text: `${who} ${text}`, effect, next, ...rest });
    return server.addr;
  };
  if (server.level !== "good") {
    return warn("replica-down", `is ${trouble(server)}`, lost, "Restart it, or remove it from the group.",
      { shell: cli(server.addr, "PING") });
  }
  if (server.link_wrong) {
    // It cannot follow a master that is gone: that one is reported.
    if (spare.masterFails) return null;
    if (server.info.master_sync_in_progress === "1") {
      add({ level: "busy", code: "replica-copies", link, object: server.addr, text: `${who} copies the data of its master`, effect: lost, next: "Wait." });
      return server.addr;
    }
    return warn("replica-strays", server.link === "NO:ONE" ? "follows no master" : `follows ${server.link}`, lost,
      "Make it follow the master: its own data is replaced.", { admin: `--sync-action --create --addr=${server.addr}` });
  }
  if (server.action === "synced_failed") {
    return warn("sync-failed", "has a failed sync action", lost, "Start the sync action again.",
      { admin: `--sync-action --create --addr=${server.addr}` });
  }
  const behind = Number(master.info.master_repl_offset ?? 0) - Number(server.info.slave_repl_offset ?? NaN);
  if (behind > BEHIND_BYTES) {
    return warn("replica-behind", `is ${bytes(behind)} behind`, "Writes that it does not have are lost if the master dies.",
      "Check its network, disk and load.", { shell: cli(server.addr, "INFO replication") });
  }
  if (server.age !== null) {
    return warn("figures-old", `has figures that are ${server.age} s old`, "Its state may have changed since.",
      "Check whether it answers.", { shell: cli(server.addr, "PING") });
  }
  return null;
}

/** @param {any} stats @param {Add} add */
function slotProblems(stats, add) {
  const [slots, link] = [stats.slots ?? [], "slots"];
  const models = stats.group.models ?? [];
  if (models.length === 0) {
    add({ level: "warn", code: "no-group", link: "groups", text: "There is no group yet", effect: "No key can be stored.",
      next: "Create one, add servers to it, and assign the slots to it.", admin: "--create-group --gid=1" });
    return;
  }
  const known = new Set(models.map((group) => group.id));
  const offline = slots.filter((slot) => slot.group_id === 0 && !slot.action?.state).length;
  if (offline) {
    add({ level: "bad", code: "slots-offline", link, text: `${offline} of ${SLOTS} slots are offline: requests for their keys fail`,
      effect: "No group owns them.", next: "Assign them to groups.", admin: "--rebalance --confirm" });
  }
  const lost = slots.filter((slot) => slot.group_id && !known.has(slot.group_id));
  if (lost.length) {
    add({ level: "bad", code: "slots-lost", link, text: `${lost.length} slots belong to groups that do not exist`,
      effect: "Requests for their keys fail.", next: "Create the group again, or assign them to another one.",
      admin: `--create-group --gid=${lost[0].group_id}` });
  }
  const status = stats.slot_action?.progress?.status ?? "";
  if (status.startsWith("[ERROR]")) {
    add({ level: "bad", code: "migration-fails", link, text: `migration: ${status}`,
      effect: "The dashboard keeps retrying; requests for keys of the slot may fail.", next: "Fix the cause, or cancel the migration of the slot." });
  }
  const moving = slots.filter((slot) => slot.action?.state).length;
  if (moving) {
    const disabled = Boolean(stats.slot_action?.disabled);
    add({ level: disabled ? "warn" : "busy", code: "slots-move", link,
      text: `${moving} slots are migrating or pending${disabled ? ", and migration is disabled" : ""}`,
      effect: "Clients are served during the migration.", next: disabled ? "Enable migration." : "Wait.",
      admin: disabled ? "--slot-action --disabled=0" : undefined });
  }
}

/** @param {any[]} all @param {Counts | undefined} before @param {Add} add */
function proxyProblems(all, before, add) {
  const link = "proxies";
  const serving = all.filter((proxy) => proxy.level === "good").length;
  const more = { next: "Start another one and register it.", admin: "--create-proxy --addr=HOST:11080" };
  if (all.length === 0) {
    add({ level: "bad", code: "no-proxy", link, text: "There is no proxy", effect: "Clients cannot connect.", ...more });
  } else if (all.length === 1 && serving === 1) {
    add({ level: "warn", code: "one-proxy", link, text: "There is only one proxy",
      effect: "If it dies, clients cannot connect until it is restarted.", ...more });
  }
  for (const proxy of all) {
    const name = `proxy-${proxy.id} (${proxy.admin_addr})`;
    if (proxy.level !== "good") {
      add({ level: proxy.level, code: "proxy-down", link, object: proxy.token, text: `${name} is ${trouble(proxy)}`,
        effect: serving ? `Its clients must connect to ${serving === 1 ? "the remaining proxy" : `one of the ${serving} others`}.`
          : "No proxy is online: clients cannot connect.",
        next: "Restart it. If it runs but is not online, SYNC brings it online again.", admin: `--reinit-proxy --token=${proxy.token}` });
      continue;
    }
    if (proxy.age !== null) {
      add({ level: "warn", code: "figures-old", link, object: proxy.token, text: `${name}: figures are ${proxy.age} s old`,
        effect: "Its state may have changed since.", next: "Check whether it answers.", shell: cli(proxy.proxy_addr, "PING") });
    }
    if (proxy.switched) {
      add({ level: "warn", code: "proxy-switched", link, object: proxy.token, text: `${name} follows a master that the dashboard does not name: SYNC it`,
        effect: "Proxies may send requests to different masters.", next: "Send it all slots again.", admin: `--reinit-proxy --token=${proxy.token}` });
    }
    deafness(name, proxy, add);
    stoppedWrites(name, proxy, add);
    errors(name, proxy, before?.[proxy.token], add);
  }
}

/** A proxy that no sentinel speaks to. @param {Add} add */
function deafness(name, proxy, add) {
  const { servers = [], unfollowed = {} } = proxy.figures.sentinels ?? {};
  const reasons = servers.map((addr) => unfollowed[addr]);
  if (servers.length === 0 || !reasons.every(Boolean)) return;
  const isLocked = reasons.some((reason) => /NOAUTH|WRONGPASS|NOPERM|authentication failed/.test(reason));
  add({ level: "warn", code: "proxy-unfollowing", link: "proxies", object: proxy.token, text: `${name} follows no sentinel: ${reasons[0]}`,
    effect: "While no dashboard runs, it does not switch to a new master.",
    next: isLocked ? "Set sentinel_auth_pass (and sentinel_auth_user) in its proxy.toml." : "Check whether it can reach the sentinels." });
}

/** A proxy that the sentinels do not permit to write. @param {Add} add */
function stoppedWrites(name, proxy, add) {
  // A proxy that reports its readiness also reports its problems, and the dashboard lists them.
  if ("ready" in proxy.figures) return;
  const leases = Object.entries(proxy.figures.sentinels?.leases ?? {});
  const lost = leases.filter(([, state]) => state === "lost").map(([group]) => `group-${group}`);
  if (lost.length === 0) return;
  add({ level: "bad", code: "writes-stopped", link: "proxies", object: proxy.token, text: `${name} sends no writes to ${lost.join(", ")}`,
    effect: "Writes to their slots wait, and then fail. Reads go on.",
    next: "It must reach more than half of the sentinels: start those that are down, or repair the network." });
}

/** Requests that clients get an error for. @param {Add} add */
function errors(name, proxy, before, add) {
  const now = requests(proxy.figures);
  // A counter that was reset begins anew.
  const since = before && before.total <= now.total && before.errors <= now.errors ? before : { total: 0, errors: 0 };
  const [total, failed] = [now.total - since.total, now.errors - since.errors];
  const isNow = before !== undefined || Number(proxy.figures.ops?.qps ?? 0) > 0;
  const share = total ? Math.min(1, failed / total) : 0;
  if (!isNow || total < REQUESTS_MIN || share < ERRORS_SOME) return;
  add({ level: share >= ERRORS_MOST ? "bad" : "warn", code: "requests-fail", link: "proxies", object: proxy.token,
    text: `${name} answers ${share === 1 ? "every request" : `${Math.floor(100 * share)} % of requests`} with an error`,
    effect: `${failed} of ${total} ${before ? `in the last ${COUNTED_S} s` : "since it started"}.`,
    next: "INFO counts the errors by their first word.", shell: cli(proxy.proxy_addr, "INFO proxy") });
}

/** The requests of a proxy so far, and those that ended with an error. */
export function requests(figures) {
  const { total = 0, fails = 0, redis = {} } = figures?.ops ?? {};
  return { total, errors: Math.max(fails, redis.errors ?? 0) };
}

/** @param {any} stats @param {any} watch @param {Add} add */
function sentinelProblems(stats, watch, add) {
  const { all, alive, needed, able } = watch;
  const link = "sentinels";
  const { blocked } = stats.group;
  /** What the dashboard says of all groups; the original says nothing. */
  const told = (reason) => Object.values(blocked ?? {}).flat().find((one) => one.reason === reason);
  const more = { next: "Add sentinels, three at least, each on a machine of its own.", admin: "--sentinel-add --addr=HOST:26379" };
  if (all.length === 0) {
    if (!groups(stats).some((group) => group.slots && group.servers.length)) return;
    // Ours say whether a codis-ha watches, once they say anything.
    const judged = Object.keys(blocked ?? {}).length > 0;
    if (judged && !told("no-sentinels")) return;
    add({ level: "warn", code: "no-sentinels", link, text: "There are no sentinels",
      effect: `A master that dies is not replaced${judged ? "" : ", unless a codis-ha runs for this product"}.`, ...more });
  } else if (!able) {
    const dead = all.filter((sentinel) => sentinel.level !== "good").map((sentinel) => `${sentinel.addr} is ${trouble(sentinel)}`);
    add({ level: "bad", code: "too-few-sentinels", link,
      text: `${alive.length} of ${several(all.length, "sentinel")} ${alive.length === 1 ? "answers" : "answer"}, and ${needed} must agree`,
      effect: `A master that dies is not replaced.${dead.length ? ` ${dead.join("; ")}.` : ""}`,
      ...(dead.length ? { next: "Restart them.", shell: undefined } : more) });
  } else if (told("too-few-sentinels")) {
    add({ level: "bad", code: "too-few-sentinels", link, text: "The sentinels could not agree on a new master",
      effect: sentence(told("too-few-sentinels").text), next: "Check which of them have found each other.",
      shell: cli(alive[0].addr, "SENTINEL MASTERS") });
  } else if (alive.length === all.length && alive.length === needed) {
    add({ level: "warn", code: "no-spare-sentinel", link,
      text: all.length === 1 ? "There is only one sentinel" : `There are only ${all.length} sentinels, and all must agree`,
      effect: "If one dies, a master that dies afterwards is not replaced.", ...more });
  }
  for (const sentinel of all) {
    const name = `sentinel ${sentinel.addr}`;
    if (sentinel.level !== "good" && able) {
      add({ level: sentinel.level, code: "sentinel-down", link, object: sentinel.addr, text: `${name} is ${trouble(sentinel)}`,
        effect: alive.length > needed ? "The others can still replace a master." : "The others can still replace a master, but not if another one dies.",
        next: "Restart it.", shell: cli(sentinel.addr, "PING") });
    }
    for (const master of sentinel.down.filter((master) => answers(stats, master))) {
      add({ level: "bad", code: "master-down-there", link, object: `${sentinel.addr} ${master}`, text: `${name} reports the master of ${master} as down`,
        effect: "The dashboard reaches it: the network between sentinel and master may be interrupted.", next: "Check its state at the sentinel.",
        shell: cli(sentinel.addr, `SENTINEL MASTER ${master}`) });
    }
    if (sentinel.mismatch.length) {
      add({ level: "warn", code: "sentinel-differs", link, object: sentinel.addr, text: `${name} monitors other servers than the dashboard`,
        effect: "It may promote a server that is not in the group.", next: "SYNC the sentinels.", admin: "--sentinel-resync" });
    }
  }
  if (stats.sentinels?.model?.out_of_sync) {
    add({ level: "warn", code: "sentinels-out-of-sync", link, text: "sentinels are OUT OF SYNC: SYNC them",
      effect: "They may not monitor the newest servers.", next: "Send them the groups again.", admin: "--sentinel-resync" });
  }
}

/** Whether the dashboard reaches the master of a monitored name; if not, that is reported already. */
function answers(stats, name) {
  const group = groups(stats).find(({ id }) => name.endsWith(`-${id}`));
  return !group?.servers[0] || group.servers[0].level === "good";
}
