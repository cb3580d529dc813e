// @ts-nocheck
// One node: its data as text, indented JSON or bytes, its children, history, ACL and Stat.

import { askForAcl, describePermissions, who } from "./acl.js";
import { Children } from "./children.js";
import { askForNode, nearestAncestor } from "./create.js";
import { askForClearing, askForDelete } from "./delete.js";
import { button, element, setAttribute, setText, showProblem, table, updateRows } from "./dom.js";
import { Editor } from "./editor.js";
import { ENCODINGS } from "./encodings.js";
import { bytes, counted, decodedName, hexDump, moment, number, visible, visibleData } from "./format.js";
import { indented } from "./json.js";
import { nodeAddress, parentPath, sessionLink } from "./links.js";
import { mayChange, ownChangeCount, read, readNode } from "./server.js";
import { describeClient } from "./session.js";
import { askForDownload, askForUpload } from "./subtree.js";
import { flawOf } from "./syntax.js";
import { askForTransfer } from "./transfer.js";
import { asChosen, inEncoding, preferEncoding, SHOWN_BYTES_MAX, traits } from "./value.js";
import { askForComparison, askForValue, downloadValue } from "./values.js";
import { Versions } from "./versions.js";

const FIRST_BYTES = 64 * 1024;
const OWNER_EVERY_MS = 3000;
const ACL = [{ title: "Who", class: "who" }, { title: "May", class: "may" }];
/** The title of each row, the value for people, and the fields of the Stat by their names in ZooKeeper. */
const STAT = {
  changed: ["Changed", (stat) => moment(stat.mtime), ["mzxid", "version"]],
  created: ["Created", (stat) => moment(stat.ctime), ["czxid"]],
  children: ["Children", (stat) => number(stat.numChildren), ["pzxid", "cversion"]],
  lifetime: ["Stays", lifetime, []],
};
const FORMS = { text: "Text", json: "JSON", unpacked: "Unpacked", hex: "Bytes", ...ENCODINGS };

export class NodeView {
  /** `changed` is called after this page has changed the tree, with the path to show next. */
  constructor(changed) {
    this.changed = changed;
    this.path = null;
    this.node = null;
    /** The form that the user has chosen last, also for other nodes. An encoding counts only for its own node. */
    this.form = null;
    /** Numbers the reads. Unpacking takes time, and an older answer must not replace a newer one. */
    this.turns = 0;
    this.shownTurn = 0;
    /** The open editors, by path. One with unsaved text is there again when somebody comes back to its node. */
    this.editors = new Map();
    window.addEventListener("beforeunload", (event) => this.hasUnsavedText && event.preventDefault());
    this.children = new Children();
    this.versions = new Versions((path) => this.wrote(path));
    this.decoded = element("p", { class: "path decoded", hidden: true });
    this.title = element("h1", { class: "path", tabindex: -1 });
    this.actions = element("div", { class: "actions" });
    this.problem = element("p", { class: "problem", role: "alert", hidden: true });
    this.forms = element("div", { class: "forms", role: "group", "aria-label": "Show data as" });
    this.size = element("span", { class: "detail" });
    this.data = element("pre", { tabindex: 0, "aria-label": "Data" });
    this.dataBox = element("div", { class: "data" });
    this.acl = table("ACL", ACL);
    this.editAcl = button("Edit access", () => this.act(async () => (await askForAcl(permitting(this.node, "admin"))) && this.wrote(this.path)));
    this.clear = button("Delete children", () => this.act(async () => (await askForClearing(this.path, this.node.stat)) && this.cleared()), "danger");
    this.hint = element("p", { class: "detail", hidden: true });
    this.uploadValue = button("Upload value", () => this.act(() => this.replaceValue()), "quiet");
    this.tools = element("div", { class: "tools" }, button("Download value", () => this.act(() => downloadValue(this.path)), "quiet"),
      this.uploadValue, button("Compare with …", () => this.act(() => askForComparison(this.path)), "quiet"));
    this.aversion = element("span", { class: "detail" });
    this.stat = Object.fromEntries(Object.keys(STAT).map((key) => [key, [element("span"), element("small")]]));
    const stat = Object.entries(STAT).map(([key, [title]]) =>
      element("div", {}, element("dt", {}, title), element("dd", {}, this.stat[key][0], " ", this.stat[key][1])));
    this.owner = element("dd", { class: "owner" });
    stat.push(element("div", { hidden: true }, element("dt", {}, "Owner"), this.owner));
    /** The session whose client was last looked for, and when. */
    this.sought = { session: null, time: 0 };
    this.dataPart = element("section", {}, element("div", { class: "bar" }, element("h2", {}, "Data"), this.size, this.forms), this.dataBox, this.tools);
    this.details = [
      element("section", {}, element("div", { class: "bar" }, element("h2", {}, "Access"), this.aversion, this.editAcl), this.acl.whole),
      element("section", {}, element("h2", {}, "Stat"), element("dl", { class: "stat" }, stat)),
    ];
    this.element = element("article", { class: "node", "aria-label": "Znode" },
      element("a", { class: "back", href: "#/nodes" }, "All znodes"),
      element("div", { class: "bar" }, this.title, this.actions), this.decoded, this.hint, this.problem,
      element("div", { class: "parts" }, this.dataPart, this.children.element, this.versions.element, this.details));
  }

