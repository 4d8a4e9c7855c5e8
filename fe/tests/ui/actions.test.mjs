// What the page calls, and the command that it shows as the same.

import assert from "node:assert/strict";
import test from "node:test";

import * as actions from "../../ui/actions.js";
import { reason, url } from "../../ui/api.js";
import * as zones from "../../ui/zones.js";

const [master, replica] = ["m:1", "r:1"].map((addr) => ({ addr, state: "up", replication: "in-sync", reads: false }));
const group = { id: 1, slots: 1024, servers: [master, replica] };
const status = { groups: [group], sentinels: [], slots: [{ begin: 0, end: 1023, group_id: 1 }] };
const proxy = { token: "tok", admin_addr: "p:2", clients: 0 };

const TABLE = [
  [actions.acknowledge({ id: "a:b" }), { note: "it's" }, "findings/ack a:b ?note=it's", "ack a:b '--note=it'\\''s'"],
  [actions.unacknowledge({ id: "a" }), {}, "findings/unack a", "ack a --undo"],
  [actions.createGroup(status), { gid: 3 }, "group/create 3", "group create 3"],
  [actions.removeGroup(group), {}, "group/remove 1", "group remove 1"],
  [actions.addServer(group), { addr: "n:1", dc: "", force: false, replicate: true },
    "group/add 1 n:1; group/action/create n:1", "group add-server 1 n:1; group replicate n:1"],
  [actions.addServer(group), { addr: "n:1", dc: "d c", force: true }, "group/add 1 n:1 d c ?force=1", "group add-server 1 n:1 '--datacenter=d c' --force"],
  [actions.removeServer(group, replica), { force: false }, "group/del 1 r:1 ?check=1", "group remove-server 1 r:1"],
  [actions.promote(group, replica), { force: true }, "group/promote 1 r:1 ?force=1", "group promote 1 r:1 --force"],
  [actions.cancelReplicate(replica), {}, "group/action/remove r:1", "group replicate r:1 --cancel"],
  [actions.toggleReads(group, replica), {}, "group/replica-groups 1 r:1 1", "group reads on 1 r:1"],
  [actions.allReads(), { on: "off" }, "group/replica-groups-all 0", "group reads off --all"],
  [actions.resyncGroup(group), {}, "group/resync 1", "group resync 1"],
  [actions.pauseFailover(group), { minutes: 2, note: "" }, "group/pause 1 120 ?note=", "group pause 1 --for=2m"],
  [actions.resumeFailover(group), {}, "group/resume 1", "group resume 1"],
  [actions.moveSlots(status, null), { first: 0, last: 9, gid: 2 }, "slots/action/create-range 0 9 2 ?check=1", "slots move 0-9 --to 2"],
  [actions.rebalance(), { by: "keys" }, "slots/rebalance 1 ?by=keys ?check=1", "slots rebalance --by=keys --confirm"],
  [actions.rebalance(), { by: "slots", pinned: true }, "slots/rebalance 1 ?pinned=1 ?check=1", "slots rebalance --move-pinned --confirm"],
  [actions.pinDatabases(status), { dbs: "1-3, 5", gid: "", slot: "" }, "db/pin 1-3,5", "db pin 1-3,5"],
  [actions.pinDatabases(status), { dbs: "3", gid: "1", slot: "" }, "db/pin 3 ?group=1", "db pin 3 --group=1"],
  [actions.pinDatabases(status), { dbs: "3 4", gid: "", slot: "0" }, "db/pin 3,4 ?slot=0", "db pin 3,4 --slot=0"],
  [actions.unpinDatabase({ db: 3 }), {}, "db/unpin 3", "db unpin 3"],
  [actions.cancelMigration([0, 9]), {}, "slots/action/cancel-range 0 9", "slots cancel 0-9"],
  [actions.pauseMigration(true), {}, "slots/action/disabled 1", "slots pause"],
  [actions.throttleMigration(0), { micros: 5 }, "slots/action/interval 5", "slots interval 5"],
  [actions.addProxy(), { addr: "[::1]:2" }, "proxy/create [::1]:2", "proxy add '[::1]:2'"],
  [actions.resyncProxy(proxy), {}, "proxy/reinit tok", "proxy resync p:2"],
  [actions.removeProxy(proxy), { force: true }, "proxy/remove tok 1", "proxy remove p:2 --force"],
  [actions.addSentinel(), { addr: "s:1" }, "sentinels/add s:1", "sentinel add s:1"],
  [actions.removeSentinel({ addr: "s:1" }), { force: false }, "sentinels/del s:1 0 ?check=1", "sentinel remove s:1"],
  [actions.resyncSentinels(), {}, "sentinels/resync-all", "sentinel resync"],
  [zones.makeStandby("e"), { force: false }, "zone/role e standby", "zone standby e"],
  [zones.makeStandby("e"), { force: true }, "zone/role e standby ?force=1", "zone standby e --force"],
  [zones.makeActive("e"), {}, "zone/role e active", "zone standby e --unset"],
  [zones.prefer("w"), {}, "zone/role w preferred", "zone prefer w"],
  [zones.unprefer("w"), {}, "zone/role w active", "zone prefer w --unset"],
  [zones.switchTo("e"), { force: false }, "zone/switch e", "zone switch e"],
  [zones.takeOver("demo", "e"), { force: false }, "zone/takeover e", "zone takeover e --confirm"],
  [zones.takeOver("demo", "e"), { force: true }, "zone/takeover e ?force=1", "zone takeover e --confirm --force"],
  [zones.skipStandby(), {}, "zone/skip ?force=1", "zone skip --force"],
];

