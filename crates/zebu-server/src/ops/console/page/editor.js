// @ts-nocheck
// Edits the data of one node. Nothing is saved before its difference has been shown.

import { describeAcl } from "./acl.js";
import { difference, syntaxWarning } from "./compare.js";
import { ask } from "./dialogs.js";
import { button, element, setAttribute, setText, showProblem } from "./dom.js";
import { ENCODINGS, Unwritable } from "./encodings.js";
import { moment, visible } from "./format.js";
import { compact, indented, layoutOf } from "./json.js";
import { asSeen, change, hasOwnChange, ownChangeCount } from "./server.js";
import { breakage } from "./syntax.js";
import { TextField } from "./textfield.js";
import { compose, inEncoding, isPlainText, isSame, parse, preferEncoding, traits, typed } from "./value.js";

export class Editor {
  /**
   * `node` has its whole `value`. `end` is called with the node whose value has been replaced, or with null. `encoding` is one of
   * the `ENCODINGS` if the visitor has chosen it already, and otherwise empty.
   */
  constructor(node, end, encoding) {
    this.end = end;
    /** The node that the typed text was made from, and the node as it is now. That is null if it is gone. */
    this.base = node;
    this.latest = node;
    /** How many changes this page had made when `latest` was read. */
    this.ownChanges = ownChangeCount() ?? 0;
    /** Counts the events that make a review out of date. */
    this.turn = 0;
    this.text = new TextField(() => this.goBack());
    this.field = this.text.area;
    const choices = { "": isPlainText(node.value) ? node.value.encoding.toUpperCase() : "Bytes", ...ENCODINGS };
    this.encodings = element("select", { onchange: () => this.chooseEncoding() }, Object.entries(choices).map(([value, name]) => element("option", { value }, name)));
    this.indents = element("input", { type: "checkbox", onchange: () => this.chooseIndentation() });
    this.note = element("p", { class: "detail" });
    this.conflict = element("div", { class: "conflict", hidden: true });
    this.problem = element("p", { class: "problem", role: "alert", hidden: true });
    this.review = element("div", { class: "review", tabindex: -1, hidden: true });
    this.actions = element("div", { class: "actions" },
      button("Review and save", () => this.showReview(), "main"), button("Cancel", () => this.cancel()));
    const options = element("div", { class: "bar" },
      element("label", { class: "option", hidden: node.value.hasMark }, "Edit as", this.encodings),
      element("label", { class: "option" }, this.indents, "Indent JSON"), this.text.place);
    this.sheet = element("div", { class: "sheet" }, options, this.text.element, this.note, this.problem, this.actions);
    this.element = element("div", { class: "editor" }, this.conflict, this.sheet, this.review);
    this.begin(encoding);
  }

  /** Fills the field with the value in an encoding. */
  begin(encoding) {
    this.useEncoding(encoding);
    this.untouched = typed(this.like);
    this.text.fill(this.untouched);
    /** How the value's JSON is put on one line again. Null unless it is JSON on one line. */
    this.layout = isPlainText(this.like) && indented(this.untouched) !== null ? layoutOf(this.untouched) : null;
    this.indents.checked = false;
    setAttribute(this.indents.parentElement, "hidden", this.layout === null);
    this.explain();
  }

  useEncoding(encoding) {
    this.encoding = encoding;
    this.encodings.value = encoding;
    /** The value whose form the saved one gets. */
    this.like = this.decoded(this.base.value);
  }

  decoded(value) {
    return inEncoding(value, this.encoding) ?? value;
  }

  explain() {
    const isText = isPlainText(this.like);
    const kept = this.like.isWhole ? traits(this.like) : [];
    const notes = [
      !isText && "The data is not Unicode text, or has invisible characters, so it is edited as bytes. If it is text in another encoding, choose that above.",
      kept.length > 0 && `Saving keeps: ${kept.join(", ")}.`,
      this.indents.checked && "The JSON is saved on one line again.",
      this.indents.checked && compact(this.untouched, this.layout) !== this.untouched && "Its spacing is uneven, and saving makes it even.",
    ];
    setText(this.note, notes.filter(Boolean).join(" "));
    setAttribute(this.field, "aria-label", isText ? "Data" : "Data as hexadecimal digits");
  }

  chooseEncoding() {
    const { value } = this.base;
    const encoding = this.encodings.value;
    const like = encoding === "" ? value : inEncoding(value, encoding);
    this.encodings.value = this.encoding;
    if (this.isSaving) return;
    this.goBack();
    this.fail(null);
    if (like === null) return this.fail(new Error(`The value is not plain text in ${ENCODINGS[encoding]}.`));
    // ASCII reads the same in all encodings, so the typed text can stay.
    const staysText = isPlainText(like) && isPlainText(this.like) && like.text === this.like.text;
    if (!staysText && this.isTouched) return this.fail(new Error("The value reads differently in that encoding. Save or cancel your changes first."));
    preferEncoding(encoding);
    if (staysText) this.useEncoding(encoding);
    else this.begin(encoding);
    this.explain();
  }

  chooseIndentation() {
    const { value } = this.field;
    const text = this.indents.checked ? indented(value) : compact(value, this.layout);
    if (text === null || this.isSaving) this.indents.checked = !this.indents.checked;
    if (this.isSaving) return;
    this.goBack();
    const found = text === null ? breakage("{}", value) : null;
    this.fail(text === null ? new Error("This JSON cannot be laid out.") : null);
    if (found) this.showMistake(found.text, found.at);
    if (text !== null) this.text.fill(text);
    this.explain();
  }