  get editor() {
    return this.editors.get(this.path);
  }

  get hasUnsavedText() {
    return [...this.editors.values()].some((editor) => editor.isTouched);
  }

  /** Shows a node. */
  async show(path) {
    if (path === this.path) return;
    if (!this.editor?.isTouched) this.editors.delete(this.path);
    this.path = path;
    this.node = null;
    this.isMissing = false;
    if (Object.hasOwn(ENCODINGS, this.form)) this.form = null;
    preferEncoding(this.editor?.encoding);
    this.bytesMax = this.editor ? SHOWN_BYTES_MAX : FIRST_BYTES;
    this.children.reset(path);
    this.versions.reset(path);
    const decoded = decodedName(path.slice(path.lastIndexOf("/") + 1));
    setText(this.decoded, decoded === null ? "" : `Decoded: ${decoded}`);
    setAttribute(this.decoded, "hidden", decoded === null);
    this.title.replaceChildren(...crumbs(path));
    this.fail(null);
    this.setOutdated(true);
    this.element.scrollTop = 0;
    await this.load();
  }

  /** Marks the buttons and the details while they belong to another node, or to an earlier visit. */
  setOutdated(isOutdated) {
    for (const part of [this.actions, this.dataPart, ...this.details]) setAttribute(part, "inert", isOutdated);
  }

  async load() {
    const { path } = this;
    if (path === null) return;
    const turn = (this.turns += 1);
    const ownChanges = ownChangeCount();
    try {
      const node = await readNode(path, this.bytesMax, this.node);
      if (path !== this.path || turn < this.shownTurn) return;
      if (node.value.unpacked && node.value.raw.length < node.stat.dataLength && this.bytesMax < SHOWN_BYTES_MAX) {
        this.bytesMax = SHOWN_BYTES_MAX;
        await this.load();
        return;
      }
      this.shownTurn = turn;
      if (this.problem.dataset.of === "load") this.fail(null);
      this.fill(node);
      this.arrange(null);
      this.tellEditor(null, ownChanges);
    } catch (error) {
      const isPassing = error.status === 0 || error.code === "NotServing";
      if (path !== this.path || turn < this.shownTurn) return;
      if (isPassing && this.node !== null) return this.setOutdated(false);
      this.node = null;
      this.fail(error, "load");
      this.arrange(error);
      this.tellEditor(error, ownChanges);
    }
  }

  /** A read that overlaps a change by this page cannot tell whose change it shows, so the node is read once more. */
  tellEditor(error, ownChangesBefore) {
    if (!this.editor) return;
    if (ownChangesBefore !== null && ownChangesBefore === ownChangeCount()) this.editor.observe(this.node, error);
    else this.zxid = null;
  }

  /** Reads the node again after something has changed on the server. */
  async update(zxid) {
    this.findOwner();
    this.children.update(this.node);
    this.fillActions();
    if (zxid === this.zxid || this.editor?.isSaving || this.path === null) return;
    this.zxid = zxid;
    await this.load();
  }

  /** Shows the parts that apply to the node, or to the error with which reading it has failed. */
  arrange(error) {
    const { node, editor } = this;
    this.isMissing = error?.code === "NoNode";
    for (const part of this.details) setAttribute(part, "hidden", node === null);
    setAttribute(this.dataPart, "hidden", node === null && !editor);
    this.setOutdated(false);
    if (editor && editor.element.parentElement !== this.dataBox) {
      this.dataBox.replaceChildren(editor.element);
      this.forms.replaceChildren();
      setText(this.size, "");
    }
    this.versions.observe(node);
    this.children.update(node);
    this.fillActions();
  }

  fill(node) {
    const isSame = this.node?.value === node.value;
    this.node = node;
    updateRows(this.acl.body, ACL, node.acl, (entry) => [who(entry), describePermissions(entry)]);
    setText(this.aversion, `aversion ${node.stat.aversion}`);
    for (const [key, [, show, fields]] of Object.entries(STAT)) {
      setText(this.stat[key][0], show(node.stat));
      setText(this.stat[key][1], fields.map((field) => `${field} ${node.stat[field]}`).join(" · "));
    }
    if (!isSame && !this.editor) this.fillData();
    this.findOwner();
  }

