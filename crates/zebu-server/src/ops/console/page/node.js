// One node: its data as text, indented JSON or bytes, its ACL and its Stat.

import { askForDelete, askForNode } from "./dialogs.js";
import { element, setAttribute, setText, table, updateRows } from "./dom.js";
import { bytes, counted, decodeText, duration, hexDump, moment, number, visible, visibleData } from "./format.js";
import { isGzip, unpack } from "./gzip.js";
import { nodeAddress, parentPath } from "./links.js";
import { change, currentUser, read } from "./server.js";

const FIRST_BYTES = 64 * 1024;
/** Longer text makes browsers slow. The rest is available to clients. */
const SHOWN_BYTES_MAX = 1024 * 1024;
const OWNER_EVERY_MS = 3000;
const NESTED_MAX = 100;
const ACL = [{ title: "Who" }, { title: "May" }];
/** The title of each row, the value for people, and the fields of the Stat by their names in ZooKeeper. */
const STAT = {
  changed: ["Changed", (stat) => moment(stat.mtime), ["mzxid", "version"]],
  created: ["Created", (stat) => moment(stat.ctime), ["czxid"]],
  children: ["Children", (stat) => number(stat.numChildren), ["pzxid", "cversion"]],
  lifetime: ["Stays", lifetime, []],
};
const FORMS = { text: "Text", json: "JSON", unpacked: "Unpacked", hex: "Bytes" };

export class NodeView {
  /** `changed` is called after this page has changed the tree, with the path to show next. */
  constructor(changed) {
    this.changed = changed;
    this.path = null;
    this.node = null;
    /** The form that the user has chosen last, also for other nodes. */
    this.form = null;
    /** Numbers the reads. Unpacking takes time, and an older answer must not replace a newer one. */
    this.turns = 0;
    this.shownTurn = 0;
    this.editor = null;
    /** Text that has not been saved yet, by path. It is there again when somebody comes back to the node. */
    this.drafts = new Map();
    window.addEventListener("beforeunload", (event) => this.drafts.size > 0 && event.preventDefault());
    this.title = element("h1", { class: "path", tabindex: -1 });
    this.actions = element("div", { class: "actions" });
    this.problem = element("p", { class: "problem", role: "alert", hidden: true });
    this.forms = element("div", { class: "forms", role: "group", "aria-label": "Show data as" });
    this.size = element("span", { class: "detail" });
    this.data = element("pre", { tabindex: 0, "aria-label": "Data" });
    this.dataBox = element("div", { class: "data" });
    this.acl = table("ACL", ACL);
    this.aversion = element("span", { class: "detail" });
    this.stat = Object.fromEntries(Object.keys(STAT).map((key) => [key, [element("span"), element("small")]]));
    const stat = Object.entries(STAT).map(([key, [title]]) =>
      element("div", {}, element("dt", {}, title), element("dd", {}, this.stat[key][0], " ", this.stat[key][1])));
    this.owner = element("dd", { class: "owner" });
    stat.push(element("div", { hidden: true }, element("dt", {}, "Owner"), this.owner));
    /** The session whose client was last looked for, and when. */
    this.sought = { session: null, time: 0 };
    this.body = element("div", { class: "parts" },
      element("section", {}, element("div", { class: "bar" }, element("h2", {}, "Data"), this.size, this.forms), this.dataBox),
      element("section", {}, element("div", { class: "bar" }, element("h2", {}, "Access"), this.aversion), this.acl.whole),
      element("section", {}, element("h2", {}, "Stat"), element("dl", { class: "stat" }, stat)));
    this.element = element("article", { class: "node", "aria-label": "Node" },
      element("a", { class: "back", href: "#/nodes" }, "All nodes"),
      element("div", { class: "bar" }, this.title, this.actions), this.problem, this.body);
  }

  /** Shows a node. */
  async show(path) {
    if (path === this.path) return;
    this.path = path;
    this.node = null;
    this.editor = null;
    this.bytesMax = FIRST_BYTES;
    this.title.replaceChildren(...crumbs(path));
    this.fail(null);
    // The buttons still belong to the previous node.
    setAttribute(this.actions, "inert", true);
    this.element.scrollTop = 0;
    await this.load();
  }

