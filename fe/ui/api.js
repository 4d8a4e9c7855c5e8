// Calls to codis-fe and, through it, to dashboards.

import { t } from "./i18n.js";
import { sha256 } from "./sha256.js";

const CHANGE_MAX_MS = 70_000;
const READ_MAX_MS = 10_000;
const CONFIRM_SECONDS = 10;

/** The error of a dashboard or of codis-fe. */
export class CallError extends Error {
  /** @param {number} status 0 without an answer @param {string} cause @param {boolean} [asksBrowser] */
  constructor(status, cause, asksBrowser = false) {
    super(cause);
    this.status = status;
    /** The browser has shown its own dialog for a password. */
    this.asksBrowser = asksBrowser;
    /** What has become of a change. Without the dashboard's word, only a 4xx status shows that it was refused. */
    this.outcome = status >= 400 && status < 500 ? "refused" : "unknown";
    this.code = "";
    this.warning = "";
  }
}

/**
 * @param {string} method @param {string} path @param {object} [body] @param {number} [limit] in milliseconds
 * @returns {Promise<{answer: any, warning: string, code: string}>}
 */
function call(method, path, body, limit = method === "GET" ? READ_MAX_MS : CHANGE_MAX_MS) {
  // fetch() does not accept the status 800 of an application error in every browser.
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(method, path);
    request.timeout = limit;
    request.onload = () => {
      const { status, responseText } = request;
      const [outcome, code, warning] = ["outcome", "code", "warning"].map((name) => request.getResponseHeader(`x-codis-${name}`) ?? "");
      if (status !== 200) {
        const asksBrowser = request.getResponseHeader("www-authenticate") !== null;
        const error = new CallError(status, reason(status, responseText), asksBrowser);
        return reject(Object.assign(error, { outcome: outcome || error.outcome, code, warning }));
      }
      try {
        resolve({ answer: JSON.parse(responseText), warning, code });
      } catch {
        reject(new CallError(status, t("The answer is not JSON.")));
      }
    };
    request.onerror = () => reject(new CallError(0, t("codis-fe does not answer.")));
    request.ontimeout = () => reject(new CallError(0, t("There was no answer in time.")));
    request.send(body && JSON.stringify(body));
  });
}

/** Returns the text of an error. @param {number} status @param {string} body */
export function reason(status, body) {
  if (status === 403 && !body.trim()) return t("codis-fe does not list this cluster.");
  if (status === 404) return t("The dashboard of Codis 3.2 does not support that.");
  try {
    const { Cause } = JSON.parse(body);
    if (Cause) return String(Cause);
  } catch {
    // Not every error is JSON.
  }
  return body.trim().slice(0, 500) || `HTTP ${status}`;
}

/** @param {string} path */
const get = async (path) => (await call("GET", path)).answer;

/** @param {string} product @param {string} path @param {Record<string, string>} [query] */
const on = (product, path, query = {}) => `${path}?${new URLSearchParams({ ...query, forward: product })}`;

/** Returns the URL of a call that needs the product's secret. @param {string} product @param {Call} wanted */
export function url(product, { route, parameters = [], query }) {
  const secret = sha256(`Codis-XAuth-[${product}]`).slice(0, 32);
  return on(product, ["/api/topom", route, secret, ...parameters.map(encodeURIComponent)].join("/"), query);
}

/** @returns {Promise<Session | null>} null if codis-fe has no users */
export const session = () => get("/session");

/** @param {string} name @param {string} password */
export const logIn = (name, password) => call("POST", "/session", { name, password });

export const logOut = () => call("DELETE", "/session");

/** @returns {Promise<Summary[]>} */
export const products = () => get("/status");

/** @returns {Promise<string[]>} */
export const names = () => get("/list");

/** @param {string} product @returns {Promise<Status>} */
export const status = (product) => get(`/status?${new URLSearchParams({ product })}`);

/** @param {string} product @param {number} since @returns {Promise<Point[]>} */
export const series = (product, since) => get(on(product, "/topom/series", { since: String(since) }));

/** @param {string} product @returns {Promise<Failover[]>} */
export const failovers = (product) => get(on(product, "/topom/failovers"));

/** @param {string} product @returns {Promise<SlowLog>} */
export const slowlog = (product) => get(url(product, { route: "slowlog" }));

/** @param {string} product @param {"acts" | "steps"} of @returns {Promise<Entry[]>} oldest first */
export const audit = (product, of) => get(url(product, { route: "audit", parameters: [1000], query: { of } }));

/** Reads the `INFO` of a server or sentinel. @param {string} product @param {string} path below `/api/topom/` */
export const read = (product, path) => get(on(product, `/api/topom/${path}`));

/** @param {string} product @param {Call} change */
export const put = (product, change) => call("PUT", url(product, change));

/**
 * Makes a change, and waits for the proxies. Returns its warnings, which name those that are behind.
 * @param {string} product @param {Call} step @returns {Promise<string[]>}
 */
export async function change(product, step) {
  const result = await put(product, step).catch((/** @type {CallError} */ error) => {
    if (error.code === "proxies-behind") return error;
    throw error;
  });
  if (result.code !== "proxies-behind") return [result.warning];
  const wait = url(product, { route: "confirm", query: { wait: String(CONFIRM_SECONDS) } });
  /** @type {{admin_addr: string, may_serve: boolean}[] | null} */
  const behind = await call("GET", wait, undefined, CHANGE_MAX_MS).then(({ answer }) => answer.behind, () => null);
  const proxies = behind?.map((proxy) => proxy.admin_addr).join(", ");
  const unconfirmed = proxies === undefined ? t("The change is stored, but the proxies have not confirmed it.")
    : proxies && t("The change is stored, but these proxies have not confirmed it: {proxies}", { proxies });
  if (result instanceof CallError && (!behind || behind.some((proxy) => proxy.may_serve))) {
    throw Object.assign(result, { warning: `${result.warning}\n${unconfirmed}`.trim() });
  }
  return [result.warning, unconfirmed];
}

/** Sends a query that only operators may send. @param {string} product @param {string} route @param {object} body */
export const query = async (product, route, body) => (await call("POST", url(product, { route }), body)).answer;
/** @param {string} product @returns {Promise<Record<string, string>>} the values of each setting that a product can store */
export const allowed = (product) => get(url(product, { route: "server/allowed" }));
/** @param {string} product @returns {Promise<{group: number, from: string, to: string}[]>} */
export const balancePlan = (product) => get(url(product, { route: "group/balance" }));
/** @param {string} product @param {string} zone @returns {Promise<Takeover>} */
export const takeoverPlan = (product, zone) => get(url(product, { route: "zone/takeover", parameters: [zone] }));