  /** Names the client of an ephemeral node. A client can move to another server while the tree stays the same. */
  async findOwner() {
    const session = this.node?.stat.session ?? null;
    setAttribute(this.owner.parentElement, "hidden", session === null);
    if (session !== this.sought.session) setText(this.owner, "…");
    else if (Date.now() - this.sought.time < OWNER_EVERY_MS) return;
    this.sought = { session, time: Date.now() };
    if (session === null) return;
    const text = await read("session", { id: session }).then((answer) => describeClient(answer, session), (error) => error.message);
    if (session !== this.sought.session) return;
    if (this.owner.childElementCount === 0) this.owner.replaceChildren(element("span"), sessionLink(session));
    setText(this.owner.firstChild, visible(text));
  }

  fillActions() {
    const [exists, changes] = [this.node !== null, mayChange()];
    const isEphemeral = Boolean(this.node?.stat.session);
    const isMovable = exists && !isEphemeral && this.path !== "/";
    const offered = [
      changes && exists && ["Edit data", () => this.edit()],
      changes && exists && !isEphemeral && ["New child", () => this.go(askForNode(this.path, permitting(this.node, "create")))],
      changes && this.isMissing && ["Create this znode", () => this.create()],
      changes && isMovable && ["Copy", () => this.go(askForTransfer("copy", this.path))],
      changes && isMovable && ["Move or rename", () => this.go(askForTransfer("move", this.path))],
      exists && !isEphemeral && ["Download", () => askForDownload(this.path)],
      changes && ["Upload", () => this.go(askForUpload(this.path))],
      changes && exists && this.path !== "/" && ["Delete", () => this.remove(), "danger"],
    ].filter(Boolean);
    for (const part of [this.editAcl, this.uploadValue]) setAttribute(part, "hidden", !changes);
    // Children can come and go all the time, which must not take the focus from the other buttons.
    setAttribute(this.clear, "hidden", !(this.node?.stat.numChildren > 0));
    setText(this.hint, this.isMissing ? "If this znode was deleted, its history may have a value to restore." : "Log in to change znodes.");
    setAttribute(this.hint, "hidden", !this.isMissing && (changes || !exists));
    const key = offered.map(([text]) => text).join();
    if (this.actions.dataset.key === key) return;
    this.actions.dataset.key = key;
    this.actions.replaceChildren(...offered.map(([text, work, style]) => button(text, () => this.act(work), style)));
    if (offered.some(([text]) => text === "Delete")) this.actions.append(this.clear);
  }

  /** Carries out what a button stands for, one at a time. */
  async act(work) {
    if (this.isActing) return;
    this.isActing = true;
    if (this.problem.dataset.of !== "load") this.fail(null);
    try {
      await work();
    } catch (error) {
      this.fail(error);
    }
    this.isActing = false;
  }

  fillData() {
    const { value, stat } = this.node;
    const { raw, unpacked, text } = value;
    const isCut = raw.length < stat.dataLength;
    const json = text === null || !value.isWhole ? null : indented(text);
    const isBinary = text === null && value.isPacked;
    // Short words in GBK can be valid UTF-8 too.
    const isOffered = (decoded) => decoded !== null && (decoded.text !== text || decoded.encoding === this.form);
    const encodings = Object.keys(ENCODINGS).filter((encoding) => isOffered(inEncoding(value, encoding)));
    const possible = [text !== null && "text", json !== null && "json", isBinary && "unpacked", raw.length > 0 && "hex", ...encodings].filter(Boolean);
    const form = possible.includes(this.form) ? this.form : possible[0];
    preferEncoding(form);
    this.forms.replaceChildren(...(possible.length < 2 ? [] : possible.map((name) => element("button", {
      type: "button", "aria-pressed": String(name === form), onclick: () => this.choose(name),
    }, FORMS[name]))));
    const size = isCut ? `first ${bytes(raw.length)} of ${bytes(stat.dataLength)}` : bytes(stat.dataLength);
    const packing = unpacked ? [`gzip: ${unpackedSize(unpacked, isCut)}`] : [];
    setText(this.size, [size, ...packing, ...traits({ ...value, isPacked: false })].join(", "));
    if (raw.length === 0) {
      this.dataBox.replaceChildren(element("p", { class: "empty" }, "No data"));
      return;
    }
    const shown = { text: () => visibleData(text), json: () => visibleData(json), unpacked: () => hexDump(value.content), hex: () => hexDump(raw) };
    setText(this.data, shown[form]?.() ?? inEncoding(value, form).text);
    const decoded = asChosen(value);
    const flaw = decoded.text !== null && value.isWhole ? flawOf(decoded.text, decoded.encoding) : null;
    this.dataBox.replaceChildren(this.data, ...(flaw ? [element("p", { class: "warning" }, visibleData(flaw.text))] : []));
    if (isCut) this.dataBox.append(this.more(raw.length, stat.dataLength));
  }

