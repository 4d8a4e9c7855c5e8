// The top of the page: product, search, settings of the reader, and the tabs.

import * as api from "./api.js";
import { h } from "./dom.js";
import { language, setLanguage, t } from "./i18n.js";
import { button, sign, worst } from "./parts.js";
import { href } from "./route.js";
import { search } from "./search.js";
import { sectionOf } from "./views/findings.js";

/** @typedef {{route: Route, names: string[], status: Status | null, session: Session | null, isLocked: boolean, draw: () => void, reload: () => void}} Shell */

let wanted = "";

/** A browser may forbid the storage. @param {string} name @param {string} [value] */
function setting(name, value) {
  try {
    if (value) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return value ?? null;
  }
}

/** Applies the reader's choices, or else those of the browser. @param {{theme?: string, language?: string}} [change] */
export function applySettings(change = {}) {
  const root = document.documentElement;
  setLanguage(setting("language", change.language) ?? navigator.language);
  root.lang = language();
  root.dataset.theme = setting("theme", change.theme) ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light");
}

/** @param {Shell} shell */
function searchBox({ names, status, session, draw }) {
  const results = search(wanted, names, status, session?.role !== "viewer");
  const field = () => /** @type {HTMLInputElement} */ (document.getElementById("search"));
  function clear() {
    field().value = wanted = "";
    document.getElementById("main")?.focus({ preventScroll: true });
    draw();
  }
  /** @param {KeyboardEvent} event */
  function key(event) {
    const stops = [field(), ...document.querySelectorAll("#results a")];
    const next = stops[stops.indexOf(/** @type {Element} */ (event.target)) + (event.key === "ArrowUp" ? -1 : 1)];
    if (event.key === "Escape") clear();
    else if (event.key === "Enter" && event.target === field() && next instanceof HTMLElement) next.click();
    else if (["ArrowUp", "ArrowDown"].includes(event.key) && next instanceof HTMLElement) next.focus();
    else return;
    event.preventDefault();
  }
  const oninput = () => {
    wanted = field().value;
    draw();
  };
  return h("div", { key: "search", class: "search", role: "search", onkeydown: key },
    h("input", { id: "search", type: "search", autocomplete: "off", placeholder: `${t("Search")}  /`, "aria-label": t("Search"), oninput }),
    wanted.trim() !== "" && h("ul", { id: "results", class: "panel" }, results.length === 0 && h("li", { class: "empty" }, t("None")),
      results.map((result) => h("li", {}, h("a", { href: result.href, onclick: () => setTimeout(clear) }, result.name, h("span", { class: "dim end" }, result.kind))))));
}

/** @param {Route} route @param {Finding[]} findings */
function tabs({ product, section }, findings) {
  const labels = {
    overview: t("Overview"), groups: t("Groups"), slots: t("Slots"), traffic: t("Traffic"), keys: t("Keys"), clients: t("Clients"),
    proxies: t("Proxies"), sentinels: t("Sentinels"), hosts: t("Hosts"), failovers: t("Failovers"), history: t("History"),
  };
  return h("nav", { key: "tabs", class: "tabs", "aria-label": t("Sections") }, Object.entries(labels).map(([name, label]) => {
    const own = findings.filter((finding) => finding.severity !== "info" && (name === "overview" || sectionOf(finding) === name));
    return h("a", { key: name, href: href(product, name), "aria-current": name === section && "page" },
      label, own.length > 0 && h("span", { class: `badge ${worst(own)}` }, own.length));
  }));
}

/** @param {Shell} shell */
export function header(shell) {
  const { route, status, session, isLocked, draw, reload } = shell;
  const isDark = document.documentElement.dataset.theme === "dark";
  const choose = (/** @type {{theme?: string, language?: string}} */ change) => () => {
    applySettings(change);
    draw();
  };
  const hasProduct = route.product !== "" && !isLocked;
  return [
    h("div", { key: "top", class: "top" },
      h("nav", { key: "place", class: "place" }, h("a", { class: "brand", href: "#" }, "Codis HA"),
        hasProduct && h("h1", { class: "name" }, status && sign(worst(status.findings)), h("a", { href: href(route.product) }, route.product))),
      !isLocked && searchBox(shell),
      h("div", { key: "settings", class: "tools" },
        button(language() === "zh" ? "English" : "中文", choose({ language: language() === "zh" ? "en" : "zh" }), { id: "language" }),
        button(isDark ? t("Light") : t("Dark"), choose({ theme: isDark ? "light" : "dark" }), { id: "theme" }),
        session && h("span", { id: "user", class: "dim" }, `${session.user} · ${session.role === "operator" ? t("operator") : t("viewer")}`),
        session?.can_log_out && button(t("Log out"), () => api.logOut().finally(reload)))),
    hasProduct && tabs(route, status?.findings ?? []),
  ];
}