  /** The text to save. JSON with a mistake stays as it was typed, because its strings cannot be told from its layout. */
  get result() {
    return (this.indents.checked ? compact(this.field.value, this.layout) : null) ?? this.field.value;
  }

  get isTouched() {
    return this.result !== this.untouched;
  }

  async cancel() {
    const question = [element("p", {}, "Your text is not saved.")];
    if (!this.isTouched || (await ask("Discard your text?", question, "Discard", async () => true, { style: "danger" }))) this.end(null);
  }

  focus() {
    this.text.goTo(0);
    this.sheet.scrollIntoView({ block: "nearest" });
  }

  showMistake(message, at) {
    this.fail(new Error(message));
    this.text.goTo(at, { isMistake: true });
    this.sheet.scrollIntoView({ block: "nearest" });
  }

  /** Takes note of the node as it is now, or of the error that reading it gives. The typed text stays. */
  observe(node, error) {
    const mark = (seen) => seen && `${seen.stat.czxid} ${seen.stat.mzxid} ${seen.stat.aversion}`;
    const isOwn = hasOwnChange(this.base.path, this.ownChanges);
    this.ownChanges = ownChangeCount();
    if (mark(node) === mark(this.latest)) return;
    this.latest = node;
    const wasReviewing = !this.review.hidden;
    this.goBack();
    setAttribute(this.conflict, "hidden", mark(node) === mark(this.base));
    const warn = (text) => element("p", { class: "warning", role: "alert" }, text);
    if (node === null) {
      const loss = isOwn ? "You have moved or deleted this znode." : "Another client has deleted this znode.";
      this.conflict.replaceChildren(warn(`${error.code === "NoNode" ? loss : error.message} Your text is still here.`));
      return;
    }
    if (this.sent?.text === this.field.value && isSame(this.sent.raw, node.value.raw)) {
      this.end(this.base);
      return;
    }
    const deed = node.stat.czxid === this.base.stat.czxid ? "changed this znode" : "deleted this znode and created it again";
    const ofValue = [
      warn(`${isOwn ? "You have" : "Another client has"} ${deed}, at ${moment(node.stat.mtime)}. Your text is still here, without that change:`),
      difference(this.like, this.decoded(node.value), "What has changed meanwhile"),
    ];
    const hasOtherAcl = node.stat.aversion !== this.base.stat.aversion || describeAcl(node.acl) !== describeAcl(this.base.acl);
    this.conflict.replaceChildren(
      ...(hasOtherAcl ? [warn(`The ACL was set after you began. The znode now has: ${describeAcl(node.acl)}`)] : []),
      ...(node.stat.mzxid === this.base.stat.mzxid ? [] : ofValue));
    if (wasReviewing) this.conflict.scrollIntoView({ block: "nearest" });
  }

  /** Returns from the review to the text. */
  goBack() {
    this.turn += 1;
    const hadFocus = this.review.contains(document.activeElement);
    this.review.replaceChildren();
    setAttribute(this.review, "hidden", true);
    setAttribute(this.actions, "hidden", false);
    if (hadFocus) this.field.focus();
  }

  fail(error) {
    showProblem(this.problem, visible(error?.message ?? ""));
  }

  /** Shows what saving would do to the node as it is now, and so also which changes of others it would undo. */
  async showReview() {
    const { latest, turn } = this;
    this.fail(null);
    try {
      if (latest === null) throw new Error("The znode cannot be read now, so nothing can be saved.");
      const [present, value] = [latest.value, await parse(await compose(this.result, this.like))].map((one) => this.decoded(one));
      if (turn !== this.turn) return;
      if (isSame(value.raw, latest.value.raw)) throw new Error("The znode has this value already, so there is nothing to save.");
      const warning = syntaxWarning(present, value) ?? syntaxWarning(this.like, value);
      const isConflict = !this.conflict.hidden;
      const save = button(warning || isConflict ? "Save anyway" : "Save", () => this.save(save, latest, value), warning || isConflict ? "danger" : "main");
      const back = button(warning ? "Go to the mistake" : "Back", () => {
        this.goBack();
        // Hexadecimal digits have other places than the text that they stand for.
        if (warning && isPlainText(this.like)) this.showMistake(warning.text, warning.at);
        else this.field.focus();
      });
      this.review.replaceChildren(
        element("h3", {}, latest.stat.mzxid !== this.base.stat.mzxid ? "What saving does to the newer value" : "What saving changes"),
        ...(warning ? [warning.element] : []),
        difference(present, value, "What saving changes"),
        element("div", { class: "actions" }, save, back));
      setAttribute(this.actions, "hidden", true);
      setAttribute(this.review, "hidden", false);
      this.review.focus({ preventScroll: true });
      this.review.scrollIntoView({ block: "nearest" });
    } catch (error) {
      if (error instanceof Unwritable) this.showMistake(error.message, this.field.value.indexOf(error.character));
      else this.fail(error);
    }
  }

  async save(trigger, node, value) {
    trigger.disabled = true;
    this.field.readOnly = true;
    this.isSaving = true;
    try {
      await change("PUT", "node", asSeen(node), value.raw);
      this.end(node);
    } catch (error) {
      // Without an answer, the value may still arrive, and is then not the change of another client.
      this.sent = [0, 504].includes(error.status) ? { text: this.field.value, raw: value.raw } : null;
      this.goBack();
      this.fail(error.code === "BadVersion" ? new Error("Nothing was saved, because another client has been faster.") : error);
    }
    this.field.readOnly = false;
    this.isSaving = false;
  }
}
