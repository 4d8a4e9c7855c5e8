// What the page finds wrong: one line for each cause, with what it means and the next step.

import assert from "node:assert/strict";
import test from "node:test";

import { problems } from "../../ui/model.js";
import { healthy, GROUP, UP } from "./healthy.mjs";

/** What is found after a change of the healthy product. */
function found(change, before) {
  const stats = healthy();
  change(stats);
  return problems(stats, "demo", before);
}

const line = (problem) => `${problem.level} ${problem.link} ${problem.text}`;

/** Asserts that a change makes one finding, which says all that it must. */
function only(change, pattern, before) {
  const all = found(change, before);
  assert.equal(all.length, 1, `${pattern}: ${all.map(line).join("\n")}`);
  const [problem] = all;
  assert.match(line(problem), pattern);
  assert.match(problem.effect, /\.$/, "what it means");
  assert.match(problem.next, /\.$/, "the next step");
  assert.doesNotMatch(JSON.stringify(problem), /undefined|NaN/);
  return problem;
}

const hung = (age) => ({ unixtime: 100, timeout: true, age_ms: age });
const dead = () => ({ unixtime: 100, error: { Cause: "refused" } });

test("nothing is wrong when any one process could be lost", () => {
  assert.deepEqual(found(() => {}), []);
});

test("whatever only one process stands for is found before that one is lost", () => {
  const alone = only((s) => { s.group.models[0].servers.pop(); delete s.group.stats["b:1"];
    for (const seen of Object.values(s.sentinels.stats)) seen.sentinel["demo-1"].slaves = []; },
  /^warn groups\/1 group-1 has no replica/);
  assert.match(alone.effect, /master a:1 dies, 1024 slots are not served/);
  assert.match(alone.admin, /--group-add --gid=1/);
  only((s) => { s.proxy.models.pop(); }, /^warn proxies There is only one proxy/);
  only((s) => { s.proxy.models = []; }, /^bad proxies There is no proxy/);
  only((s) => { s.sentinels = { model: {}, stats: {}, masters: {} }; }, /^warn sentinels There are no sentinels/);
  only((s) => { s.sentinels.model.servers.pop();
    for (const seen of Object.values(s.sentinels.stats)) seen.sentinel["demo-1"].master["num-other-sentinels"] = "1"; },
  /^warn sentinels There are only 2 sentinels, and all must agree/);
});

test("sentinels that are too few to agree are one finding, with those that are dead", () => {
  const lost = only((s) => { s.sentinels.stats["s:2"] = dead(); s.sentinels.stats["s:3"] = hung(2000); },
    /^bad sentinels 1 of 3 sentinels answers, and 2 must agree/);
  assert.match(lost.effect, /A master that dies is not replaced.*s:2 is ERROR: refused; s:3 is TIMEOUT for 2 s/);
  only((s) => { for (const addr of ["s:1", "s:2", "s:3"]) s.sentinels.stats[addr] = dead(); },
    /^bad sentinels 0 of 3 sentinels answer, and 2 must agree/);
  only((s) => { s.sentinels.stats["s:1"].sentinel["demo-1"].master.quorum = "4"; }, /^bad .*3 of 3 sentinels answer, and 4 must/);
  const one = only((s) => { s.sentinels.stats["s:3"] = dead(); }, /^bad sentinels sentinel s:3 is ERROR/);
  assert.match(one.effect, /not if another one dies/);
});

test("requests that end with an error are found by their part of all", () => {
  const ops = (total, fails, errors, qps = 7) => (s) => { s.proxy.stats.t.stats.ops = { total, fails, redis: { errors }, qps }; };
  const all = only(ops(500, 0, 500), /^bad proxies proxy-1 .*answers every request with an error/);
  assert.match(all.effect, /500 of 500 since it started/);
  assert.equal(all.shell, "redis-cli -h p1 -p 1 INFO proxy");
  only(ops(500, 500, 0), /^bad proxies .*every request/);
  only(ops(500, 0, 100), /^warn proxies .*20 % of requests/);
  assert.deepEqual(found(ops(500, 0, 500, 0)), [], "who knows when that was");
  // An hour of good requests hides nothing.
  const before = { t: { total: 100_000, errors: 10 }, u: { total: 1000, errors: 2 } };
  only(ops(100_100, 0, 100), /^bad proxies .*90 % of requests/, before);
  assert.deepEqual(found(ops(100_100, 0, 11), before), []);
  assert.deepEqual(found(ops(100_003, 0, 13), before), [], "three requests say nothing");
  only(ops(50, 0, 50), /every request/, before);
});

