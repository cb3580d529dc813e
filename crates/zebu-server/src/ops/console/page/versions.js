// @ts-nocheck
// The earlier values of a node: a list, the difference between two of them, and the way back to one.

import { describeAcl } from "./acl.js";
import { difference, syntaxWarning } from "./compare.js";
import { ask } from "./dialogs.js";
import { button, element, setAttribute, setText, table } from "./dom.js";
import { bytes, counted, moment, shellWord, visible, visibleData } from "./format.js";
import { sessionLink } from "./links.js";
import { askForRevival } from "./revive.js";
import { asSeen, change, mayChange, otherMemberNames, read, readNode } from "./server.js";
import { asChosen, comparable, fromBase64, isSame, parse, SHOWN_BYTES_MAX, traits } from "./value.js";

const COLUMNS = [{ title: "From" }, { title: "To" }, { title: "Change", class: "change" }, { title: "Time" }, { title: "Zxid and session", class: "wide" }, { title: "Go back" }];
const REPLACED_MAX = 50;
/** Logs that begin with the first transaction of a standalone server or of an ensemble lack nothing. */
const FIRST_ZXIDS = ["0x1", "0x100000001"];
/** Why a list ends, and from when on the server has searched. */
const ENDS = {
  full: () => "",
  created: (since) => `The list reaches back to the creation of the znode${since ? ` at ${since}` : ""}.`,
  aclChanged: (since) => `The ACL was changed at ${since}. Only the superuser sees the values from before that.`,
  gap: (since) => (since ? `This server's logs reach back without a gap to ${since}.` : "This server has no log that leads to the present."),
  damage: (since) => `A log file cannot be read or has just been purged${since ? `, so the list ends at ${since}` : ""}.`,
  oldestLog: (since) => (since ? `This server's logs reach back to ${since}.` : "This server has no log of earlier changes."),
};

export class Versions {
  /** `changed` is called after a value has been written back. */
  constructor(changed) {
    this.changed = changed;
    /** Counts the lists, so that a new one ends the search for the one before. */
    this.turn = 0;
    /** The nodes whose values this page has replaced or deleted, newest first. The log of an old value may be purged long since. */
    this.replaced = [];
    this.show = button("Show history", () => this.load());
    this.older = button("Show older", () => this.search(this.next));
    this.note = element("p", { class: "detail", role: "status", tabindex: -1 });
    this.table = table("Earlier values", COLUMNS);
    this.list = element("div", { class: "scrolled" }, this.table.whole);
    this.comparison = element("div", { class: "comparison" });
    this.element = element("section", { class: "versions" },
      element("div", { class: "bar" }, element("h2", {}, "History"), this.show), this.comparison, this.list, this.note, this.older);
    this.reset(null);
  }

  /** Closes the list. */
  reset(path) {
    this.turn += 1;
    Object.assign(this, { path, node: null, isMissing: false, entries: [], chosen: {}, isOpen: false });
    this.table.body.replaceChildren();
    this.comparison.replaceChildren();
    setText(this.note, "");
    setText(this.show, "Show history");
    for (const part of [this.list, this.older]) setAttribute(part, "hidden", true);
  }

  remember(node) {
    if (node.value.raw.length === node.stat.dataLength) this.replaced = [node, ...this.replaced].slice(0, REPLACED_MAX);
  }

  /** Takes note of the node as it is now. A busy node would never let the list rest, so the visitor renews it. */
  observe(node) {
    const isNewer = this.isOpen && node?.stat.mzxid !== this.node?.stat.mzxid;
    if (!isNewer) return;
    setText(this.show, "Show newer changes");
    this.table.body.querySelector(".badge")?.replaceChildren(node ? "replaced since" : "gone since");
  }

  async load() {
    this.reset(this.path);
    const { turn } = this;
    setText(this.show, "Read again");
    const found = await readNode(this.path, SHOWN_BYTES_MAX).catch((error) => error);
    if (turn !== this.turn) return;
    Object.assign(this, { node: found instanceof Error ? null : found, isMissing: found.code === "NoNode", isOpen: true });
    await this.search(null);
  }

