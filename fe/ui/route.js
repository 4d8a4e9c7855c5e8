// The address of a view: `#product/section/entity?query`.

/** @param {string} part */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** @param {string} hash @returns {Route} */
export function parse(hash) {
  const [path, query] = hash.replace(/^#/, "").split("?");
  const [product = "", section = "", entity = ""] = path.split("/").map(decoded);
  return { product, section: section || "overview", entity, query: Object.fromEntries(new URLSearchParams(query)) };
}

/** @param {string} product @param {string} [section] @param {string | number} [entity] @param {Route["query"]} [query] */
export function href(product, section = "", entity = "", query = {}) {
  const path = [product, section, entity].filter((part) => part !== "").map(encodeURIComponent).join("/");
  const given = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return `#${path}${given && `?${given}`}`;
}
