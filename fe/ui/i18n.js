// English and Chinese. The English text is the key; `{name}` stands for a value.

import { ZH } from "./zh.js";

let current = "en";

export const language = () => current;

/** @param {string} tag such as `zh-CN` */
export function setLanguage(tag) {
  current = tag.toLowerCase().startsWith("zh") ? "zh" : "en";
}

/**
 * Translates a text of the page, and fills in its values.
 * @param {string} text @param {Record<string, string | number | undefined>} [values]
 */
export function t(text, values = {}) {
  const template = current === "zh" && Object.hasOwn(ZH, text) ? ZH[text] : text;
  return template.replace(/\{(\w+)\}/g, (_, name) => String(values[name] ?? ""));
}

const fixed = (/** @type {string} */ key) => key.replace(/\{\w+\}/g, "").length;

/** The sentences of findings, those with the most fixed text first. */
const PATTERNS = Object.keys(ZH).filter((key) => key.endsWith(".")).sort((a, b) => fixed(b) - fixed(a)).map((key) => {
  const escaped = key.replace(/[.*+?^$()|[\]\\]/g, "\\$&");
  // A name that occurs again stands for the same value.
  const source = escaped.replace(/\{(\w+)\}/g, (whole, name, at) => (escaped.indexOf(whole) < at ? `\\k<${name}>` : `(?<${name}>.+?)`));
  return { key, pattern: new RegExp(`^${source}$`) };
});

/**
 * Translates a sentence in which the dashboard has filled in the values. An unknown one stays English.
 * @param {string} sentence
 * @returns {string}
 */
export function translated(sentence) {
  if (current === "en") return sentence;
  const found = PATTERNS.find(({ pattern }) => pattern.test(sentence));
  if (found) return t(found.key, found.pattern.exec(sentence)?.groups);
  const parts = sentence.split(/(?<=\.) (?=[A-Z])/);
  return parts.length > 1 ? parts.map(translated).join(" ") : sentence;
}
