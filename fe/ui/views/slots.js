// The map of all slots, their owners, the pinned databases, and the progress of a migration.

import * as actions from "../actions.js";
import { h, svg } from "../dom.js";
import { count, duration, groupName, share, sum } from "../format.js";
import { t } from "../i18n.js";
import { bar, numeric, paged, section, standbyZones, table } from "../parts.js";
import { href } from "../route.js";
import { bySlot, moving, parseRange, progress, size, SLOTS } from "../slots.js";
import { skipStandby } from "../zones.js";
import { ownFindings } from "./findings.js";
import { sharding } from "./sharding.js";

const SIDE = 32;
const COLOURS = ["#4c86d9", "#35a58c", "#e0a13a", "#9673d3", "#58b5d4", "#8aab45", "#d3779f", "#8a93a3"];
/** @type {Record<string, number>} */
const KEYS = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -SIDE, ArrowDown: SIDE, Home: -SLOTS, End: SLOTS };

/** Where the selection began, and its other end. */
let [anchor, cursor] = [0, 0];

/** @param {number} group */
const colour = (group) => (group ? COLOURS[group - 1] ?? `hsl(${(group * 137) % 360} 48% 56%)` : "transparent");

/** @param {SlotRange} range */
const owner = ({ group_id: from, target_id: to }) => (to ? `${groupName(from)} → ${groupName(to)}` : groupName(from));

/** @param {View} view @param {[number, number] | null} selected */
function map({ status, replace }, selected) {
  /** @param {number} slot @param {boolean} extend */
  function select(slot, extend) {
    cursor = Math.max(0, Math.min(SLOTS - 1, slot));
    if (!extend) anchor = cursor;
    replace({ entity: anchor === cursor ? String(cursor) : `${Math.min(anchor, cursor)}-${Math.max(anchor, cursor)}` });
  }
  if (selected && (selected[0] !== Math.min(anchor, cursor) || selected[1] !== Math.max(anchor, cursor))) [anchor, cursor] = selected;
  /** @param {PointerEvent} event */
  function point(event) {
    if (event.buttons !== 1) return;
    const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect();
    const cell = (/** @type {number} */ offset) => Math.max(0, Math.min(SIDE - 1, Math.floor(SIDE * offset / box.width)));
    select(SIDE * cell(event.clientY - box.top) + cell(event.clientX - box.left), event.shiftKey || event.type === "pointermove");
  }
  /** @param {KeyboardEvent} event */
  function key(event) {
    if (event.key === "Escape") return replace({ entity: "" });
    if (!Object.hasOwn(KEYS, event.key)) return;
    event.preventDefault();
    select(selected ? cursor + KEYS[event.key] : 0, event.shiftKey && selected !== null);
  }
  const slots = bySlot(status.slots);
  const pinned = new Set((status.databases ?? []).flatMap(({ slot }) => slot ?? []));
  const place = (/** @type {number} */ slot) => [slot % SIDE, Math.floor(slot / SIDE)];
  return svg("svg", { class: "map", viewBox: `0 0 ${SIDE} ${SIDE}`, tabindex: 0, role: "application", "aria-describedby": "selection",
    "aria-label": t("Map of the slots"), onpointerdown: point, onpointermove: point, onkeydown: key },
  slots.map((range, slot) => {
    const [x, y] = place(slot);
    const isDim = selected && (slot < selected[0] || slot > selected[1]);
    return svg("rect", { x: x + 0.06, y: y + 0.06, width: 0.88, height: 0.88, rx: 0.16, fill: colour(range.group_id),
      class: [isDim && "dimmed", !range.group_id && "offline"].filter(Boolean).join(" ") }, svg("title", {}, `${slot}: ${owner(range)}`));
  }),
  slots.map(({ target_id: target }, slot) => target !== undefined
    && svg("circle", { cx: place(slot)[0] + 0.5, cy: place(slot)[1] + 0.5, r: 0.25, fill: colour(target) })),
  [...pinned].map((slot) => svg("rect", { class: "pin", x: place(slot)[0] + 0.2, y: place(slot)[1] + 0.2, width: 0.6, height: 0.6, rx: 0.1 })));
}

