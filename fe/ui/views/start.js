// The start page: all products, worst first.

import { h } from "../dom.js";
import { bytes, count } from "../format.js";
import { t, translated } from "../i18n.js";
import { empty, numeric, section, sign, table, worst } from "../parts.js";
import { href } from "../route.js";

/** @param {Summary} summary */
function row({ product, findings, groups, requests, memory }) {
  const [first, ...others] = findings;
  const isKnown = first?.code !== "no-dashboard";
  return {
    key: product,
    cells: [
      h("a", { class: "name", href: href(product) }, sign(worst(findings)), product),
      first ? [translated(first.summary), others.length > 0 && h("span", { class: "dim" }, " ", t("and {n} more", { n: others.length }))]
        : h("span", { class: "dim" }, t("All is well")),
      ...[groups, count(requests), bytes(memory)].map((figure) => (isKnown ? figure : "–")),
    ],
  };
}

/** @param {Summary[]} products */
export const start = (products) => section("products", t("Products"), null, products.length
  ? table([t("Product"), t("Worst finding"), numeric(t("Groups")), numeric(t("Requests/s")), numeric(t("Memory"))], products.map(row))
  : empty(t("There is no product yet. Start codis-dashboard.")));
