// Numbers, sizes and times as text.

import { language, t } from "./i18n.js";

/** @param {number} value */
export const count = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 10 ? 1 : 0 });

/** For axes: `12k`. @param {number} value */
export const short = (value) =>
  value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }).replace("K", "k");

/** @param {number} size */
export function bytes(size) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const unit = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, size)) / 10));
  return `${unit === 0 ? size : (size / 1024 ** unit).toFixed(1)} ${units[unit]}`;
}

/** @param {number} micros */
export function latency(micros) {
  const [value, unit] = micros < 1e6 ? [micros / 1e3, "ms"] : [micros / 1e6, "s"];
  return `${value.toLocaleString("en", { maximumSignificantDigits: value < 100 ? 2 : 3 })} ${unit}`;
}

/** @param {number} seconds @param {(value: number) => number} [round] for minutes and hours */
export function duration(seconds, round = Math.floor) {
  const n = Math.max(0, Math.round(seconds));
  if (n < 120) return t("{n} s", { n });
  return n < 7200 ? t("{n} min", { n: round(n / 60) }) : t("{n} h", { n: round(n / 3600) });
}

/** @param {number} seconds since 1970 */
export const clock = (seconds) => new Date(1000 * seconds).toTimeString().slice(0, 8);

/** The local time, with the date unless it is today. @param {number} seconds since 1970 */
export function moment(seconds) {
  const date = new Date(1000 * seconds);
  if (date.toDateString() === new Date().toDateString()) return clock(seconds);
  return `${date.toLocaleDateString(language(), { month: "short", day: "numeric" })} ${clock(seconds)}`;
}

/** @param {number} slots */
export const share = (slots) => `${(slots / 10.24).toFixed(1)} %`;

/** @param {number} id */
export const groupName = (id) => (id ? t("Group {id}", { id }) : t("No group"));

/** @template T @param {T[]} items @param {(item: T) => number} value */
export const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

/** @param {string} addr */
export const hostOf = (addr) => addr.replace(/:[^:]*$/, "");

/** @param {KeyPlace} place */
export const keyName = ({ key, is_truncated: isTruncated }) => key + (isTruncated ? "…" : "");
