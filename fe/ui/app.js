// Polls the data of the current route, and renders it.

import * as api from "./api.js";
import { ask, message } from "./dialog.js";
import { h, update } from "./dom.js";
import { moment } from "./format.js";
import { applySettings, header } from "./header.js";
import { t } from "./i18n.js";
import { button, empty, sign, worst } from "./parts.js";
import { QUERIES, queriesOf, subjectOf } from "./queries.js";
import { href, parse } from "./route.js";
import { clients } from "./views/clients.js";
import { failovers } from "./views/failovers.js";
import { findingList } from "./views/findings.js";
import { groups } from "./views/groups.js";
import { history } from "./views/history.js";
import { hosts } from "./views/hosts.js";
import { keys } from "./views/keys.js";
import { login } from "./views/login.js";
import { proxies, sentinels } from "./views/members.js";
import { overview } from "./views/overview.js";
import { slots } from "./views/slots.js";
import { start } from "./views/start.js";
import { traffic } from "./views/traffic.js";

const REFRESH_MS = 2000;
/** A tab in the background only keeps its title and icon current. */
const HIDDEN_REFRESH_MS = 20_000;

/** Each section, and what it needs besides the status. @type {Record<string, [(view: View) => Child, ...(keyof Extras)[]]>} */
const SECTIONS = {
  overview: [overview, "series", "failovers"], groups: [groups, "failovers", "allowed"], slots: [slots, "series"],
  traffic: [traffic, "series", "failovers", "slowlog"], proxies: [proxies], sentinels: [sentinels],
  failovers: [failovers, "failovers"], history: [history], keys: [keys], clients: [clients], hosts: [hosts],
};

const state = {
  route: parse(""),
  /** @type {Session | null} */ session: null,
  /** @type {string[]} */ names: [],
  /** @type {Summary[] | null} */ products: null,
  /** The newest status, which may only say that no dashboard answers. @type {Status | null} */ status: null,
  /** The newest one from a dashboard. @type {Status | null} */ lastGood: null,
  /** @type {Extras} */ extras: {},
  /** Those of the queries of the current route. @type {Extras} */ answers: {},
  /** Why the last read of codis-fe failed. @type {unknown} */ error: null,
};
let [rounds, timer, drawn] = [0, 0, ""];

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const unauthorized = () => (state.error instanceof api.CallError && state.error.status === 401 ? state.error : null);

/** @param {string} product @param {Extras} extras @param {keyof Extras} name */
async function readExtra(product, extras, name) {
  try {
    if (name === "series") {
      const old = Array.isArray(extras.series) ? extras.series : [];
      const added = await api.series(product, old.at(-1)?.time ?? 0);
      extras.series = [...old, ...added].slice(-720);
    } else if (name === "failovers") {
      extras.failovers = await api.failovers(product);
      if (extras.failovers.length === 0 && rounds % 5 === 0) await readExtra(product, extras, "acts");
    } else if (name === "slowlog") {
      extras.slowlog = await api.slowlog(product);
    } else if (name === "allowed") {
      if (typeof extras.allowed !== "object") extras.allowed = await api.allowed(product);
    } else if (name === "acts" || name === "steps") {
      extras[name] = await api.audit(product, name);
    }
  } catch (error) {
    if (typeof extras[name] !== "object") extras[name] = message(error);
  }
}

/** @param {Query} name */
async function readQuery(name) {
  const { route, answers } = state;
  answers[name] = await QUERIES[name](route, answers).catch(message);
}

/** Changes the route, and drops the answers that were for another subject. @param {Route} route */
function setRoute(route) {
  if (subjectOf(route) !== subjectOf(state.route)) state.answers = {};
  state.route = route;
}

const isOperator = () => state.session?.role !== "viewer";

/** Reads everything, and schedules the next round. A newer round discards the results of this one. */
async function poll() {
  clearTimeout(timer);
  rounds += 1;
  const [round, { product, section, entity }] = [rounds, state.route];
  try {
    const session = await api.session();
    const [names, status, products] = await Promise.all([api.names(), product ? api.status(product) : null, product ? null : api.products()]);
    if (round !== rounds) return;
    const lastGood = status?.dashboard ? status : state.lastGood;
    Object.assign(state, { session, names, status, lastGood, products, error: null });
    draw();
    if (status?.dashboard && !document.hidden) {
      const [, ...needed] = SECTIONS[section];
      if (section === "history") needed.push(entity === "steps" ? "steps" : "acts");
      else if (needed.includes("failovers") && !state.extras.acts) needed.push("acts");
      // The status must not wait for these.
      for (const name of needed) void once(name, () => readExtra(product, state.extras, name));
      if (isOperator()) for (const name of queriesOf(state.route, status)) void once(name, () => readQuery(name));
    }
  } catch (error) {
    if (round !== rounds) return;
    state.error = error;
    draw();
  }
  // The browser would ask for the password at each round.
  if (!unauthorized()) timer = window.setTimeout(poll, document.hidden ? HIDDEN_REFRESH_MS : REFRESH_MS);
}

