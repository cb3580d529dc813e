// @ts-nocheck
// Questions to the user: the frame for all of them, and the properties of a new node.

import { button, element, setAttribute, setText, showProblem } from "./dom.js";
import { visible } from "./format.js";
import { childPath } from "./links.js";
import { change, currentUser, mustBeNamed } from "./server.js";

let names = 0;

/**
 * Keeps the second click of a double click from answering the question that the first one has raised. Only a plain button that
 * has had both clicks, such as “Next”, takes the second.
 */
export function ignoreDoubleClicks() {
  let first = null;
  document.addEventListener("click", (event) => {
    const control = event.target.closest("button, label, a");
    if (event.detail <= 1) first = control;
    else if (control && (control !== first || control.type === "submit")) {
      event.preventDefault();
      event.stopPropagation();
    }
  }, { capture: true });
}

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
  const shown = element("div", { class: "review", tabindex: -1, hidden: true });
  const show = (found) => {
    shown.replaceChildren(...(found?.content ?? []));
    setAttribute(shown, "hidden", found === null);
    setText(submit, found?.action ?? action);
    submit.className = found?.style ?? "main";
  };
  const renew = async () => {
    show(null);
    show(await review());
  };
  const step = async () => {
    if (!shown.hidden) return orNewPreview(act, renew);
    await renew();
    return shown.hidden ? act() : undefined;
  };
  return open(title, [element("div", { class: "fields", oninput: () => show(null) }, fields), shown], submit, step, true);
}

/** Returns the result of `act`. If the server refuses it because the preview is out of date, `renew` shows another. */
export async function orNewPreview(act, renew) {
  try {
    return await act();
  } catch (error) {
    if (error.code !== "Outdated") throw error;
    const outlook = await renew().then(() => "The preview now shows the present state.", ({ message }) => message);
    throw new Error(`${error.message} ${outlook}`, { cause: error });
  }
}

/** The dialog stays open if `act` returns undefined. */
function open(title, fields, submit, act, isWide) {
  return new Promise((resolve) => {
    let result = null;
    const problem = element("p", { class: "problem", role: "alert", tabindex: -1, hidden: true });
    const progress = element("p", { class: "detail progress", role: "status" });
    const cancel = submit.textContent === "Close" ? null : button("Cancel", () => dialog.close());
    const work = async (event) => {
      event.preventDefault();
      // Neither the form nor the dialog may change during the work, whose outcome must be seen.
      setAttribute(form, "inert", true);
      setText(progress, "Working …");
      showProblem(problem, "");
      try {
        result = (await act()) ?? null;
      } catch (error) {
        showProblem(problem, visible(error.message) + (error.code === "BadVersion" ? " Cancel, and begin again." : ""));
      }
      setAttribute(form, "inert", false);
      setText(progress, "");
      if (result !== null) return dialog.close();
      // The focus goes to what must be read now. On the button, it would let a second Enter confirm that unread.
      const news = problem.hidden ? form.querySelector(".review") : problem;
      news.focus({ preventScroll: true });
      submit.scrollIntoView({ block: "nearest" });
      news.scrollIntoView({ block: news.offsetHeight > dialog.clientHeight ? "start" : "nearest" });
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
    // Nor must a second Enter.
    if (submit.classList.contains("danger") || document.activeElement === submit) cancel?.focus();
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
  const stored = element("p", { class: "detail path", role: "status" });
  const path = () => childPath(parent, namesOf(name.value.trim()).path);
  const showPath = () => {
    const number = kind.select.value === "sequential" ? ", followed by a number" : "";
    const url = namesOf(name.value.trim()).encoded ? ". The URL becomes one name, encoded as Dubbo does it." : "";
    setText(stored, name.value.trim() === "" ? "" : `New path: ${visible(path())}${number}${url}`);
  };
  const data = element("textarea", { rows: 5, spellcheck: "false", autocapitalize: "none" });
  const file = element("input", { type: "file", onchange: () => {
    data.disabled = file.files.length > 0;
    name.value ||= file.files[0]?.name ?? "";
    showPath();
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
  for (const field of [name, kind.select]) field.addEventListener("input", showPath);
  showPath();
  const create = async () => {
    const answer = await change("POST", "node", {
      path: path(), kind: kind.select.value, access: access.select.value, parents: true,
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

/** Returns the choice to let a delete or a move take the nodes that its preview has not shown. */
export function newcomersChoice(verb) {
  const box = element("input", { type: "checkbox", name: "newcomers" });
  return { box, field: option(box, `Also ${verb} znodes that clients create after this preview, as in a live queue`) };
}
