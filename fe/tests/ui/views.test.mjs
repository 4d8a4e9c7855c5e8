// The computations behind the views.

import assert from "node:assert/strict";
import test from "node:test";

import { ceiling, path } from "../../ui/chart.js";
import { isStandby, pageOf } from "../../ui/parts.js";
import { href, parse } from "../../ui/route.js";
import { parseRange, progress } from "../../ui/slots.js";
import { fromAudit, known } from "../../ui/views/failovers.js";
import { gauges, rated } from "../../ui/views/groups.js";
import { describe, folded, who } from "../../ui/views/history.js";
import { behind, described, zoneActions } from "../../ui/views/hosts.js";
import { coordinatorOf, urlsOf } from "../../ui/views/overview.js";

test("any name survives an address", () => {
  const route = { product: "a/b?c#中 %", section: "history", entity: "steps", query: { q: "x&y=?" } };
  assert.deepEqual(parse(href(route.product, route.section, route.entity, route.query)), route);
  assert.equal(parse("#100%").product, "100%");
  assert.deepEqual(["7", "0-1023", "9-2", "1024", "x", ""].map(parseRange), [[7, 7], [0, 1023], null, null, null, null]);
});

test("a line has a gap where points are missing", () => {
  const points = [[0, 1], [5, 2], [10, undefined], [15, 3], [60, 4]].map(([time, p99_us]) => ({ time, p99_us }));
  const same = (value) => value;
  assert.equal(path(points, { value: (point) => point.p99_us }, same, same), "M0.0 1.0h0L5.0 2.0M15.0 3.0h0M60.0 4.0h0");
  assert.deepEqual([0, 7, 27_186].map(ceiling), [2, 8, 30_000]);
});

const RUN = [[90, 7], [95, 0], [100, 100], [110, 80], [120, 60]].map(([time, moving]) => ({ time, moving }));
const migrating = (migration, time = 120) => progress(
  { time, slots: [{ begin: 0, end: 59, state: "pending" }], migration: { progress: { status: "" }, ...migration } }, RUN);
const copy = (keys, keys_left, keys_per_second) => ({ keys, keys_left, keys_per_second });
const FAILED = { progress: { status: "[ERROR] why" } };

test("all figures of a migration count slots, or all count keys", () => {
  const running = { state: "running", detail: "" };
  assert.deepEqual(migrating({ migrated: 40 }), { ...running, inKeys: false, done: 40, total: 100, rate: 2, secondsLeft: 30 });
  assert.deepEqual(migrating({ migrated: 40, copies: [copy(500, 100, 90), copy(100, 300, 10)] }),
    { ...running, inKeys: true, done: 600, total: 1000, rate: 100, secondsLeft: 30 });
  assert.deepEqual(migrating({ copies: [copy(500, 0, 90)] }), { ...running, inKeys: true, done: 500, total: 500, rate: 0, secondsLeft: null });
  assert.deepEqual(migrating({}), { ...running, inKeys: false, done: 0, total: 60, rate: 0, secondsLeft: null }, "40 slots were cancelled");
});

test("only a migration that advances without errors has a time left", () => {
  for (const [state, migration, time] of [
    ["paused", { disabled: true, copies: [copy(5, 5, 5)] }],
    ["stalled", { copies: [copy(5, 5, 5), copy(5, 5, 0)] }],
    ["stalled", { ...FAILED, copies: [copy(5, 0, 5)] }],
    ["stalled", { slots: [{ error: "" }, { error: "why" }] }],
    ["stalled", { ...FAILED, migrated: 40 }, 140],
    ["retrying", { ...FAILED, copies: [copy(5, 5, 5)] }],
    ["running", { migrated: 40 }, 140],
  ]) {
    const found = migrating(migration, time);
    assert.deepEqual([found.state, found.secondsLeft], [state, null], JSON.stringify(migration));
  }
});

test("any number in an address is a page that exists", () => {
  assert.deepEqual(pageOf(256, 25, "11"), { page: 11, pages: 11, begin: 250, end: 256 });
  assert.deepEqual([undefined, "", "x", "-3", "2.5", "99", "Infinity"].map((wanted) => pageOf(50, 25, wanted).page), [1, 1, 1, 1, 2, 2, 2]);
  assert.deepEqual(pageOf(0, 25, "3"), { page: 1, pages: 1, begin: 0, end: 0 });
});

