// @ts-nocheck
// The children of a lock, a queue or a registry: in the order of their numbers, with their owners and decoded names.

import { button, element, setAttribute, setText, table, updateRows } from "./dom.js";
import { decodedName, number, visible } from "./format.js";
import { childPath, nodeAddress, sessionLink } from "./links.js";
import { read } from "./server.js";
import { connectionOf } from "./session.js";

const PORTION = 50;
const REFRESH_MS = 1900;
const COLUMNS = [{ title: "Name", class: "path" }, { title: "Number", class: "number" }, { title: "Owner" }];

export class Children {
  constructor() {
    this.table = table("Children with their owners", COLUMNS);
    this.note = element("p", { class: "detail" });
    this.earlier = [button("First", () => this.turnTo(0)), button("Previous", () => this.turnTo(this.from - PORTION))];
    this.later = [button("Next", () => this.turnTo(this.from + PORTION)), button("Last", () => this.turnTo(this.node.stat.numChildren - PORTION))];
    this.element = element("section", { class: "children", hidden: true },
      element("div", { class: "bar" }, element("h2", {}, "Children"), this.earlier, this.later), this.note, this.table.whole);
    /** Numbers the reads, because an older answer must not replace a newer one. */
    this.turns = 0;
    this.shownTurn = 0;
    this.reset(null);
  }

  reset(path) {
    Object.assign(this, { path, from: 0, read: 0, listed: null, list: null });
    setAttribute(this.element, "hidden", true);
  }

  turnTo(from) {
    Object.assign(this, { from: Math.max(0, from), read: 0, listed: null });
    return this.update(this.node);
  }

  /** Reads the list again if it has changed. Clients move to other servers while it stays the same. */
  async update(node) {
    this.node = node;
    if (!(node?.stat.numChildren > 0)) return this.reset(this.path);
    if (Date.now() - this.read < REFRESH_MS && this.asked === node.stat.pzxid) return;
    Object.assign(this, { read: Date.now(), asked: node.stat.pzxid });
    const turn = (this.turns += 1);
    if (this.from >= node.stat.numChildren) this.from = 0;
    const { path, from } = this;
    try {
      const list = this.listed === node.stat.pzxid ? this.list : await read("children", { path, from, count: PORTION, bySequence: true });
      const ids = [...new Set(list.children.map((child) => child.session).filter(Boolean))];
      const connections = ids.length > 0 ? await read("session", { id: ids.join() }) : null;
      if (path !== this.path || from !== this.from || turn < this.shownTurn || !(this.node?.stat.numChildren > 0)) return;
      Object.assign(this, { list, listed: node.stat.pzxid, shownTurn: turn });
      this.fill(list, connections);
    } catch (error) {
      if (path === this.path && error.status !== 0) setText(this.note, visible(error.message));
    }
  }

  fill({ children, from, total }, connections) {
    // The tree shows everything else.
    const isTelling = (child) => child.number !== null || child.session || decodedName(child.name) !== null;
    setAttribute(this.element, "hidden", from === 0 && !children.some(isTelling));
    const isWaiting = (child) => child.number !== null && child.session;
    const first = from === 0 ? certainlyFirst(children) : undefined;
    const range = total > children.length ? `${number(from + 1)} to ${number(from + children.length)} of ${number(total)}. ` : "";
    const doubt = from === 0 && !first ? " Nobody is marked as first here, because an earlier child is not readable, is not ephemeral, or has a doubtful number." : "";
    const rule = `In a lock or an election, the first in line is the holder, and the others wait in this order. Readers at the front of a read-write lock hold it together.${doubt}`;
    setText(this.note, range + (children.some(isWaiting) ? rule : ""));
    const buttons = [...this.earlier, ...this.later];
    const pressed = buttons.find((one) => one === document.activeElement);
    for (const one of this.earlier) setAttribute(one, "hidden", from === 0);
    for (const one of this.later) setAttribute(one, "hidden", from + children.length >= total);
    if (pressed?.hidden) buttons.find((one) => !one.hidden)?.focus();
    updateRows(this.table.body, COLUMNS, children, (child) => {
      const path = childPath(this.path, child.name);
      const address = child.session && (connectionOf(connections, child.session)?.address ?? absence(connections));
      const decoded = decodedName(child.name);
      const badge = () => (child === first ? [" ", element("span", { class: "badge leader" }, "first in line")] : []);
      return [
        { key: path, make: () => [element("a", { href: nodeAddress(path) }, visible(child.name)), ...(decoded ? [element("p", { class: "decoded" }, decoded)] : [])] },
        { key: `${child.number} ${child === first}`, make: () => [`${child.number ?? "–"}`, ...badge()] },
        { key: `${child.session} ${address} ${child.isHidden}`, make: () => owner(child, address) },
      ];
    });
  }
}

/** Clients order all children by the digits in their names, whoever owns them. So only the very first can be the holder. */
function certainlyFirst(children) {
  const first = children.find(({ name }) => /\d{10}$/.test(name));
  return first?.number !== null && first?.session ? first : undefined;
}

const absence = ({ servers }) => (servers.some(({ error }) => error) ? "perhaps on a server that cannot be asked" : "not connected now");

function owner({ session, isHidden }, address) {
  if (!session) return [isHidden ? "not readable" : "–"];
  return [sessionLink(session), element("p", { class: "detail" }, visible(address))];
}