test("a master that is full or cannot save is found while it still answers", () => {
  const info = (more) => (s) => Object.assign(s.group.stats["a:1"].stats, more);
  const full = { used_memory: "1000000", maxmemory: "1000000" };
  assert.match(only(info(full), /^bad groups\/1 .*master a:1 is full: 976.6 KiB of 976.6 KiB/).effect, /refuses writes/);
  assert.match(only(info({ ...full, maxmemory_policy: "allkeys-lru" }), /^warn .*is full/).effect, /deletes keys/);
  only(info({ used_memory_rss: "990", total_system_memory: "1000" }), /^bad .*all memory of its machine/);
  for (const name of ["rdb_last_bgsave_status", "aof_last_write_status"]) {
    assert.match(only(info({ [name]: "err" }), /^bad .*a:1 cannot save its data/).effect, /MISCONF/);
  }
  only((s) => { info({ master_repl_offset: "900000000" })(s); s.group.stats["b:1"].stats.slave_repl_offset = "0"; }, /^warn .*replica b:1 is 858.3 MiB behind/);
});

test("one dead replica is one finding, whether its last answer is known or not", () => {
  const run = (last) => (s) => { s.group.stats["b:1"] = { ...dead(), age_ms: 2000, last }; };
  const gone = only(run(undefined), /^warn groups\/1 group-1: replica b:1 is ERROR for 2 s: refused/);
  assert.match(gone.effect, /No replica could take over/);
  only(run(UP({ run_id: "rb" })), /^warn groups\/1 .*replica b:1 is ERROR/);
  // The dashboard has its name, the sentinels its number.
  const named = (s) => {
    s.group.models[0].servers[1].server = "host-b:1";
    delete s.group.stats["b:1"];
    s.group.stats["host-b:1"] = dead();
  };
  only(named, /^warn groups\/1 .*replica host-b:1 is ERROR/);
});

test("one dead master is one finding", () => {
  const gone = only((s) => {
    s.group.stats["a:1"] = dead();
    s.group.stats["b:1"].stats.master_link_status = "down";
    for (const seen of Object.values(s.sentinels.stats)) seen.sentinel["demo-1"].master.flags = "master,o_down";
    s.group.blocked = { 1: [{ reason: "no-replica-in-step", server: "b:1", text: "x" }] };
  }, /^bad groups\/1 group-1: master a:1 is ERROR: refused/);
  assert.match(gone.next, /sentinels replace it within seconds/);
  assert.equal(gone.admin, "--promote-server --gid=1 --addr=b:1");
});

test("what the dashboard knows of a group is shown, and not said twice", () => {
  const blocked = (reason, server, text) => (s) => { s.group.blocked = { 1: [{ reason, server, text }] }; };
  const hidden = only(blocked("renamed-commands", "b:1", "b:1 has no SLAVEOF; start it without rename-command"),
    /^warn groups\/1 group-1: its master could not be replaced \(b:1\)/);
  assert.match(hidden.effect, /without rename-command/);
  only((s) => { blocked("no-replica-in-step", "", "none")(s); s.group.stats["b:1"] = dead(); }, /replica b:1 is ERROR/);
  only((s) => { blocked("too-few-sentinels", "", "two")(s); s.sentinels.stats["s:1"] = s.sentinels.stats["s:2"] = dead(); },
    /^bad sentinels 1 of 3/);
  only((s) => { const two = [{ reason: "too-few-sentinels", server: "", text: "they do not know each other" }];
    s.group.blocked = { 1: two, 2: two }; }, /^bad sentinels The sentinels could not agree/);
  const none = { model: {}, stats: {}, masters: {} };
  const alone = only((s) => { blocked("no-sentinels", "", "none")(s); s.sentinels = none; }, /^warn sentinels There are no sentinels/);
  assert.equal(alone.effect, "A master that dies is not replaced.");
  const watched = found((s) => { blocked("priority-zero", "b:1", "its priority is 0")(s); s.sentinels = none; });
  assert.deepEqual(watched.map((problem) => problem.code), ["priority-zero"], "a codis-ha watches");
});

