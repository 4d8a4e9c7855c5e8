// The one dialog: it asks for values, previews the effect and the equivalent command, and then acts.

import { commands, fieldProblem } from "./actions.js";
import * as api from "./api.js";
import { h, update } from "./dom.js";
import { bytes, groupName, share } from "./format.js";
import { t } from "./i18n.js";
import { bar, button, missingProxies, table } from "./parts.js";
import { shares, SLOTS } from "./slots.js";
import { riskTable } from "./views/sharding.js";

const dialog = () => /** @type {HTMLDialogElement} */ (document.getElementById("dialog"));
const close = () => dialog().close();

/** @param {HTMLElement} content */
function open(content) {
  dialog().replaceChildren(content);
  if (!dialog().open) dialog().showModal();
}

/** @param {unknown} error */
export const message = (error) => (error instanceof Error ? error.message : String(error));

/** Describes what a failed action has changed. @param {unknown} error @param {string[]} stored its earlier steps */
function effectsOf(error, stored) {
  const { outcome, code, warning } = error instanceof api.CallError ? error : { outcome: "refused", code: "", warning: "" };
  return [
    warning,
    stored.length > 0 ? t("These steps are stored: {steps}", { steps: stored.join(", ") }) : "",
    outcome === "stored" && !code ? t("The change is stored, but it is not complete.") : "",
    outcome === "unknown" ? t("The change may have been made. Check the page before you repeat it.") : "",
  ].filter(Boolean);
}

/** @param {string} title @param {string} text */
function show(title, text) {
  open(h("div", {}, h("h2", { id: "dialog-title" }, title), h("pre", { tabindex: 0 }, text),
    h("footer", {}, button(t("Close"), close))));
}

/** Shows the fields that `reading` returns. @param {string} title @param {Promise<object>} reading */
export async function showFields(title, reading) {
  /** @param {[string, unknown]} field */
  const line = ([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value, null, 2)}`;
  show(title, await reading.then((fields) => Object.entries(fields).map(line).join("\n"), message));
}

/** @param {Field} field */
function input({ name, kind = "text", min, max, value, choices }) {
  const element = choices
    ? h("select", { name }, choices.map(([choice, label]) => h("option", { value: choice, selected: choice === value }, label)))
    : h("input", { type: kind, name, min, max, [kind === "checkbox" ? "checked" : "value"]: value, autocomplete: "off", spellcheck: "false" });
  return /** @type {HTMLInputElement} */ (element);
}

/** @param {Field} field @param {HTMLInputElement} element */
function valueOf({ kind }, element) {
  if (kind === "checkbox") return element.checked;
  return kind === "number" ? Number(element.value) : element.value.trim();
}

/** @param {Status} status @param {Record<number, number>} moves @param {MemoryForecast[]} forecasts */
function shareTable(status, moves, forecasts) {
  const rows = shares(status.slots, moves);
  if (rows.length === 0) return h("p", { class: "dim" }, t("No slot would migrate."));
  /** @param {number} slots */
  const cell = (slots) => h("span", { class: "gauge" }, bar(slots / SLOTS), `${slots} (${share(slots)})`);
  /** @param {number} id */
  function memory(id) {
    const { expected, limit } = forecasts.find(({ group }) => group === id) ?? {};
    if (expected === undefined) return "–";
    return limit ? h("span", { class: expected > limit && "critical" }, `${bytes(expected)} (${Math.floor(100 * expected / limit)} %)`) : bytes(expected);
  }
  return table([t("Group"), t("Slots before"), t("Slots after"), t("Expected memory")],
    rows.map(({ group, before, after }) => ({ key: group, cells: [groupName(group), cell(before), cell(after), memory(group)] })));
}

/** The most requests that a dialog lists. */
const RISKS_SHOWN = 5;

/** Returns the preview of a migration. It does without what the dashboard cannot estimate. @param {Status} status @param {Record<number, number>} moves */
async function movePreview(status, moves) {
  const spreads = Object.keys(moves).length > 0 && new Set(status.slots.map((range) => range.group_id)).size === 1;
  /** @type {[MemoryForecast[], ShardingCheck | null]} */
  const [forecasts, check] = await Promise.all([
    api.query(status.product, "slots/forecast", moves).catch(() => []),
    spreads ? api.query(status.product, "db/check", {}).catch(() => null) : null,
  ]);
  const risks = check?.requests.slice(0, RISKS_SHOWN) ?? [];
  return [shareTable(status, moves, forecasts), check && missingProxies(check.missing), risks.length > 0 && [
    h("p", { class: "warning" }, t("One group has all slots so far, and applications may depend on that.")), riskTable(risks)]];
}

/**
 * @param {Action} action
 * @param {() => Status} status returns the newest status
 * @param {() => void} done is called after each attempt
 */
export function ask(action, status, done) {
  const { product, dashboard } = status();
  const inputs = (action.fields ?? []).map((field) => ({ field, element: input(field) }));
  const [preview, alert] = [h("div", { class: "preview" }), h("p", { class: "critical", role: "alert" })];
  const confirm = /** @type {HTMLButtonElement} */ (h("button", { type: "submit" }, action.title));
  /** @type {Values} */
  let values = {};

  async function refresh() {
    const mine = Object.fromEntries(inputs.map(({ field, element }) => [field.name, valueOf(field, element)]));
    values = mine;
    const wrong = inputs.filter(({ field, element }) => fieldProblem(field, element.value));
    alert.textContent = wrong.filter(({ field, element }) => element.value || field.choices)
      .map(({ field, element }) => fieldProblem(field, element.value)).join(" ");
    confirm.className = action.danger?.(mine) ? "danger" : "primary";
    confirm.disabled = true;
    if (wrong.length) return update(preview);
    try {
      const moves = action.plan ? (await api.put(product, action.plan(mine))).answer : action.moves?.(mine, status());
      const details = action.details ? await action.details() : [];
      const migration = moves && await movePreview(status(), moves);
      if (mine !== values) return;
      update(preview, [...action.effect(mine, status()), ...details].map((line) => h("p", {}, line)), migration,
        h("h3", {}, t("Equivalent command")), h("pre", { class: "command" }, commands(action, mine, dashboard)));
      confirm.disabled = moves !== undefined && Object.keys(moves).length === 0;
    } catch (error) {
      alert.textContent = message(error);
    }
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    confirm.disabled = true;
    alert.textContent = "";
    /** @type {string[]} */
    const stored = [];
    try {
      const warnings = [];
      const steps = action.steps(values);
      if (steps.length === 0) throw new Error(t("Nothing would change."));
      for (const step of steps) {
        warnings.push(...await api.change(product, step));
        stored.push([step.route, ...step.parameters ?? []].join(" "));
      }
      if (warnings.some(Boolean)) show(t("Done, with a warning"), [...new Set(warnings)].filter(Boolean).join("\n"));
      else close();
    } catch (error) {
      const effects = effectsOf(error, stored);
      alert.textContent = [message(error), ...effects].join("\n");
      // A new dialog starts from the records as they are now.
      confirm.disabled = effects.length > 0;
    }
    done();
  }

  open(h("form", { onsubmit: submit, oninput: refresh },
    h("h2", { id: "dialog-title" }, action.title),
    h("div", { class: "fields" }, inputs.map(({ field, element }) =>
      (field.kind === "checkbox" ? h("label", { class: "check" }, element, field.label) : h("label", {}, field.label, element)))),
    preview, alert, h("footer", {}, button(t("Back"), close), confirm)));
  void refresh();
}
