// Finds products, groups, processes and slots by a part of their name, and keys by all of it.

import { groupName } from "./format.js";
import { t } from "./i18n.js";
import { matches } from "./parts.js";
import { href } from "./route.js";
import { parseRange } from "./slots.js";

const RESULTS_MAX = 10;

/**
 * @param {string} text @param {string[]} products @param {Status | null} status @param {boolean} [seesKeys]
 * @returns {{name: string, kind: string, href: string}[]}
 */
export function search(text, products, status, seesKeys = false) {
  const wanted = text.trim();
  if (!wanted) return [];
  const all = products.map((name) => ({ name, kind: t("Cluster"), href: href(name) }));
  /** @type {typeof all} */
  const exact = [];
  if (status) {
    const { product } = status;
    for (const { id, servers } of status.groups) {
      const group = { name: groupName(id), kind: t("Group"), href: href(product, "groups", id) };
      ([`${id}`, `group-${id}`].includes(wanted) ? exact : all).push(group);
      all.push(...servers.map(({ addr }) => ({ ...group, name: addr, kind: group.name })));
    }
    const proxies = status.proxies.flatMap((proxy) => [proxy.addr, proxy.admin_addr]);
    all.push(...proxies.map((name) => ({ name, kind: t("Proxy"), href: href(product, "proxies", "", { q: name }) })));
    all.push(...status.sentinels.map(({ addr }) => ({ name: addr, kind: t("Sentinel"), href: href(product, "sentinels") })));
    if (parseRange(wanted)) exact.push({ name: wanted, kind: t("Slots"), href: href(product, "slots", wanted) });
  }
  const key = status && seesKeys ? [{ name: wanted, kind: t("Key"), href: href(status.product, "keys", wanted) }] : [];
  return [...[...exact, ...all.filter(({ name }) => matches(wanted, [name]))].slice(0, RESULTS_MAX), ...key];
}
