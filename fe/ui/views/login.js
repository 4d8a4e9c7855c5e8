// The form that asks for name and password.

import * as api from "../api.js";
import { message } from "../dialog.js";
import { h } from "../dom.js";
import { t } from "../i18n.js";

let failure = "";

/** @param {() => void} done is called after each attempt */
export function login(done) {
  /** @param {SubmitEvent} event */
  async function submit(event) {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
    try {
      await api.logIn(String(form.get("name")).trim(), String(form.get("password")));
      failure = "";
    } catch (error) {
      failure = error instanceof api.CallError && error.status === 401 ? t("The name or the password is wrong.") : message(error);
    }
    done();
  }
  return h("form", { key: "login", class: "panel login", onsubmit: submit },
    h("h1", {}, t("Log in")),
    h("label", {}, t("Name"), h("input", { name: "name", autocomplete: "username", required: true, autofocus: true })),
    h("label", {}, t("Password"), h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
    h("p", { class: "critical", role: "alert" }, failure),
    h("button", { type: "submit", class: "primary" }, t("Log in")));
}
