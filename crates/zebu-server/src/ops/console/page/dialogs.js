// @ts-nocheck
// Questions to the user: the frame for all of them, the login, and the properties of a new node.

import { button, element, setAttribute, setText } from "./dom.js";
import { visible } from "./format.js";
import { childPath } from "./links.js";
import { change, checksPasswords, currentUser, logIn, mustBeNamed } from "./server.js";

let names = 0;

/** Shows a dialog with a form. `act` does the work, and may throw an error to show. Returns its result, or null if cancelled. */
export function ask(title, fields, action, act, { style = "main", isWide = false } = {}) {
  return open(title, fields, element("button", { type: "submit", class: style }, action), act, isWide);
}

/**
 * Like `ask`, with a step before the work. `review` returns the `content` to show and the `action` and `style` of the button that
 * confirms it, or null if nothing needs to be confirmed. A change of the form takes the review back.
 */
export function askInSteps(title, fields, action, review, act) {
  const submit = element("button", { type: "submit", class: "main" }, action);
  const shown = element("div", { class: "review", hidden: true });
  const show = (found) => {
    shown.replaceChildren(...(found?.content ?? []));
    setAttribute(shown, "hidden", found === null);
    setText(submit, found?.action ?? action);
    submit.className = found?.style ?? "main";
  };
  const step = async () => {
    const found = shown.hidden ? await review() : null;
    show(found);
    if (found === null) return act();
    // The button comes last and has the focus, but a long review must be read from its beginning.
    requestAnimationFrame(() => shown.getBoundingClientRect().top < 0 && shown.scrollIntoView());
    return undefined;
  };
  return open(title, [element("div", { class: "fields", oninput: () => show(null) }, fields), shown], submit, step, true);
}

/** The dialog stays open if `act` returns undefined. */
function open(title, fields, submit, act, isWide) {
  return new Promise((resolve) => {
    let result = null;
    const problem = element("p", { class: "problem", role: "alert", hidden: true });
    const progress = element("p", { class: "detail progress", role: "status" });
    const cancel = submit.textContent === "Close" ? null : button("Cancel", () => dialog.close());
    const work = async (event) => {
      event.preventDefault();
      // Neither the form nor the dialog may change during the work, whose outcome must be seen.
      setAttribute(form, "inert", true);
      setText(progress, "Working …");
      setAttribute(problem, "hidden", true);
      try {
        result = (await act()) ?? null;
      } catch (error) {
        setText(problem, visible(error.message) + (error.code === "BadVersion" ? " Cancel, and begin again." : ""));
        setAttribute(problem, "hidden", false);
      }
      setAttribute(form, "inert", false);
      setText(progress, "");
      if (result === null) submit.focus();
      else dialog.close();
    };
    const id = `title-${(names += 1)}`;
    const form = element("form", { onsubmit: work }, element("h2", { id }, title), fields, problem,
      element("div", { class: "actions" }, submit, cancel));
    const dialog = element("dialog", { "aria-labelledby": id, class: isWide && "broad" }, form, progress);
    // A key that is still held from opening the dialog must not confirm it.
    dialog.addEventListener("keydown", (event) => event.repeat && event.target.matches("button, input") && event.key === "Enter" && event.preventDefault());
    // One slip of the finger must not discard a typed value.
    dialog.addEventListener("cancel", (event) => form.querySelector("textarea")?.value && event.preventDefault());
    dialog.addEventListener("close", () => {
      // Browsers let no page refuse Escape for long.
      if (form.inert) return dialog.showModal();
      dialog.remove();
      resolve(result);
    });
    document.body.append(dialog);
    dialog.showModal();
    if (submit.classList.contains("danger")) cancel.focus();
  });
}

export const labelled = (text, field, note) => element("label", {}, element("span", {}, text), field, note && element("small", {}, note));

/** A space that was pasted along with a name cannot be seen. */
const trim = ({ target }) => (target.value = target.value.trim());

