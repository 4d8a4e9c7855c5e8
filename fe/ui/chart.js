// A line chart over time with axes, failovers as marks and migrations as bands.

import { h, svg, update } from "./dom.js";
import { clock } from "./format.js";
import { t } from "./i18n.js";

/**
 * @typedef {{name?: string, kind: string, value: (point: Point) => number | undefined}} Line
 * @typedef {{title: string, lines: Line[], text: (value: number) => string, tick: (value: number) => string}} Chart
 * @typedef {{points: Point[], now: number, marks: {time: number, text: string}[], width: number, height: number}} Data
 */

const [LEFT_MIN, RIGHT, TOP, BOTTOM] = [46, 6, 8, 20];
/** The width of a digit on an axis, and the space between a label and its line. */
const [DIGIT, SPACE] = [7, 6];
/** Points that are further apart are not joined, in seconds. */
const GAP = 12;

/** The time under the pointer, by the title of the chart. @type {Map<string, number>} */
const pointed = new Map();

/** Returns the next round number from `value` on whose half is round too. @param {number} value */
export function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, value)));
  return power * ([2, 3, 4, 6, 8, 10].find((factor) => factor * power >= value) ?? 10);
}

/**
 * Returns the SVG path of a line. Of the points within three pixels it has the highest, so that no peak is lost.
 * @param {Point[]} points @param {Line} line @param {(time: number) => number} x @param {(value: number) => number} y
 */
export function path(points, line, x, y) {
  /** @type {{time: number, value: number, joins: boolean}[]} */
  const kept = [];
  points.forEach((point, i) => {
    const [value, before, last] = [line.value(point), points[i - 1], kept.at(-1)];
    if (value === undefined) return;
    const joins = i > 0 && line.value(before) !== undefined && point.time - before.time <= GAP;
    if (last && joins && x(point.time) - x(last.time) < 3) last.value = Math.max(last.value, value);
    else kept.push({ time: point.time, value, joins });
  });
  return kept.map(({ time, value, joins }) => `${joins ? "L" : "M"}${x(time).toFixed(1)} ${y(value).toFixed(1)}${joins ? "" : "h0"}`).join("");
}

/** @param {Chart} chart @param {Data} data */
function scales({ lines, tick }, { points, now, width, height }) {
  const span = Math.min(3600, Math.max(120, now - (points[0]?.time ?? now)));
  const top = ceiling(Math.max(0, ...lines.flatMap((line) => points.map((point) => line.value(point) ?? 0))));
  const left = Math.max(LEFT_MIN, ...[top / 2, top].map((value) => SPACE + DIGIT * tick(value).length));
  const [wide, high] = [width - left - RIGHT, height - TOP - BOTTOM];
  return {
    span, top, left, high,
    x: (/** @type {number} */ time) => left + wide * Math.max(0, 1 - (now - time) / span),
    y: (/** @type {number} */ value) => TOP + high * (1 - value / top),
    time: (/** @type {number} */ x) => now - span * (1 - (x - left) / wide),
  };
}

/** @param {Chart} chart @param {Data} data */
function content(chart, data) {
  const { points, now, marks, width, height } = data;
  const { span, top, left, high, x, y } = scales(chart, data);
  const at = pointed.get(chart.title);
  const shown = at === undefined ? points.at(-1) : points.find((point) => point.time >= at) ?? points.at(-1);
  const every = [60, 120, 300, 600, 900, 1200].find((seconds) => span / seconds <= width / 70) ?? 1800;
  const times = Array.from({ length: Math.ceil(span / every) + 1 }, (_, i) => (Math.floor(now / every) - i) * every);
  const upright = (/** @type {number} */ time, /** @type {string} */ kind, /** @type {Child} */ title) =>
    svg("line", { class: kind, x1: x(time), x2: x(time), y1: TOP, y2: TOP + high }, title);
  const bands = points.filter((point) => point.moving).map((point) => `M${x(point.time - 5)} ${TOP}H${x(point.time)}v${high}H${x(point.time - 5)}z`);
  return [
    h("figcaption", {}, h("span", { class: "dim" }, chart.title, at !== undefined && shown && ` · ${clock(shown.time)}`),
      h("span", { class: "values" }, chart.lines.map((line) => {
        const value = shown && line.value(shown);
        return h("b", {}, line.name && h("small", { class: line.kind }, line.name), value === undefined ? "–" : chart.text(value));
      }))),
    svg("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": t("{title}, at most {top}", { title: chart.title, top: chart.tick(top) }) },
      svg("path", { class: "band", d: bands.join("") }, svg("title", {}, t("Migration"))),
      [0, top / 2, top].map((value) => svg("g", { class: "axis" },
        svg("line", { x1: left, x2: width - RIGHT, y1: y(value), y2: y(value) }),
        svg("text", { x: left - SPACE, y: y(value) + 4, "text-anchor": "end" }, value ? chart.tick(value) : 0))),
      svg("g", { class: "axis" }, times.filter((time) => time >= now - span && x(time) < width - 16).map((time) =>
        svg("text", { x: x(time), y: height - 4, "text-anchor": "middle" }, clock(time).slice(0, 5)))),
      svg("g", {}, marks.filter(({ time }) => time >= now - span).map(({ time, text }) => upright(time, "mark", svg("title", {}, text)))),
      chart.lines.map((line) => svg("path", { class: `line ${line.kind}`, d: path(points, line, x, y) })),
      at !== undefined && shown && upright(shown.time, "cursor", null)),
  ];
}

/** @param {Chart} chart @param {Data} data */
export function figure(chart, data) {
  /** @param {PointerEvent} event */
  function point(event) {
    const element = /** @type {HTMLElement} */ (event.currentTarget);
    const box = element.querySelector("svg")?.getBoundingClientRect();
    if (event.type === "pointerleave" || !box) pointed.delete(chart.title);
    else pointed.set(chart.title, scales(chart, data).time((event.clientX - box.left) * data.width / box.width));
    update(element, content(chart, data));
  }
  return h("figure", { class: "panel chart", key: chart.title, onpointermove: point, onpointerleave: point }, content(chart, data));
}
