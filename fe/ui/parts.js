// Small elements that several views use.

import { h, svg } from "./dom.js";
import { bytes, count, duration, hostOf } from "./format.js";
import { t } from "./i18n.js";
import { href } from "./route.js";

/** The rows of one page of a list. */
const PAGE_SIZE = 25;
/** A state is never shown by colour alone. */
const SIGNS = { good: "✓", info: "i", warning: "!", critical: "✕" };
/** @type {Level[]} */
const LEVELS = ["critical", "warning", "info"];

/** @param {Finding[]} findings @returns {Level} */
export const worst = (findings) => LEVELS.find((level) => findings.some(({ severity }) => severity === level)) ?? "good";

/** @param {Level} level */
export function levelName(level) {
  return { good: t("Healthy"), info: t("In progress"), warning: t("Warning"), critical: t("Critical") }[level];
}

/** @param {Level} level */
export const sign = (level) => h("span", { class: `sign ${level}`, role: "img", "aria-label": levelName(level) }, SIGNS[level]);

/** @param {Level | "hot"} level @param {string} text @param {string} [title] */
export const badge = (level, text, title) => h("span", { class: `badge ${level}`, title }, text);

/** @param {Child} label @param {() => void} onclick @param {Record<string, string>} [props] */
export const button = (label, onclick, props = {}) => h("button", { type: "button", onclick, ...props }, label);

/** @param {string} text */
export const mono = (text) => h("span", { class: "mono" }, text);

/** @param {Child} text */
export const empty = (text) => h("p", { class: "empty" }, text);

/** @param {number} part from 0 to 1 @param {string} [kind] */
export const bar = (part, kind = "") => svg("svg", { class: `bar ${kind}`, "aria-hidden": "true" },
  svg("rect", { class: "track", width: "100%", height: "100%" }),
  svg("rect", { width: `${(100 * Math.min(1, part || 0)).toFixed(1)}%`, height: "100%" }));

/** A block with a heading. @param {string} key @param {Child} title @param {Child} tools @param {...Child} content */
export const section = (key, title, tools, ...content) => h("section", { key, id: key },
  h("div", { class: "heading" }, h("h2", {}, title), h("div", { class: "tools" }, tools)), content);

/**
 * A table that turns into cards on a narrow screen.
 * @param {(string | {label: string, content?: Child, numeric?: boolean})[]} heads
 * @param {{key: string | number, cells: Child[]}[]} rows
 */
export function table(heads, rows) {
  const columns = heads.map((head) => (typeof head === "string" ? { label: head } : head));
  const kind = (/** @type {number} */ i) => columns[i].numeric && "number";
  return h("div", { class: "panel scroll" }, h("table", {},
    h("thead", {}, h("tr", {}, columns.map(({ label, content }, i) => h("th", { class: kind(i), scope: "col" }, content ?? label)))),
    h("tbody", {}, rows.map(({ key, cells }) => h("tr", { key },
      cells.map((cell, i) => h("td", { class: kind(i), "data-label": columns[i].label }, cell)))))));
}

/**
 * Draws one page of a list, below the buttons that turn it. The number of the page is part of the address.
 * @template T @param {Pick<View, "query" | "replace">} view @param {T[]} items @param {(some: T[]) => Child} draw
 * @param {{name?: string, size?: number}} [options] `name` is the parameter in the address
 * @returns {Child}
 */
export function paged({ query, replace }, items, draw, { name = "page", size = PAGE_SIZE } = {}) {
  const { page, pages, begin, end } = pageOf(items.length, size, query[name]);
  /** @param {string} label @param {number} to */
  const turn = (label, to) => h("button", { type: "button", disabled: to < 1 || to > pages,
    onclick: () => replace({ query: { ...query, [name]: to > 1 ? String(to) : "" } }) }, label);
  return [
    pages > 1 && h("nav", { key: "pager", class: "tools pager", "aria-label": t("Pages") },
      h("span", { class: "dim" }, t("{first}–{last} of {all}", { first: count(begin + 1), last: count(end), all: count(items.length) })),
      turn(t("Previous"), page - 1), turn(t("Next"), page + 1)),
    draw(items.slice(begin, end)),
  ];
}