/** Creates a field for a whole path. */
export const pathField = (properties) =>
  element("input", { class: "path", pattern: "/.*", placeholder: "/path", onchange: trim, autocomplete: "off", autocapitalize: "none", spellcheck: "false", ...properties });

export const option = (box, text) => element("label", { class: "option" }, box, text);

function choice(label, options) {
  const select = element("select", {}, Object.entries(options).map(([value, text]) => element("option", { value }, text)));
  return { select, field: labelled(label, select) };
}

/** Asks for user and password. Returns what the server says about them, or null. */
export function askForLogin() {
  const user = element("input", { name: "username", autocomplete: "username", required: true, autocapitalize: "none", spellcheck: "false" });
  const password = element("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const isOpen = location.protocol === "http:" && !["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const checked = checksPasswords() ? "The server checks them against its list of users." : "This server keeps no list of users, so only the superuser's password can be checked.";
  const note = `The same user and password as with “addauth digest” in a client. ${checked} The ACL of each znode decides what a login may do.`;
  const fields = [
    element("p", { class: "detail" }, note),
    labelled("User", user),
    labelled("Password", password),
  ];
  if (isOpen) fields.push(element("p", { class: "warning" }, "This connection is not encrypted. Others on the network can read the password."));
  return ask("Log in", fields, "Log in", () => logIn(user.value, password.value));
}

/** Returns the path below the parent for what was typed. A URL is one name, encoded as Java's URLEncoder does it. */
function namesOf(typed) {
  const [, above = typed, url] = /^((?:[^/:]*\/)*)([^/:]+:\/\/.*)$/.exec(typed) ?? [];
  const encoded = url && new URLSearchParams({ url }).toString().slice("url=".length);
  return { path: [...above.split("/"), encoded].filter(Boolean).join("/"), encoded };
}

/** Asks for the properties of a new node, and creates it with its missing parents. `inherited` describes the ACL of
 * the nearest parent. Returns the new path, or null. */
export function askForNode(parent, inherited, proposal = "") {
  const name = element("input", { required: true, autocomplete: "off", autocapitalize: "none", spellcheck: "false", class: "path", value: proposal });
  const stored = element("p", { class: "detail path", hidden: true });
  name.addEventListener("input", () => {
    const { encoded } = namesOf(name.value.trim());
    setText(stored, encoded ? `The URL becomes one name, encoded as Dubbo does it: ${encoded}` : "");
    setAttribute(stored, "hidden", !encoded);
  });
  const data = element("textarea", { rows: 5, spellcheck: "false", autocapitalize: "none" });
  const file = element("input", { type: "file", onchange: () => {
    data.disabled = file.files.length > 0;
    name.value ||= file.files[0]?.name ?? "";
  } });
  const kind = choice("Kind", {
    persistent: "Stays until it is deleted",
    sequential: "Stays, with a number after its name",
    container: "Container: deleted after its last child",
  });
  const access = choice("Access", {
    parent: "The same as its parent",
    open: "Everybody may do everything",
    ...(currentUser() !== null && { readable: "Everybody may read, I may do everything", own: "Only I may do anything" }),
  });
  if (inherited) access.field.append(element("small", {}, inherited));
  if (mustBeNamed()) access.field.append(element("small", {}, "From this machine, you cannot change a znode again that is open to everybody, or give it children."));
  const create = async () => {
    const answer = await change("POST", "node", {
      path: childPath(parent, namesOf(name.value.trim()).path), kind: kind.select.value, access: access.select.value, parents: true,
    }, file.files[0] ?? new TextEncoder().encode(data.value));
    return answer.path;
  };
  const fields = [labelled("Name", name, "With a name such as app/db/url, missing parents are created too, with the same access."), stored, labelled("Data", data),
    labelled("Or a file with the data", file), kind.field, access.field];
  return ask(`New znode below ${visible(parent)}`, fields, "Create", create);
}

/** Returns the choice to read a subtree that other clients keep changing. */
export function mixedChoice() {
  const box = element("input", { type: "checkbox", name: "mixed" });
  return { box, field: option(box, "Accept a mixed state if clients change the subtree meanwhile") };
}
