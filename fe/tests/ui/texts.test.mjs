// Every text of the page and every sentence of a finding has its Chinese.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import test from "node:test";

import { setLanguage, t, translated } from "../../ui/i18n.js";
import { ZH } from "../../ui/zh.js";

function sources(folder, isWanted) {
  const root = new URL(folder, import.meta.url);
  return readdirSync(root, { recursive: true }).filter(isWanted).map((name) => readFileSync(new URL(name, root), "utf8"));
}

const page = sources("../../ui/", (name) => name.endsWith(".js")).flatMap((text) => [...text.matchAll(/\bt\("([^"]+)"/g)].map((found) => found[1]));
const findings = sources("../../../lib/findings/src/", (name) => name.endsWith(".rs") && !name.includes("tests"))
  .flatMap((text) => [...text.split("#[cfg(test)]\nmod tests {")[0].replace(/\\\n\s*/g, "").matchAll(/"([A-Z{][^"\n]* (?:\\"|[^"\n])*\.)"/g)])
  .map((found) => found[1].replaceAll('\\"', '"'));
const protections = sources("../../../lib/core/src/api/", (name) => name === "protections.rs")
  .flatMap((text) => [...text.split("#[cfg(test)]")[0].matchAll(/"((?:\\"|[^"\n])*)"/g)])
  .map((found) => found[1].replaceAll('\\"', '"')).filter((text) => /\w \w/.test(text));
const names = (text) => [...new Set(text.match(/\{\w*\}/g))].sort();

test("the translations are exactly those that are used", () => {
  assert.ok(page.length > 200 && findings.length > 100, `${page.length}, ${findings.length}`);
  const used = new Set([...page, ...findings, ...protections]);
  assert.deepEqual([...used].filter((text) => !ZH[text]), []);
  assert.deepEqual(Object.keys(ZH).filter((text) => !used.has(text)), []);
});

test("a translation has the values of its text", () => {
  for (const [english, chinese] of Object.entries(ZH)) assert.deepEqual(names(chinese), names(english), english);
});

test("each sentence of a finding is recognized with its values", () => {
  setLanguage("zh-CN");
  for (const sentence of findings) {
    const values = Object.fromEntries(names(sentence).map((name, i) => [name.slice(1, -1), `[::${i}]:6379`]));
    assert.equal(translated(sentence.replace(/\{(\w+)\}/g, (_, name) => values[name])), t(sentence, values));
  }
  const parts = ["Replica a:1 is loading its old files.", "About 5 s are left."];
  assert.equal(translated(parts.join(" ")), parts.map(translated).join(" "));
  assert.equal(translated("A sentence of a newer dashboard."), "A sentence of a newer dashboard.");
});

test("a value is never read as a placeholder", () => {
  setLanguage("en");
  assert.equal(t("Seen by {name} at {time}.", { name: "{time} $&", time: "3" }), "Seen by {time} $& at 3.");
});