/** Returns the existing page that is nearest to the wanted one. @param {number} length @param {number} size @param {string} [wanted] */
export function pageOf(length, size, wanted) {
  const pages = Math.max(1, Math.ceil(length / size));
  const page = Math.max(1, Math.min(pages, Math.floor(Number(wanted)) || 1));
  return { page, pages, begin: (page - 1) * size, end: Math.min(length, page * size) };
}

/** @param {string} label */
export const numeric = (label) => ({ label, numeric: true });

/** @param {Sync} sync @returns {[Level, string]} */
function progress({ phase, seconds_left: left, shortage }) {
  /** @type {Record<string, string>} */
  const phases = {
    starting: t("Loading old files"),
    waiting: t("Waiting for a snapshot"),
    flushing: t("Discarding old data"),
    loading: t("Loading data"),
    "catching-up": t("Catching up"),
    saving: t("Saving to disk"),
  };
  const text = phases[phase] ?? t("Copying data");
  return [shortage ? "warning" : "info", left ? t("{phase}, {time} left", { phase: text, time: duration(left) }) : text];
}

/** @param {Health & {replication?: string, sync?: Sync}} process @param {number} now @returns {[Level, string]} */
export function health({ state, down_since: since = 0, replication, sync }, now) {
  if (sync && replication !== "detached") return progress(sync);
  if (state === "down") return ["critical", t("Down for {time}", { time: duration(now - since) })];
  if (state !== "up") return state === "offline" ? ["warning", t("Not online")] : ["info", t("Not polled yet")];
  /** @type {Record<string, [Level, string]>} */
  const states = {
    "in-sync": ["good", t("In sync")],
    replicating: ["good", t("Replicating")],
    syncing: ["info", t("Copying data")],
    "link-down": ["warning", t("Link down")],
    detached: ["warning", t("Not replicating")],
  };
  return states[replication ?? ""] ?? ["good", t("Up")];
}

/** @param {Health & {replication?: string, sync?: Sync}} process @param {number} now */
export const healthBadge = (process, now) => badge(...health(process, now), process.error);

/** @param {Status} status */
export const standbyZones = ({ zone_roles: roles = [] }) => roles.filter(({ role }) => role === "standby").map(({ zone }) => zone);

/** Returns true if the process at `addr` is in a standby zone. @param {Status} status @param {string} addr */
export const isStandby = (status, addr) =>
  standbyZones(status).some((zone) => status.hosts?.some((it) => it.zone === zone && it.host === hostOf(addr)));

/** Marks a process in a standby zone. @param {Status} status @param {string} addr */
export const standbyMark = (status, addr) => isStandby(status, addr) && [" ", badge("info", t("Standby"), t("It is in a standby zone"))];

/** @param {Server} server */
export const memory = ({ memory: used, memory_max: max }) => (max ? `${bytes(used)} / ${bytes(max)}` : bytes(used));

/** A field whose text is part of the address. @param {View} view @param {string} label */
export const filter = ({ query, replace }, label) => h("input", {
  type: "search", value: query.q, placeholder: label, "aria-label": label,
  oninput: (/** @type {InputEvent} */ event) => replace({ query: { ...query, page: "", q: /** @type {HTMLInputElement} */ (event.target).value } }),
});

/** Returns true if one of the texts contains the filter. @param {string | undefined} wanted @param {(string | undefined)[]} texts */
export const matches = (wanted, texts) =>
  texts.some((text) => (text ?? "").toLowerCase().includes((wanted ?? "").trim().toLowerCase()));

/**
 * Draws what was read besides the status, or says why it is missing.
 * @template {object} T @param {T | string | undefined} read @param {(value: T) => Child} draw
 */
export const loaded = (read, draw) => (typeof read === "object" ? draw(read) : empty(read ?? t("Loading…")));

/** Links that set one parameter of the address. @param {Route} route @param {string} name @param {[string, string][]} choices */
export const choice = ({ product, section: place, entity, query }, name, choices) => h("nav", { key: name, class: "choice" }, choices.map(([value, label]) =>
  h("a", { href: href(product, place, entity, { ...query, page: "", [name]: value }), "aria-current": value === (query[name] ?? "") && "true" }, label)));

/** @param {Record<string, string>} missing why each proxy has not answered */
export const missingProxies = (missing) =>
  Object.entries(missing).map(([proxy, why]) => h("p", { class: "warning" }, t("Proxy {proxy} is missing: {why}", { proxy, why })));