test("a group stands out at twice the median, unless it is nearly idle", () => {
  const hot = (...rates) => rated({ findings: [], groups: rates.map((requests, id) => ({ id, slots: 1, servers: [{ requests }] })) }).map((group) => group.hot);
  assert.deepEqual(hot(1000, 1100, 2200), [false, false, true]);
  assert.deepEqual(hot(1, 1, 50), [false, false, false]);
});

test("the bars of empty and idle groups are not full", () => {
  const group = (keys, mib, requests) => ({ keys, memory: mib * 1024 ** 2, requests });
  const bars = (...groups) => groups.map(gauges(groups)).map(({ memory, requests }) => [memory, requests]);
  assert.deepEqual(bars(group(0, 2, 5), group(1, 2, 5)), [[0, 0.05], [0.125, 0.05]]);
  assert.deepEqual(bars(group(0, 66, 0)), [[0, 0]], "only a replication backlog");
  assert.deepEqual(bars(group(9, 100, 4000), group(9, 400, 2000)), [[0.25, 1], [1, 0.5]]);
  assert.deepEqual(bars({ ...group(9, 23, 0), limit: 500 * 1024 ** 2 }), [[0.046, 0]]);
});

test("an action is one row with its records", () => {
  const call = { from: "10.0.0.9:1", what: "group/promote/1/b:1 forced", outcome: "done", at: "2026-01-01T00:00:00Z" };
  const group = (server) => ({ id: 1, servers: [{ server }] });
  const records = [{ record: "group-[1]", before: group("a:1"), after: group("b:1") }];
  const entries = [
    { ...call, kind: "change", records }, { ...call, kind: "call" },
    { ...call, kind: "call", what: "slots/rebalance/0" },
    { ...call, kind: "change", what: "adopt 1 b:1", records: [{ record: "ha group-[1]" }] },
  ];
  assert.deepEqual(folded(entries), [{ ...call, kind: "call", records }]);
  assert.equal(describe(call), "Promoted b:1 in group 1 (forced)");
  assert.equal(describe({ what: "slots/action/create-range/0/9/2" }), "Migrated slots 0 to 9 to group 2");
  assert.deepEqual([call, { ...call, for: "10.0.0.1, 10.0.0.2" }, { ...call, user: "ana" }].map(who), ["10.0.0.9", "10.0.0.1", "ana"]);
  assert.deepEqual(fromAudit(entries).map(({ from, to }) => [from, to]), [["a:1", "b:1"]]);
});

test("calls and the dashboard's own steps name their spares", () => {
  for (const [what, text] of [
    ["host/zone/h/rack-1", "Set the zone of host h"],
    ["spare/add/s:1 forced", "Added the spare s:1 (forced)"],
    ["spare/remove/s:1", "Removed the spare s:1"],
    ["spare/replace 7 [::1]:1 s:1", "Began to replace [::1]:1 with s:1 in group 7"],
    ["spare/retire 7 r:1", "Removed the lost server r:1 from group 7"],
    ["spare/keep 7 s:1", "Kept the spare s:1 in group 7"],
    ["adopt 7 s:1", "Made s:1 the master of group 7"],
  ]) assert.equal(describe({ what }), text);
});

test("a split vote and the election after it are one failover", () => {
  const split = { name: "demo-1", epoch: 3, start_unix_ms: 60_900, outcome: "not-elected" };
  const won = { name: "demo-1", epoch: 4, start_unix_ms: 60_100, outcome: "end", to: "r:1" };
  const shown = (...failovers) => known({ failovers }).map(({ epoch }) => epoch);
  assert.deepEqual(shown(split, won), [4]);
  assert.deepEqual(shown(split), [3]);
  assert.deepEqual(shown({ ...won, name: "demo-2" }, split), [4, 3]);
  assert.deepEqual(shown({ ...won, start_unix_ms: 600_000 }, split), [4, 3]);
});