  more(shown, all) {
    if (shown >= SHOWN_BYTES_MAX) {
      return element("p", { class: "detail" }, `The console shows at most ${bytes(SHOWN_BYTES_MAX)}.`);
    }
    const next = Math.min(all, SHOWN_BYTES_MAX);
    const load = () => {
      this.bytesMax = SHOWN_BYTES_MAX;
      this.data.focus();
      return this.load();
    };
    return element("button", { type: "button", onclick: load }, `Show ${next === all ? "all" : "the first"} ${bytes(next)}`);
  }

  choose(form) {
    this.form = form;
    this.fillData();
    this.versions.compare();
    this.forms.querySelector("[aria-pressed=true]").focus();
  }

  fail(error, of = "") {
    const text = visible(error?.message ?? "");
    // A failed read repeats with every change of the tree, and must not scroll each time.
    if (text !== this.problem.textContent) showProblem(this.problem, text);
    this.problem.dataset.of = of;
  }

  async edit() {
    const { path } = this;
    if (this.editor) return this.editor.field.focus();
    this.bytesMax = SHOWN_BYTES_MAX;
    await this.load();
    if (path !== this.path || this.node === null) return;
    const { value, stat } = permitting(this.node, "write");
    if (value.raw.length < stat.dataLength) throw new Error(`Only data that is shown in full can be edited. This znode has ${bytes(stat.dataLength)}.`);
    const encoding = inEncoding(value, this.form) ? this.form : "";
    this.editors.set(path, new Editor(this.node, (replaced) => this.endEdit(path, replaced), encoding));
    this.arrange(null);
    this.editor.focus();
  }

  endEdit(path, replaced) {
    if (replaced) this.versions.remember(replaced);
    const encoding = this.editors.get(path)?.encoding;
    this.editors.delete(path);
    if (path !== this.path) return;
    this.form = encoding || this.form;
    if (this.node === null) this.dataBox.replaceChildren();
    else this.fillData();
    setAttribute(this.dataPart, "hidden", this.node === null);
    this.title.focus();
    if (replaced) this.wrote(path);
  }

  async replaceValue() {
    const replaced = await askForValue(permitting(this.node, "write").path);
    if (replaced === null) return;
    this.versions.remember(replaced);
    this.wrote(replaced.path);
  }

  wrote(path) {
    if (path !== this.path) return;
    if (this.versions.isOpen) this.versions.load();
    this.changed(path);
  }

  /** Shows the node that a dialog has made, if it has made one. */
  async go(dialog) {
    const path = await dialog;
    if (path === null) return;
    this.title.focus();
    this.changed(path);
  }

  /** Asks for the missing node, unless its nearest ancestor rules it out. An ancestor that cannot be read may still take children. */
  async create() {
    const { path } = this;
    await this.go(askForNode("/", permitting(await nearestAncestor(path), "create"), path.slice(1)));
  }

  cleared() {
    this.title.focus();
    this.changed(this.path);
  }

  async remove() {
    const { path } = this;
    if (!(await askForDelete(path, permitting(this.node, "delete").stat, (node) => this.versions.remember({ ...node, isDeleted: true })))) return;
    this.title.focus();
    this.changed(parentPath(path));
  }
}

/** Returns the node. Throws the reason if the server would refuse this kind of change, so that nobody types in vain. */
function permitting(node, kind) {
  if (node.refusals?.[kind]) throw new Error(node.refusals[kind]);
  return node;
}

function unpackedSize({ raw, isCut, isDamaged }, isInputCut) {
  if (isCut || isInputCut) return `the first ${bytes(raw.length)} unpacked`;
  return isDamaged ? `damaged after ${bytes(raw.length)}` : `${bytes(raw.length)} unpacked`;
}

/** The path as links to all nodes above. */
function crumbs(path) {
  if (path === "/") return ["/"];
  const names = path.slice(1).split("/");
  return names.flatMap((name, at) => {
    const here = `/${names.slice(0, at + 1).join("/")}`;
    const before = at === 0 ? element("a", { href: nodeAddress("/"), "aria-label": "root" }, "/") : "/";
    return at === names.length - 1 ? [before, element("b", {}, visible(name))] : [before, element("a", { href: nodeAddress(here) }, visible(name))];
  });
}

function lifetime(stat) {
  if (stat.session) return `until session ${stat.session} ends`;
  if (stat.kind === "container") return "until its last child is deleted";
  if (stat.kind === "ttl") return `without children and changes for ${counted(stat.ttlMs, "millisecond", "milliseconds")}`;
  return "until it is deleted";
}
