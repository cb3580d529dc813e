// @ts-nocheck
// Shows the difference between two values.

import { changes } from "./diff.js";
import { element } from "./dom.js";
import { bytes, counted, number, visible, visibleData } from "./format.js";
import { indentedAlike } from "./json.js";
import { breakage } from "./syntax.js";
import { comparable, isSame, readable, SHOWN_BYTES_MAX, traits } from "./value.js";

/** Unchanged lines, and characters of a line, that are shown beside a change. */
const CONTEXT_LINES = 3;
const CONTEXT_CHARACTERS = 120;
const ROWS_MAX = 2000;
/** A changed line is compared word by word. */
const WORDS = /[\p{L}\p{N}_]+|[^]/gu;

/** Returns an element with the difference between two results of `parse`. */
export function difference(before, after, label) {
  const texts = comparable(before, after);
  const json = indentedAlike(texts);
  const [old, now] = (json ?? texts).map((text) => text.split("\n"));
  const steps = changes(old, now);
  const removed = steps.filter((step) => step.to === null).length;
  const added = steps.filter((step) => step.from === null).length;
  const [oldForm, newForm] = [before, after].map((value) => traits(readable(value)).join(", ") || "plain");
  const isCut = before.isCut || after.isCut;
  const notes = isCut ? [`Only the first ${bytes(SHOWN_BYTES_MAX)} are compared, and the rest may differ.`] : [];
  if (removed + added > 0) notes.push(`${counted(removed, "line", "lines")} removed, ${number(added)} added.`);
  else if (!isCut) notes.push(isSame(before.raw, after.raw) ? "The values are the same." : "The text is the same, but its bytes differ.");
  if (json && removed + added > 0) notes.push("The JSON has one line, and is indented here.");
  if (oldForm !== newForm) notes.push(`The form changes from “${oldForm}” to “${newForm}”.`);
  const lines = removed + added > 0 && element("div", { class: "diff", role: "group", tabindex: 0, "aria-label": label }, rows(steps, old, now));
  return element("div", { class: "difference" }, element("p", { class: "detail" }, notes.join(" ")), lines || null);
}

/** Returns a warning if the second value is not the valid JSON or XML that it should be. `at` is the place of the mistake in its text. */
export function syntaxWarning(...values) {
  const [before, after] = values.map(readable);
  const found = breakage((before.isWhole && before.text) || "", after.text ?? "\0", after.encoding);
  return found && { ...found, element: element("p", { class: "warning", role: "alert" }, visibleData(found.text)) };
}

function rows(steps, old, now) {
  const isChange = (step) => step !== undefined && (step.from === null || step.to === null);
  const shown = [];
  let at = 0;
  while (at < steps.length && shown.length < ROWS_MAX) {
    let end = at;
    while (end < steps.length && isChange(steps[end]) === isChange(steps[at])) end += 1;
    const run = steps.slice(at, end);
    shown.push(...(isChange(run[0]) ? changed(run, old, now) : unchanged(run, now, at > 0, end < steps.length)));
    at = end;
  }
  if (at < steps.length) shown.push(gap("The rest is too long to be shown"));
  return shown;
}

function unchanged(run, lines, followsChange, precedesChange) {
  const head = followsChange ? CONTEXT_LINES : 0;
  const tail = precedesChange ? CONTEXT_LINES : 0;
  const show = (step) => row("kept", step.to, " ", [shortened(lines[step.to], true, false)]);
  if (run.length <= head + tail + 1) return run.map(show);
  const hidden = gap(`${counted(run.length - head - tail, "line is", "lines are")} the same`);
  return [...run.slice(0, head).map(show), hidden, ...run.slice(run.length - tail).map(show)];
}

function changed(run, old, now) {
  const removed = run.filter((step) => step.to === null).map((step) => step.from);
  const added = run.filter((step) => step.from === null).map((step) => step.to);
  const pairs = removed.slice(0, Math.min(added.length, ROWS_MAX / 2)).map((from, place) => byWords(old[from], now[added[place]]));
  const side = (numbers, lines, kind, sign, index) => {
    const first = numbers.slice(0, ROWS_MAX / 2);
    const made = first.map((line, place) => row(kind, line, sign, pairs[place]?.[index] ?? [visibleData(lines[line])]));
    return first.length < numbers.length ? [...made, gap(`${counted(numbers.length - first.length, "more line", "more lines")} ${kind}`)] : made;
  };
  return [...side(removed, old, "removed", "−", 0), ...side(added, now, "added", "+", 1)];
}

/** Returns the contents of an old and a new line, with marks on the words that differ. */
function byWords(before, after) {
  const words = [before, after].map((line) => line.match(WORDS) ?? []);
  const steps = changes(...words);
  return ["from", "to"].map((side, index) => {
    const runs = [];
    for (const step of steps) {
      const isMarked = step.from === null || step.to === null;
      if (runs.at(-1)?.isMarked !== isMarked) runs.push({ isMarked, text: "" });
      if (step[side] !== null) runs.at(-1).text += words[index][step[side]];
    }
    return runs.map(({ isMarked, text }, at) =>
      (isMarked ? element("mark", {}, visible(text)) : shortened(text, at > 0, at < runs.length - 1)));
  });
}

/** Leaves out what is far from a change, so that a change in a very long line can be found. */
function shortened(text, keepsStart, keepsEnd) {
  if (text.length <= 3 * CONTEXT_CHARACTERS) return visibleData(text);
  return visibleData(`${keepsStart ? text.slice(0, CONTEXT_CHARACTERS) : ""} … ${keepsEnd ? text.slice(-CONTEXT_CHARACTERS) : ""}`);
}

const row = (kind, index, sign, contents) =>
  element("div", { class: kind }, element("span", {}, `${index + 1}`), element("span", {}, sign), element("span", {}, contents));

const gap = (text) => element("div", { class: "gap" }, text);