/** @param {View} view */
function owners({ status, product }) {
  const sorted = status.slots.toSorted((a, b) => a.group_id - b.group_id || (a.target_id ?? 0) - (b.target_id ?? 0));
  const rows = [...new Set(sorted.map(owner))].map((name) => {
    const ranges = sorted.filter((range) => owner(range) === name);
    const { group_id: group, target_id: target } = ranges[0];
    const swatch = svg("svg", { class: "swatch", viewBox: "0 0 1 1", "aria-hidden": "true" },
      svg("rect", { width: 1, height: 1, rx: 0.2, fill: colour(group), class: !group && "offline" }),
      target && svg("circle", { cx: 0.5, cy: 0.5, r: 0.28, fill: colour(target) }));
    return { key: name, cells: [
      h(group ? "a" : "span", { class: "name", href: group > 0 && href(product, "groups", group) }, swatch, name),
      sum(ranges, size), share(sum(ranges, size)),
      h("span", { class: "ranges mono" }, ranges.map(({ begin, end }) =>
        h("a", { href: href(product, "slots", `${begin}-${end}`) }, begin === end ? begin : `${begin}-${end}`))),
    ] };
  });
  return table([t("Group"), numeric(t("Slots")), numeric(t("Share")), t("Ranges")], rows);
}

/** @param {View} view */
function databases(view) {
  const { status, product, action } = view;
  if (!status.databases) return null;
  /** @param {Database} database */
  function row(database) {
    const { db, slot, group, migrating_to: target, keys } = database;
    const total = keys === null ? "?" : count(keys);
    if (slot === null) return { key: db, cells: [db, h("span", { class: "dim" }, t("Sharded")), "", total, ""] };
    return { key: db, cells: [db, h("a", { class: "mono", href: href(product, "slots", slot) }, slot),
      owner({ begin: slot, end: slot, group_id: group ?? 0, target_id: target ?? undefined }), total,
      h("div", { class: "tools" }, target === null && action(actions.moveSlots(status, [slot, slot]), t("Migrate")),
        !keys && action(actions.unpinDatabase(database)))] };
  }
  return section("databases", t("Databases"), action(actions.pinDatabases(status)),
    paged(view, status.databases, (some) => table([t("Database"), t("Pinned to slot"), t("Group"), numeric(t("Keys")), ""], some.map(row))));
}

/** Returns the rate and the time left, or the reason why there are none. @param {ReturnType<typeof progress>} progress */
function pace({ state, inKeys, rate, secondsLeft }) {
  if (state === "paused") return t("Paused");
  if (state === "stalled") return t("Stalled");
  const speed = inKeys ? t("{n} keys/s", { n: count(rate) }) : t("{n} slots/s", { n: count(rate) });
  if (state === "retrying") return `${speed} · ${t("Retrying after an error")}`;
  return secondsLeft === null ? t("Estimating the time left") : `${speed} · ${t("about {time} left", { time: duration(secondsLeft) })}`;
}

/** The progress of the migration, if there is one. @param {View} view */
export function migration({ status, series, action }) {
  const left = moving(status.slots);
  if (left === 0) return null;
  const now = progress(status, Array.isArray(series) ? series : []);
  const { done, total, inKeys, state, detail } = now;
  const figures = { done: count(done), total: count(total) };
  const tools = [standbyZones(status).length > 0 && action(skipStandby()),
    action(actions.pauseMigration(state !== "paused")), action(actions.cancelMigration([0, SLOTS - 1]))];
  return section("migration", t("Migration"), tools,
    h("div", { class: "panel progress" },
      h("p", {}, h("b", {}, `${Math.floor(100 * done / total)} %`),
        inKeys ? t("{done} of about {total} keys are copied", figures) : t("{done} of {total} slots have migrated", figures),
        h("span", { class: `end ${state === "running" ? "dim" : "warning"}` }, pace(now))),
      bar(done / total),
      inKeys && h("p", { class: "dim detail" }, t("Slots that change their group when their copy is complete: {n}.", { n: left })),
      detail && h("p", { class: "dim detail" }, detail)));
}

/** @param {View} view */
export function slots(view) {
  const { status, action } = view;
  const selected = parseRange(view.entity);
  const chosen = selected ? bySlot(status.slots).slice(selected[0], selected[1] + 1) : [];
  const names = [...new Set(chosen.map(owner))];
  return [
    ownFindings(view), migration(view),
    section("slots", t("Slots"), [
      status.migration.disabled && moving(status.slots) === 0 && action(actions.pauseMigration(false)),
      action(actions.throttleMigration(status.migration.interval)), action(actions.rebalance()),
    ], h("div", { class: "slots" },
      h("div", { class: "panel pad" }, map(view, selected), h("div", { class: "selection" },
        h("p", { id: "selection", "aria-live": "polite", class: !selected && "dim" }, selected
          ? [h("b", {}, t("Selected: {range} ({n})", { range: view.entity, n: chosen.length })), " ", names.slice(0, 4).join(", "), names.length > 4 && ", …"]
          : t("Drag to select slots, or use the arrow keys with Shift.")),
        h("div", { class: "tools" },
          selected && chosen.some((range) => range.state) && action(actions.cancelMigration(selected)),
          action(actions.moveSlots(status, selected))))),
      owners(view))),
    databases(view), sharding(view),
  ];
}
