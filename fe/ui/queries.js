// Reads keys, clients and requests, which only operators may see.

import * as api from "./api.js";

const REQUESTS_SHOWN = 200;
const CLIENTS_SHOWN = 500;

/** Returns the names of what a view needs. @param {Route} route @param {Status} status @returns {Query[]} */
export function queriesOf({ section, entity, query }, status) {
  if (section === "keys") return entity ? ["found"] : ["hot", "big"];
  if (section === "clients" && entity) return query.paused ? [] : ["requests"];
  if (section === "clients") return ["clients"];
  /** @type {Query[]} */
  const needed = status.findings.some(({ code }) => code === "group-overloaded") ? ["hottest"] : [];
  return section === "slots" ? [...needed, "sharding"] : needed;
}

/** Returns a text that changes when the answers no longer apply. @param {Route} route */
export const subjectOf = ({ product, section, entity, query }) =>
  JSON.stringify([product, section, entity, query.seconds, query.by, query.group, query.key, query.command, query.client]);

/** @type {Record<Query, (route: Route, extras: Extras) => Promise<any>>} */
export const QUERIES = {
  hot: ({ product, query }) => api.query(product, "keys/hot", { seconds: Number(query.seconds) || 10 }),
  hottest: ({ product }) => api.query(product, "keys/hot", { limit: 200 }),
  sharding: ({ product }) => api.query(product, "db/check", {}),
  big: ({ product }) => api.query(product, "keys/big", {}),
  found: ({ product, entity }) => api.query(product, "keys/find", { key: entity }),
  clients: ({ product, query }) => api.query(product, "clients", { group_by: query.group || null, by_bytes: query.by === "bytes", limit: CLIENTS_SHOWN }),
  async requests({ product, query: { key = "", command = "", client = "" } }, { requests: last }) {
    const old = typeof last === "object" ? last : { cursors: {}, requests: [] };
    const filter = { key, client, commands: command.split(/[\s,]+/).filter(Boolean) };
    const report = await api.query(product, "monitor", { cursors: old.cursors, filter });
    return { ...report, requests: [...old.requests, ...report.requests].slice(-REQUESTS_SHOWN) };
  },
};