test("a standby is never shown as less far behind than it may be", () => {
  const shown = [[1, []], [179, []], [7201, []], [null, [2, 3]], [null, []]].map(([behind_seconds, unknown_groups]) => behind({ behind_seconds, unknown_groups }));
  assert.deepEqual(shown, ["at most 1 s", "at most 3 min", "at most 3 h", "unknown for group 2, 3", ""]);
});

test("only the processes of a standby zone are marked", () => {
  const hosts = [{ host: "w", zone: "west" }, { host: "[::1]", zone: "east" }, { host: "n", zone: "" }];
  const zone_roles = [{ zone: "west", role: "preferred" }, { zone: "east", role: "standby" }];
  assert.deepEqual(["w:1", "[::1]:1", "n:1", "x:1"].filter((addr) => isStandby({ hosts, zone_roles }, addr)), ["[::1]:1"]);
  assert.equal(isStandby({ hosts }, "[::1]:1"), false, "an older dashboard");
});

test("a zone offers the dialogs of its role, and a takeover while the masters are lost", () => {
  const offered = (role, replicas, ...findings) =>
    zoneActions({ product: "demo", status: { findings } }, { zone: "e", role, replicas }).map(({ title }) => title);
  assert.deepEqual(offered("standby", 1), ["Switch to it", "Take over", "Make it active"]);
  assert.deepEqual(offered("preferred", 1), ["End preference", "Make it a standby"]);
  assert.deepEqual(offered("active", 1, { code: "zone-lost" }), ["Prefer", "Make it a standby", "Take over"]);
  assert.deepEqual(offered("active", 0, { code: "zone-lost" }), ["Prefer", "Make it a standby"]);
});

test("the history names the changes of zones", () => {
  for (const [what, text, from] of [
    ["zone/role/e/standby forced", "Made zone e a standby (forced)"],
    ["zone/role/w/preferred", "Preferred zone w"],
    ["zone/role/w/active", "Made zone w active"],
    ["zone/switch/e", "Switched to zone e"],
    ["zone/switch", "Moved a master to a zone with a better role", "dashboard"],
    ["zone/takeover/e", "Took over with zone e"],
    ["zone/skip forced", "Let migrations skip the standby (forced)"],
    ["zone/skip", "Made migrations wait for the standby again", "dashboard"],
  ]) assert.equal(describe({ what, from }), text);
});

test("hosts have the names and programs of the description, and those that the dashboard knows", () => {
  const shown = (inventory) => [...described({ inventory, coordinator: "etcd a:2379", dashboard: "a:18080" })]
    .map(([host, { name, programs }]) => [host, name, ...programs].join(" "));
  const seen = { hosts: [], coordinators: ["a:2379", "c:2379"], dashboards: ["a:18080"] };
  assert.deepEqual(shown(undefined), ["a  dashboard"]);
  assert.deepEqual(shown(seen), ["a  etcd dashboard", "c  etcd"]);
  const hosts = [{ address: "a", name: "db1", roles: ["etcd", "proxy"] }, { address: "b", name: "db2", roles: ["dashboard"] }];
  assert.deepEqual(shown({ ...seen, hosts }), ["a db1 etcd dashboard", "b db2 dashboard", "c  etcd"]);
});

test("the overview has the URLs for applications, and no paths of certificates", () => {
  const proxies = [{ addr: "a:19000", admin_addr: "a:11080" }, { addr: "b:19000", admin_addr: "b:11080" }];
  const inventory = { proxies: { "a:11080": { url: "rediss://a:19443" } } };
  assert.deepEqual(urlsOf({ proxies, inventory }), ["rediss://a:19443", "b:19000"]);
  const access = { proxies: ["db1:19443"], uses_tls: true };
  assert.deepEqual(urlsOf({ proxies, inventory: { ...inventory, access } }), ["rediss://db1:19443"]);
  assert.equal(coordinatorOf("etcd https://a:2379,https://b:2379?ca=/etc/ca.pem&key=/etc/key"), "etcd https://a:2379,https://b:2379");
  assert.equal(coordinatorOf("filesystem /var/a?b"), "filesystem /var/a?b");
});
