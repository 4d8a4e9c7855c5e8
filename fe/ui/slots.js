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

/**
 * Returns how far the current migration is. Slots that are copied switch all at the end, so their keys
 * are the better measure.
 * @param {Status} status @param {Point[]} points
 * @returns {{done: number, total: number, part: number, rate: number, inKeys: boolean, secondsLeft: number | null}}
 */
export function progress(status, points) {
  const left = moving(status.slots);
  const run = points.slice(points.findLastIndex((point) => point.moving === 0) + 1);
  const counts = [...run.map((point) => point.moving), left];
  const done = sum(counts.slice(1).map((now, i) => Math.max(0, counts[i] - now)), (fewer) => fewer);
  const copies = status.migration.copies ?? [];
  const [copied, keysLeft] = [sum(copies, (copy) => copy.keys), sum(copies, (copy) => copy.keys_left)];
  const inKeys = keysLeft > 0;
  const seconds = status.time - (run[0]?.time ?? status.time);
  const rate = inKeys ? sum(copies, (copy) => copy.keys_per_second) : seconds > 0 ? done / seconds : 0;
  const part = (done + (inKeys ? left * copied / (copied + keysLeft) : 0)) / (done + left);
  const secondsLeft = rate > 0 && !status.migration.disabled ? (inKeys ? keysLeft : left) / rate : null;
  return { done, total: done + left, part, rate, inKeys, secondsLeft };
}