  /** Reads a page. The server answers within a second, with what it has found so far. */
  async search(before) {
    const { turn, path } = this;
    if (this.older === document.activeElement) this.note.focus();
    setAttribute(this.older, "hidden", true);
    setText(this.note, "Searching the logs …");
    try {
      for (let from = 0; this.element.isConnected;) {
        const page = await read("versions", { path, from, ...(before && { before }) });
        if (turn !== this.turn) return;
        ({ before } = page);
        from += page.versions.length;
        for (const entry of page.versions) this.add(entry);
        if (page.end !== null) return this.finish(page);
        setText(this.note, `Searching the logs: ${counted(page.searched, "transaction", "transactions")} read so far …`);
      }
      this.reset(path);
    } catch (error) {
      if (turn !== this.turn) return;
      setText(this.note, visible(error.message));
      // The server may show the history only to the superuser, but this visitor has seen what the page has kept.
      if (this.replaced.some((node) => node.path === path)) this.addKept();
    }
  }

  /** Adds the values that this page knows, and that the logs lack. */
  addKept() {
    const own = this.replaced.filter(({ path }) => path === this.path);
    let known = [];
    if (this.isMissing) known = own.filter(({ isDeleted }) => isDeleted).slice(0, 1);
    else if (this.node?.value.isWhole) known = [this.node, ...own];
    for (const node of known) {
      const { mzxid: zxid, mtime: time, version, dataLength, kind } = node.stat;
      const entry = { action: node === this.node ? "present" : "seen", zxid, time, version, bytes: dataLength, data: node.isNull ? null : node.data };
      if (!this.entries.some((listed) => listed.zxid === zxid)) this.add({ ...entry, acl: node.acl, kind });
    }
  }

  finish({ end, older, since }) {
    if (older === null) this.addKept();
    this.next = older;
    setAttribute(this.older, "hidden", older === null);
    const oldest = this.entries.findLast(({ action }) => action !== "setAcl");
    const notes = [ENDS[end](since && moment(since.time))];
    if (["gap", "damage", "oldestLog"].includes(end) && !FIRST_ZXIDS.includes(since?.zxid)) {
      notes.push(whereMoreIs());
      if (["set", "delete"].includes(oldest?.action)) {
        const before = `0x${(BigInt(oldest.zxid) - 1n).toString(16)}`;
        const what = oldest.action === "set" ? `version ${oldest.version}` : "the delete";
        notes.push(`A snapshot or a backup may have the value before ${what}: zebu shell --from DATA_DIR --zxid ${before} get ${shellWord(this.path)}`);
      }
    }
    setText(this.note, visible(notes.filter(Boolean).join(" ")));
  }

  add(entry) {
    const hasValue = "data" in entry;
    const isPresent = "bytes" in entry && entry.zxid === this.node?.stat.mzxid;
    const name = `version ${entry.version}, zxid ${entry.zxid}`;
    const radio = (side) => {
      if (!hasValue) return "";
      const pick = () => this.choose(side, entry).then(() => this.comparison.scrollIntoView({ block: "nearest" }));
      const input = element("input", { type: "radio", name: side, "aria-label": `Compare ${side} ${name}`, onchange: pick });
      // At first, the newest value is compared with the one before it.
      if (!this.chosen[side] && (side === "to" || this.chosen.to !== entry)) {
        input.checked = true;
        this.choose(side, entry);
      }
      return input;
    };
    const [to, from] = [radio("to"), radio("from")];
    const isRestorable = hasValue && !isPresent && (this.node !== null || this.isMissing) && mayChange();
    const restore = isRestorable ? element("button", { type: "button", "aria-label": `Restore ${name}`, onclick: () => (this.isMissing ? this.revive(entry) : this.restore(entry)) }, "Restore") : "";
    const origin = [element("span", { class: "path" }, entry.zxid), element("br"), entry.session ? sessionLink(entry.session) : ""];
    const what = hasValue ? element("button", { type: "button", class: "link", title: "Show this value", onclick: () => view(entry) }, describe(entry)) : describe(entry);
    const cells = [from, to, what, moment(entry.time), origin, isPresent ? element("span", { class: "badge" }, "present") : restore];
    this.table.body.append(element("tr", {}, cells.map((cell, at) => element("td", { class: COLUMNS[at].class }, cell))));
    this.entries.push(entry);
    setAttribute(this.list, "hidden", false);
  }