  async load() {
    const { path } = this;
    if (path === null) return;
    const turn = (this.turns += 1);
    try {
      const node = await read("node", { path, bytes: this.bytesMax });
      const isSame = this.node?.data === node.data && this.node.stat.dataLength === node.stat.dataLength;
      const { raw, unpacked } = isSame ? this.node : await decode(node.data);
      if (path !== this.path || turn < this.shownTurn) return;
      if (unpacked && raw.length < node.stat.dataLength && this.bytesMax < SHOWN_BYTES_MAX) {
        this.bytesMax = SHOWN_BYTES_MAX;
        await this.load();
        return;
      }
      this.shownTurn = turn;
      if (this.problem.dataset.of === "load") this.fail(null);
      this.fill({ ...node, raw, unpacked });
    } catch (error) {
      const isPassing = error.status === 0 || error.code === "NotServing";
      if (path !== this.path || (isPassing && this.node !== null)) return;
      this.node = null;
      this.fail(error, "load");
      setAttribute(this.body, "hidden", true);
      this.fillActions();
    }
  }

  /** Reads the node again after something has changed on the server. Does not disturb somebody who edits. */
  async update(zxid) {
    this.findOwner();
    if (zxid === this.zxid || this.editor || this.path === null) return;
    this.zxid = zxid;
    await this.load();
  }

  fill(node) {
    const isSame = this.node?.raw === node.raw;
    this.node = node;
    setAttribute(this.body, "hidden", false);
    updateRows(this.acl.body, ACL, node.acl, (entry) => [
      entry.scheme === "world" ? "Everybody" : visible(`${entry.scheme}: ${entry.id}`),
      entry.permissions.length === 5 ? "everything" : entry.permissions.join(", ") || "nothing",
    ]);
    setText(this.aversion, `aversion ${node.stat.aversion}`);
    for (const [key, [, show, fields]] of Object.entries(STAT)) {
      setText(this.stat[key][0], show(node.stat));
      setText(this.stat[key][1], fields.map((field) => `${field} ${node.stat[field]}`).join(" · "));
    }
    this.fillActions();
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
    const text = await read("session", { id: session }).then(owner, (error) => error.message);
    if (session === this.sought.session) setText(this.owner, visible(text));
  }

  fillActions() {
    setAttribute(this.actions, "inert", false);
    const key = `${currentUser()} ${this.node?.stat.numChildren === 0} ${this.node !== null} ${this.path}`;
    if (this.actions.dataset.key === key) return;
    this.actions.dataset.key = key;
    if (currentUser() === null || this.node === null) return this.actions.replaceChildren();
    const buttons = [
      element("button", { type: "button", onclick: () => this.edit() }, "Edit data"),
      element("button", { type: "button", onclick: () => this.create() }, "New child"),
    ];
    if (this.path !== "/") buttons.push(element("button", { type: "button", class: "danger", onclick: () => this.remove() }, "Delete"));
    this.actions.replaceChildren(...buttons);
  }

  fillData() {
    const { raw, stat, unpacked } = this.node;
    const isCut = raw.length < stat.dataLength;
    const content = unpacked?.raw.length > 0 ? unpacked : { raw, isCut };
    const text = decodeText(content.raw, content.isCut || content.isDamaged);
    const json = text === null || content.isCut ? null : indented(text);
    const isBinary = text === null && content === unpacked;
    const possible = [text !== null && "text", json !== null && "json", isBinary && "unpacked", raw.length > 0 && "hex"].filter(Boolean);
    const form = possible.includes(this.form) ? this.form : possible[0];
    this.forms.replaceChildren(...(possible.length < 2 ? [] : possible.map((name) => element("button", {
      type: "button", "aria-pressed": String(name === form), onclick: () => this.choose(name),
    }, FORMS[name]))));
    const size = isCut ? `first ${bytes(raw.length)} of ${bytes(stat.dataLength)}` : bytes(stat.dataLength);
    setText(this.size, unpacked ? `${size}, gzip: ${unpackedSize(unpacked, isCut)}` : size);
    if (raw.length === 0) {
      this.dataBox.replaceChildren(element("p", { class: "empty" }, "No data"));
      return;
    }
    const shown = { text: () => visibleData(text), json: () => visibleData(json), unpacked: () => hexDump(content.raw), hex: () => hexDump(raw) };
    setText(this.data, shown[form]());
    this.dataBox.replaceChildren(this.data);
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
    this.forms.querySelector("[aria-pressed=true]").focus();
  }

  fail(error, of = "") {
    setAttribute(this.problem, "hidden", error === null);
    setText(this.problem, error?.message ?? "");
    this.problem.dataset.of = of;
  }