/** The extras that are being read. @type {Set<string>} */
const reading = new Set();

/** Runs `read` unless it is running already. @param {string} name @param {() => Promise<void>} read */
async function once(name, read) {
  const key = `${state.route.product}/${name}`;
  if (reading.has(key)) return;
  reading.add(key);
  await read();
  reading.delete(key);
  draw();
}

/** @param {Action} action @param {string} [label] */
function actionButton(action, label = action.title) {
  const newest = () => /** @type {Status} */ (state.lastGood);
  return isOperator() && button(label, () => ask(action, newest, poll), { key: action.title });
}

/** @param {Partial<Route>} change */
function replace(change) {
  setRoute({ ...state.route, ...change });
  const { product, section, entity, query } = state.route;
  draw();
  window.history.replaceState(null, "", href(product, product && section, entity, query));
}

/** @returns {Child} */
function body() {
  const { route, status, lastGood, products, error } = state;
  const refusal = unauthorized();
  if (refusal && !refusal.asksBrowser) return login(poll);
  const banner = error !== null && h("div", { key: "error", class: "finding critical", role: "alert" }, sign("critical"),
    h("div", { class: "body" }, h("b", {}, message(error))), refusal && button(t("Enter the password"), poll));
  if (!route.product) return [banner, products ? h("div", { key: "start", class: banner && "stale" }, start({ query: route.query, replace }, products)) : !banner && empty(t("Loading…"))];
  if (!status) return banner || empty(t("Loading…"));
  const isStale = banner !== false || status !== lastGood;
  const shown = lastGood && SECTIONS[route.section][0]({
    ...route, ...state.extras, ...state.answers, status: lastGood, isOperator: isOperator(), replace, action: isStale ? () => null : actionButton,
  });
  return [
    banner, status !== lastGood && h("div", { key: "silent" }, findingList({ ...route, status, replace, action: () => null }, status.findings)),
    isStale && lastGood && h("p", { key: "age", class: "dim" }, t("This is the state as of {time}.", { time: moment(lastGood.time) })),
    h("div", { key: "view", class: isStale ? "view stale" : "view" }, shown),
  ];
}

/** The title and the icon of the tab show whether something is wrong. */
function drawTab() {
  const findings = (state.route.product ? state.status?.findings : state.products?.flatMap((product) => product.findings)) ?? [];
  const urgent = findings.filter(({ severity, acknowledged }) => severity !== "info" && !acknowledged).length;
  document.title = [urgent > 0 && `(${urgent})`, state.route.product && `${state.route.product} ·`, "Codis HA"].filter(Boolean).join(" ");
  const colour = { good: "#1f9d63", info: "#1f9d63", warning: "#d68a00", critical: "#d63a3a" }[state.error ? "critical" : worst(findings)];
  const icon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 2 2"><circle cx="1" cy="1" r=".8" fill="${colour}"/></svg>`;
  const address = `data:image/svg+xml,${encodeURIComponent(icon)}`;
  if (byId("icon").getAttribute("href") !== address) byId("icon").setAttribute("href", address);
}

function draw() {
  const isLocked = unauthorized()?.asksBrowser === false;
  update(byId("header"), header({ ...state, session: isLocked ? null : state.session, isLocked, draw, reload: poll }));
  update(byId("main"), body());
  drawTab();
}

function navigate() {
  const route = parse(location.hash);
  if (!Object.hasOwn(SECTIONS, route.section)) route.section = "overview";
  if (route.product !== state.route.product) Object.assign(state, { status: null, lastGood: null, extras: {}, error: null });
  setRoute(route);
  const place = [route.product, route.section, route.section !== "slots" && route.entity, route.query.q, route.query.who].join("/");
  if (place !== drawn) {
    // Fields keep what was typed into them, so another view must not reuse them.
    byId("main").replaceChildren();
    scrollTo(0, 0);
    drawn = place;
  }
  draw();
  if (!unauthorized()) void poll();
}

document.addEventListener("keydown", (event) => {
  // A dialog that has just closed can still have the focus.
  const target = event.target instanceof Element ? event.target : null;
  const isTyping = target?.closest("dialog")?.open ?? target?.closest("input, select");
  if (event.key !== "/" || isTyping) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});
document.addEventListener("visibilitychange", () => document.hidden || unauthorized() || poll());
window.addEventListener("hashchange", navigate);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => applySettings());
applySettings();
navigate();