test("each thing that is wrong is said once, with its place", () => {
  only((s) => { s.group.stats["a:1"] = hung(); }, /^bad groups\/1 .*master a:1 is TIMEOUT/);
  only((s) => { delete s.group.stats["b:1"]; }, /^warn groups\/1 .*replica b:1 is PENDING/);
  only((s) => { s.group.stats["b:1"].stats.master_link_status = "down"; }, /^warn .*follows a:1:down/);
  only((s) => { Object.assign(s.group.stats["b:1"].stats, { master_link_status: "down", master_sync_in_progress: "1" }); },
    /^busy .*b:1 copies the data/);
  only((s) => { delete s.group.stats["b:1"].stats.master_addr; }, /^warn .*b:1 follows no master/);
  only((s) => { s.group.stats["a:1"].stats.master_addr = "x:1"; }, /^bad .*a:1 follows x:1/);
  only((s) => { s.group.stats["b:1"].unixtime = 80; }, /^warn .*b:1 has figures that are 20 s old/);
  only((s) => { s.sentinels.masters["1"] = "b:1"; }, /^bad .*a:1 is not the master that the sentinels name/);
  only((s) => { s.sentinels.masters["1"] = "c:1"; }, /^bad groups\/1 .*master c:1 is not in the group/);
  only((s) => { delete s.sentinels.masters["1"]; }, /^warn groups\/1 group-1: no sentinel names its master/);
  only((s) => { s.proxy.stats.t = hung(4200); }, /^bad proxies proxy-1 .*TIMEOUT for 4 s: no answer/);
  only((s) => { s.group.models[0].out_of_sync = true; }, /^warn groups\/1 .*OUT OF SYNC/);
  only((s) => { s.group.models[0].promoting = { index: 1, state: "prepared" }; }, /^warn .*promoting: prepared/);
  only((s) => { s.group.models[0].servers[1].action = { state: "synced_failed" }; }, /^warn .*has a failed sync action/);
  only((s) => { s.slots[5].group_id = 0; }, /^bad slots 1 of 1024 slots are offline/);
  only((s) => { s.slots[5].group_id = 2; }, /^bad slots 1 slots belong to groups that do not exist/);
  only((s) => { s.slots[5].action = { index: 1, state: "pending", target_id: 1 }; }, /^busy slots 1 slots are migrating/);
  only((s) => { s.slot_action.progress.status = "[ERROR] Slot[0005]: x"; }, /^bad slots migration: \[ERROR\]/);
  only((s) => { s.proxy.stats.t.stats.online = false; }, /^warn proxies proxy-1 .*PENDING: not online/);
  only((s) => { s.proxy.stats.t.stats.sentinels = { switched: true }; }, /^warn proxies .*SYNC it/);
  only((s) => { s.sentinels.model.out_of_sync = true; }, /^warn sentinels .*OUT OF SYNC/);
  only((s) => { s.sentinels.stats["s:1"].sentinel["demo-1"].master.flags = "master,s_down"; },
    /^bad sentinels sentinel s:1 reports the master of demo-1 as down/);
  only((s) => { s.sentinels.stats["s:1"].sentinel["demo-1"].slaves.push({ runid: "rx", ip: "x", port: "1" }); },
    /^warn sentinels sentinel s:1 monitors other servers/);
});

test("a proxy that no sentinel speaks to is found, with the setting that it needs", () => {
  const follows = (unfollowed) => (s) => { s.proxy.stats.t.stats.sentinels = { servers: ["s:1", "s:2"], unfollowed }; };
  assert.deepEqual(found(follows({ "s:1": "refused" })), [], "one is enough");
  const deaf = only(follows({ "s:1": "NOAUTH", "s:2": "NOAUTH" }), /^warn proxies proxy-1 .*follows no sentinel: NOAUTH/);
  assert.match(deaf.next, /sentinel_auth_pass/);
});

test("a proxy that may not write is found", () => {
  const leases = (states) => (s) => { s.proxy.stats.t.stats.sentinels = { leases: states }; };
  assert.deepEqual(found(leases({ 1: "held", 2: "off" })), []);
  only(leases({ 1: "held", 2: "lost" }), /^bad proxies proxy-1 .*sends no writes to group-2$/);
});

test("an empty group without slots is no problem, one with slots is", () => {
  assert.deepEqual(found((s) => { s.group.models.push(GROUP(2, [])); }), []);
  only((s) => { s.group.models.push(GROUP(2, [])); s.slots[3].group_id = 2; }, /^bad groups\/2 group-2 owns 1 slot and has no server/);
});

test("what is bad comes before what is not", () => {
  const levels = found((s) => {
    s.slots[1].action = { index: 1, state: "pending", target_id: 1 };
    s.sentinels.model.out_of_sync = true;
    s.proxy.stats.t = hung();
  }).map((problem) => problem.level);
  assert.deepEqual(levels, ["bad", "warn", "busy"]);
});

test("the problems that the dashboard has judged are shown", () => {
  const stats = healthy();
  stats.problems = [
    { kind: "data-at-risk", reason: "single-copy", group: 1, proxy: "", text: "no replica is in sync" },
    { kind: "writes-fail", reason: "old-table", group: 1, proxy: "p1:2", text: "the table is too old" },
  ];
  assert.deepEqual(problems(stats, "demo").map(({ level, text, next }) => [level, text, next]), [
    ["bad", "group-1, proxy p1:2: writes are failing", "the table is too old."],
    ["warn", "group-1: one more fault would lose data", "no replica is in sync."],
  ]);
});
