// @ts-nocheck
// Questions to the user: the frame for all of them, and the fields that several have.

import { button, element, setAttribute, setText, showProblem } from "./dom.js";
import { visible } from "./format.js";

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
    if (shown.hidden) {
      await renew();
      if (!shown.hidden) return undefined;
    }
    return orNewPreview(act, renew);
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
        showProblem(problem, visible(error.message) + (["BadVersion", "Outdated"].includes(error.code) ? " Cancel, and begin again." : ""));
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
