// The start page: all products, worst first.

import { h } from "../dom.js";
import { bytes, count } from "../format.js";
import { t, translated } from "../i18n.js";
import { empty, numeric, paged, section, sign, table, worst } from "../parts.js";
import { href } from "../route.js";

/** @param {Summary} summary */
function row({ product, findings, groups, requests, memory, missing_protections: missing }) {
  const [first, ...others] = findings;
  const isKnown = first?.code !== "no-dashboard";
  const isWeak = missing && findings.every(({ severity }) => severity === "info");
  return {
    key: product,
    cells: [
      h("a", { class: "name", href: href(product) }, sign(isWeak ? "warning" : worst(findings)), product),
      first && !isWeak ? [translated(first.summary), others.length > 0 && h("span", { class: "dim" }, " ", t("and {n} more", { n: others.length }))]
        : h("span", { class: "dim" }, isWeak ? t("Protections are missing") : t("All is well")),
      ...[groups, count(requests), bytes(memory)].map((figure) => (isKnown ? figure : "–")),
    ],
  };
}

/** @param {Pick<View, "query" | "replace">} view @param {Summary[]} products */
export const start = (view, products) => section("products", t("Clusters"), null, products.length
  ? paged(view, products, (some) =>
    table([t("Cluster"), t("Worst finding"), numeric(t("Groups")), numeric(t("Requests/s")), numeric(t("Memory"))], some.map(row)))
  : empty(t("There is no cluster yet. Start codis-dashboard.")));