test("each action has its calls, its commands and an effect", () => {
  const line = ({ route, parameters, query = {} }) => [route, ...parameters, ...Object.entries(query).map((pair) => `?${pair.join("=")}`)].join(" ");
  for (const [action, values, calls, commands] of TABLE) {
    assert.equal(action.steps(values).map(line).join("; "), calls);
    assert.equal(actions.commands(action, values, "d:1").replaceAll("codis-admin --dashboard=d:1 ", "").replace("\n", "; "), commands);
    assert.match(action.effect(values, status)[0], /^\S.*\.$/);
  }
});

test("only a promotion that may lose writes is marked as dangerous", () => {
  assert.equal(actions.promote(group, replica).danger({ force: false }), false);
  assert.equal(actions.promote(group, replica).danger({ force: true }), true);
  assert.equal(actions.promote(group, { ...replica, replication: "link-down" }).danger({ force: false }), true);
});

test("values cannot leave their place in a URL", () => {
  const path = url("a&b", { route: "group/add", parameters: [1, "a/b?c"] });
  assert.match(path, /^\/api\/topom\/group\/add\/\w{32}\/1\/a%2Fb%3Fc\?forward=a%26b$/);
  assert.match(url("demo", { route: "stats" }), /c32db19baf104a834a2d07a99c55a19a/);
});

test("fields are checked before they are sent", () => {
  const number = { label: "Group", kind: "number", min: 1, max: 9999 };
  assert.deepEqual(["", "0", "10000", "1.5", "x", "9999"].filter((text) => !actions.fieldProblem(number, text)), ["9999"]);
  assert.equal(actions.fieldProblem({ label: "A", optional: true }, " "), "");
});

test("a default is valid, and a list without choices says so", () => {
  const full = { ...status, groups: [group, { ...group, id: 9999 }] };
  const fields = [...TABLE.map(([action]) => action), actions.createGroup(full)].flatMap((action) => action.fields ?? []);
  for (const field of fields) {
    const value = field.value ?? field.choices?.[0][0];
    if (value !== undefined) assert.equal(actions.fieldProblem(field, String(value)), "", field.name);
  }
  assert.equal(actions.createGroup(full).fields[0].value, 2);
  assert.equal(actions.fieldProblem({ label: "To", choices: [] }, ""), "To: there is nothing to choose.");
});

test("an error is shown by its cause", () => {
  assert.equal(reason(800, '{"Cause": "group-[1] already exists", "Stack": null}'), "group-[1] already exists");
  assert.equal(reason(502, "dashboard of demo: refused\n"), "dashboard of demo: refused");
  assert.equal(reason(500, ""), "HTTP 500");
});

test("the plan of a takeover has each group's loss, and the obstacles", () => {
  const lines = zones.planLines({ obstacles: ["no server answers"], groups: [
    { group: 1, from: "w:1", to: "e:1", missing_since: 60, may_lack_slots: false },
    { group: 2, from: "w:2", to: "", missing_since: null, may_lack_slots: true },
  ] });
  assert.match(lines[0], /^Group 1: w:1 → e:1\. Writes since .+:00 may be missing\.$/);
  assert.deepEqual(lines.slice(1), [
    "Group 2: w:2 → –. Writes since an unknown time may be missing. So may all keys of slots that have migrated without the standby.",
    "Obstacle: no server answers",
  ]);
  assert.deepEqual(zones.planLines({ groups: [], obstacles: [] }), ["No master would move."]);
});
