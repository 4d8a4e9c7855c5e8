// Arithmetic on slots: owners, shares and the progress of a migration.

import { sum } from "./format.js";

export const SLOTS = 1024;

/** @param {SlotRange} range */
export const size = (range) => range.end - range.begin + 1;

/** Returns the range of each slot. @param {SlotRange[]} ranges */
export const bySlot = (ranges) => ranges.flatMap((range) => Array.from({ length: size(range) }, () => range));

/** @param {SlotRange[]} ranges */
export const moving = (ranges) => sum(ranges.filter((range) => range.state), size);

/** Parses `7` or `0-127`. @param {string} text @returns {[number, number] | null} */
export function parseRange(text) {
  const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  return Number(first) <= Number(last) && Number(last) < SLOTS ? [Number(first), Number(last)] : null;
}

/**
 * Returns the slots of each group that `moves` affect, once the queued migrations are over.
 * @param {SlotRange[]} ranges @param {Record<number, number>} moves the new owner by slot
 */
export function shares(ranges, moves) {
  const before = bySlot(ranges).map((range) => range.target_id ?? range.group_id);
  const after = before.map((owner, slot) => moves[slot] ?? owner);
  const changed = before.flatMap((owner, slot) => (owner === after[slot] ? [] : [owner, after[slot]]));
  return [...new Set(changed)].sort((a, b) => a - b).map((group) => ({
    group,
    before: before.filter((owner) => owner === group).length,
    after: after.filter((owner) => owner === group).length,
  }));
}

/** Without a finished slot in this time, or in three times the usual one, the time left is unknown. */
const QUIET_SECONDS = 15;

/**
 * Returns the rate of a migration whose slots finish one by one; 0 if none has finished lately.
 * @param {Status} status @param {Point[]} points
 */
function slotsPerSecond({ slots, time, migration: { migrated = 0 } }, points) {
  const run = [...points.slice(points.findLastIndex((point) => point.moving === 0) + 1), { time, moving: moving(slots) }];
  const advanced = run.findLast((point, i) => i > 0 && point.moving < run[i - 1].moving);
  // Cancelled slots also leave the queue.
  const finished = Math.min(migrated, run[0].moving - moving(slots));
  if (!advanced || finished <= 0 || time <= run[0].time) return 0;
  const rate = finished / (time - run[0].time);
  const usual = (advanced.time - run[0].time) / finished;
  return time - advanced.time > Math.max(QUIET_SECONDS, 3 * usual) ? 0 : rate;
}

/**
 * Returns how far the current migration is. Copied slots all change their group at the end, so while keys
 * are copied, `done`, `total` and `rate` count keys instead of slots.
 * @param {Status} status @param {Point[]} points
 * @returns {{state: "running" | "retrying" | "stalled" | "paused", inKeys: boolean, done: number, total: number,
 *   rate: number, secondsLeft: number | null, detail: string}}
 */
export function progress(status, points) {
  const { disabled, copies = [], slots = [], migrated = 0, progress: { status: line } } = status.migration;
  const busy = copies.filter((copy) => copy.keys_left > 0);
  const copied = sum(copies, (copy) => copy.keys);
  const inKeys = busy.length > 0 || (copied > 0 && migrated === 0);
  const [done, left] = inKeys ? [copied, sum(busy, (copy) => copy.keys_left)] : [migrated, moving(status.slots)];
  const rate = copies.length ? sum(busy, (copy) => copy.keys_per_second) : slotsPerSecond(status, points);
  const text = line.replace(/^\[\w+\] /, "");
  const error = line.startsWith("[ERROR]") ? text : slots.find((slot) => slot.error)?.error;
  // An error stays on record while its slot is retried.
  const isStalled = busy.some((copy) => copy.keys_per_second === 0) || (error !== undefined && rate === 0);
  const state = disabled ? "paused" : isStalled ? "stalled" : error ? "retrying" : "running";
  // The copies run concurrently, so the slowest one decides.
  const seconds = inKeys ? Math.max(...busy.map((copy) => copy.keys_left / copy.keys_per_second)) : left / rate;
  const detail = error ?? (inKeys && state !== "stalled" ? "" : text);
  return { state, inKeys, done, total: done + left, rate, secondsLeft: state === "running" && rate > 0 ? seconds : null, detail };
}