  choose(side, entry) {
    this.chosen[side] = entry;
    return this.compare();
  }

  async compare() {
    const { from, to } = this.chosen;
    if (!from || !to) return;
    const values = await Promise.all([from, to].map(valueOf));
    if (from !== this.chosen.from || to !== this.chosen.to) return;
    const title = `From version ${from.version} to version ${to.version}`;
    this.comparison.replaceChildren(element("h3", {}, title), difference(...values, title));
  }

  async revive(entry) {
    const { path } = this;
    if (this.isReviving) return;
    this.isReviving = true;
    try {
      if (await askForRevival(path, entry, this.entries)) {
        this.show.focus();
        this.changed(path);
      }
    } catch (error) {
      await ask("Cannot restore the znode", [element("p", {}, visible(error.message))], "Close", async () => true);
    }
    this.isReviving = false;
  }

  /** Writes an earlier value, unless the node changes after its difference has been shown. */
  async restore(entry) {
    const { path } = this;
    try {
      const [node, value] = await Promise.all([readNode(path, SHOWN_BYTES_MAX), valueOf(entry)]);
      const [{ stat }, present] = [node, asChosen(node.value)];
      if (isSame(present.raw, value.raw)) {
        await ask("Nothing to restore", [element("p", {}, "The znode has this value now.")], "Close", async () => true);
        return;
      }
      const newer = this.entries.slice(0, this.entries.indexOf(entry));
      // The list shows neither what has happened since it was read, nor the ACLs of the values that only this page keeps.
      const hadOtherAcl = newer.some(({ action }) => ["setAcl", "create"].includes(action)) || !hasSameAcl(stat, this.node?.stat)
        || (entry.action === "seen" && JSON.stringify(entry.acl) !== JSON.stringify(node.acl));
      const question = [
        hadOtherAcl ? element("p", { class: "warning" }, "This value may have had another ACL. Everybody who may read the znode now will see it.") : null,
        element("p", {}, `The value of ${moment(entry.time)} is written as version ${stat.version + 1}. Clients see an ordinary change.`),
        syntaxWarning(present, value)?.element ?? null,
        difference(present, value, "What restoring changes"),
      ];
      const write = () => change("PUT", "node", { ...asSeen(node), null: entry.data === null }, value.raw);
      if (!(await ask(`Restore version ${entry.version}?`, question, "Restore", write, { isWide: true }))) return;
      this.remember(node);
      // The list is read again, and the button that had the focus goes with it.
      this.show.focus();
      this.changed(path);
    } catch (error) {
      await ask("Cannot restore the value", [element("p", {}, visible(error.message))], "Close", async () => true);
    }
  }
}

/** Names the other members. Each has its own logs. */
function whereMoreIs() {
  const others = otherMemberNames();
  if (others.length === 0) return "";
  return `A member loses its older history when it receives the whole tree from the leader, as after a long absence. The other members may still have it, so open this znode in their consoles: ${others.join(", ")}.`;
}

const hasSameAcl = (stat, other) => stat.czxid === other?.czxid && stat.aversion === other.aversion;
const valueOf = async (entry) => asChosen(await parse(fromBase64(entry.data)));

async function view(entry) {
  const value = await valueOf(entry);
  const [text] = comparable(value, value);
  const about = [`Written at ${moment(entry.time)}`, `zxid ${entry.zxid}`, ...(entry.session ? [`session ${entry.session}`] : []), ...traits(value)].join(", ");
  const shown = [element("p", { class: "detail" }, about), element("pre", { tabindex: 0, "aria-label": "Value" }, visibleData(text))];
  await ask(`Version ${entry.version}`, shown, "Close", async () => true, { isWide: true });
}

function describe(entry) {
  if (entry.action === "delete") return "Deleted";
  if (entry.action === "setAcl") return `ACL set: ${describeAcl(entry.acl)}`;
  const size = "data" in entry ? bytes(entry.bytes) : `${bytes(entry.bytes)}, too long to show`;
  return `${entry.action === "create" ? "Created" : `Version ${entry.version}`}, ${size}${entry.action === "seen" ? ", kept only by this page" : ""}`;
}