  /** Lets the user change the data: as text if nothing is lost that way, otherwise as hexadecimal digits. */
  edit() {
    const { raw, stat } = this.node;
    if (raw.length < stat.dataLength) {
      this.fail(new Error(`Only data that is shown in full can be edited. This node has ${bytes(stat.dataLength)}.`));
      return;
    }
    const text = decodeText(raw, false);
    // A text field turns every line break into a line feed, and does not show control characters.
    const isText = text !== null && visibleData(text) === text;
    const field = element("textarea", { spellcheck: "false", "aria-label": isText ? "Data" : "Data as hexadecimal digits" });
    const { path } = this;
    const draft = this.drafts.get(path);
    const isResumed = draft?.isText === isText;
    // A draft may replace only the data that it was made from.
    const version = isResumed ? draft.version : stat.version;
    field.addEventListener("input", () => this.drafts.set(path, { isText, value: field.value, version }));
    field.value = isResumed ? draft.value : (isText ? text : [...raw].map((byte) => byte.toString(16).padStart(2, "0")).join(" "));
    const save = element("button", { type: "submit", class: "main" }, "Save");
    const cancel = element("button", { type: "button", onclick: () => this.endEdit(path) }, "Cancel");
    const write = async (event) => {
      event.preventDefault();
      const data = isText ? new TextEncoder().encode(field.value) : fromHex(field.value);
      if (data === null) {
        this.fail(new Error("Write bytes as pairs of hexadecimal digits, such as 00 ff 1a."));
        return;
      }
      save.disabled = true;
      try {
        await change("PUT", { path, version }, data);
        this.endEdit(path);
        if (path === this.path) this.changed(path);
      } catch (error) {
        save.disabled = false;
        this.fail(error.code === "BadVersion" ? new Error("Somebody else has changed this node in the meantime. Copy your text, cancel, and look at the new data.") : error);
      }
    };
    this.fail(null);
    const notes = [];
    if (!isText) notes.push("The data is not plain text, so it is edited as bytes.");
    if (isResumed) notes.push("This is your text that has not been saved yet.");
    this.editor = element("form", { class: "editor", onsubmit: write }, field,
      element("p", { class: "detail" }, notes.join(" ")),
      element("div", { class: "actions" }, save, cancel));
    this.dataBox.replaceChildren(this.editor);
    this.forms.replaceChildren();
    field.focus();
    field.setSelectionRange(0, 0);
  }

  endEdit(path) {
    this.drafts.delete(path);
    if (path !== this.path) return;
    this.editor = null;
    this.zxid = null;
    this.fail(null);
    this.fillData();
    this.title.focus();
  }

  async create() {
    const made = await askForNode(this.path);
    if (made) this.changed(made);
  }

  async remove() {
    const isDeleted = await askForDelete(this.path, this.node.stat);
    if (isDeleted) this.changed(parentPath(this.path));
  }
}

/** Returns the bytes of a value in Base64 and, if they are compressed, what they contain. */
async function decode(base64) {
  const raw = Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
  return { raw, unpacked: isGzip(raw) ? await unpack(raw, SHOWN_BYTES_MAX) : null };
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

function owner({ servers }) {
  const found = servers.flatMap(({ id, clients }) => (clients ?? []).map((client) => ({ ...client, id })));
  // A server may still have the connection that the client has given up.
  const [client] = found.sort((one, other) => one.connectedMs - other.connectedMs);
  if (client) {
    const server = client.id === null ? "this server" : `server ${client.id}`;
    return `${client.address}, connected to ${server} for ${duration(client.connectedMs)}`;
  }
  const silent = servers.filter(({ error }) => error).map(({ id, error }) => `server ${id}: ${error}`);
  return silent.length > 0 ? `not found (${silent.join("; ")})` : "not connected; its session ends unless it comes back";
}

function lifetime(stat) {
  if (stat.session) return `until session ${stat.session} ends`;
  if (stat.kind === "container") return "until its last child is deleted";
  if (stat.kind === "ttl") return `without children and changes for ${counted(stat.ttlMs, "millisecond", "milliseconds")}`;
  return "until it is deleted";
}

function indented(text) {
  if (!/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return indent(text);
}

/**
 * Indents valid JSON without changing its values: numbers keep all their digits, and keys their order. Returns null if
 * it is nested so deeply that the indentation would be longer than the text.
 */
function indent(text) {
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g);
  const out = [];
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  for (let at = 0; at < tokens.length; at += 1) {
    const token = tokens[at];
    if (token === "{" || token === "[") {
      out.push(token);
      if (/[\]}]/.test(tokens[at + 1][0])) {
        out.push(tokens[at + 1]);
        at += 1;
        continue;
      }
      depth += 1;
      if (depth > NESTED_MAX) return null;
      out.push(line());
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out.push(line(), token);
    } else if (token === ",") out.push(token, line());
    else out.push(token === ":" ? ": " : token);
  }
  return out.join("");
}

function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
