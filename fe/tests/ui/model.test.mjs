// What the page makes of figures.

import assert from "node:assert/strict";
import test from "node:test";

import { sha256 } from "../../ui/sha256.js";
import * as model from "../../ui/model.js";
import { healthy } from "./healthy.mjs";

test("masters and proxies are summed", () => {
  assert.deepEqual(model.totals(healthy()), { qps: 14, sessions: 4, memory: 1024, keys: 7 });
});

test("our dashboards tell how long a peer is silent", () => {
  const stats = healthy();
  stats.group.stats["b:1"] = { unixtime: 100, timeout: true, age_ms: 2600 };
  assert.equal(model.groups(stats)[0].servers[1].age, 3);
  assert.equal(model.groups(stats)[0].servers[0].age, null);
});

test("a product without anything is readable", () => {
  const empty = { slots: [], group: { models: [], stats: {} }, proxy: { models: [], stats: {} },
    sentinels: { model: {}, stats: {}, masters: {} } };
  assert.deepEqual(model.problems(empty, "demo").map((problem) => problem.code), ["no-proxy", "no-group"]);
  assert.deepEqual(model.groups({}), []);
  assert.deepEqual(model.problems({}, "demo"), []);
});

test("servers are marked as the sentinels see them", () => {
  const stats = healthy();
  const marks = () => model.groups(stats)[0].servers.map((server) => server.ha);
  assert.deepEqual(marks(), ["master", "slave"]);
  assert.equal(model.haConflict(stats), false);
  delete stats.sentinels.masters["1"];
  assert.deepEqual(marks(), ["undefined", "undefined"]);
  stats.sentinels.masters["1"] = "b:1";
  assert.deepEqual(marks(), ["not_master", "real_master"]);
  assert.equal(model.haConflict(stats), true);
  stats.sentinels.masters["1"] = "c:1";
  assert.equal(model.groups(stats)[0].ha_elsewhere, "c:1");
  stats.sentinels.model.servers = [];
  assert.deepEqual(marks(), ["", ""]);
});

test("a sentinel's figures are those of this product", () => {
  const stats = healthy();
  const seen = stats.sentinels.stats["s:1"].sentinel;
  const { master } = seen["demo-1"];
  seen["demo2-1"] = { master: { ...master, flags: "master,s_down" }, slaves: [] };
  const [sentinel] = model.sentinels(stats, "demo");
  assert.deepEqual([sentinel.masters, sentinel.down, sentinel.slaves, sentinel.sentinels, sentinel.needed], [1, [], 1, 3, 2]);
  assert.deepEqual(sentinel.mismatch, []);
});

test("servers that only one side knows are named", () => {
  const stats = healthy();
  const { master, slaves } = stats.sentinels.stats["s:1"].sentinel["demo-1"];
  const mismatch = () => model.sentinels(stats, "demo")[0].mismatch;
  master.runid = "";
  assert.deepEqual(mismatch(), ["[+]group=1,server=a:1,runid=NA", "[-]group=1,server=a:1,runid=ra"]);
  master.runid = "ra-before-its-restart";
  assert.deepEqual(mismatch(), [], "the sentinel learns the new one a while later");
  slaves.push({ runid: "rx", ip: "x", port: "1" });
  assert.deepEqual(mismatch(), ["[+]group=1,server=x:1,runid=rx"]);
});

test("slots become runs", () => {
  const slot = (id, group_id, action = {}) => ({ id, group_id, action });
  const moving = { state: "migrating", index: 1, target_id: 2 };
  const runs = model.ranges([slot(0, 1), slot(1, 1), slot(2, 1, moving), slot(3, 0), slot(4, 0)]);
  assert.deepEqual(runs.map((r) => [r.beg, r.end, r.group, r.lane, r.target]), [
    [0, 1, 1, "default", 0], [2, 2, 1, "migrating", 2], [3, 4, 0, "offline", 0]]);
});

test("the secret is that of the dashboard", () => {
  assert.equal(sha256("Codis-XAuth-[demo]").slice(0, 32), "c32db19baf104a834a2d07a99c55a19a");
  assert.equal(sha256("abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
  assert.equal(sha256(""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
  assert.equal(sha256("a".repeat(55)).slice(0, 16), "9f4390f8d30c2dd9");
  assert.equal(sha256("a".repeat(56)).slice(0, 16), "b35439a4ac6f0948");
});

test("bytes are for people", () => {
  assert.deepEqual([0, 1023, 1024, 4188616, "", undefined].map(model.bytes),
    ["0 B", "1023 B", "1.0 KiB", "4.0 MiB", "0 B", "0 B"]);
});

test("replicas are marked by the in-sync set, if their group has one", () => {
  const stats = healthy();
  const shown = () => {
    const [group] = model.groups(stats);
    return [...group.servers.map((server) => server.in_sync), group.single_copy_ms];
  };
  assert.deepEqual(shown(), [undefined, undefined, undefined]);
  stats.write_ack = { mode: "sync", sets: { 1: { members: ["b:1"] } } };
  assert.deepEqual(shown(), [undefined, true, undefined]);
  stats.write_ack.sets[1] = { members: [], single_copy_ms: 4200 };
  assert.deepEqual(shown(), [undefined, false, 4200]);
});
