// @ts-nocheck
// The tree of nodes. Only the rows that are seen are in the page, however many children a node has.

import { Branch } from "./branch.js";
import { element, setAttribute } from "./dom.js";
import { bytes, decodedName, number, visible } from "./format.js";
import { childPath } from "./links.js";

/** Rows above and below the visible ones, so that scrolling does not show empty space. */
const SPARE = 8;
const REFRESH_MS = 2000;
const TYPED_MS = 800;
/** How long a row must be active until its node is shown, so that a held arrow key does not ask for every node. */
const FOLLOW_MS = 150;
const BESIDE = window.matchMedia("(min-width: 56rem)");

export class Tree {
  /** `choose` is called with the path of the node that the user has chosen. */
  constructor(choose) {
    this.choose = choose;
    this.root = new Branch("/", 1);
    this.active = 0;
    this.chosen = null;
    this.drawn = new Map();
    this.typed = { text: "", time: 0 };
    this.zxid = null;
    this.refreshed = 0;
    this.space = element("div", { class: "space", role: "presentation" });
    this.element = element("div", {
      class: "tree", role: "tree", tabindex: 0, "aria-label": "Znodes",
      onscroll: () => this.draw(), onkeydown: (event) => this.press(event), onclick: (event) => this.click(event),
    }, this.space);
    new ResizeObserver(() => this.draw()).observe(this.element);
  }

  /** Number of rows, with that of the root. */
  get count() {
    return 1 + this.root.rows;
  }

  get rowHeight() {
    return Number.parseFloat(getComputedStyle(this.element).getPropertyValue("--row"));
  }

  /** Returns the node in a row. `name` is missing while the server has not sent it. */
  node(row) {
    if (row === 0) return { path: "/", name: "/", level: 1, index: 0, siblings: 1, children: this.root.total, branch: null, own: this.root };
    const { branch, index } = this.root.at(row - 1);
    const child = branch.child(index);
    const place = { level: branch.level + 1, index, siblings: branch.total, branch, own: branch.openChild(index) };
    return child ? { ...child, ...place, path: childPath(branch.path, child.name) } : place;
  }

  draw() {
    const height = this.rowHeight;
    if (!height || !this.element.clientHeight) return;
    this.active = Math.min(this.active, this.count - 1);
    this.resize(height);
    const first = Math.max(0, Math.floor(this.element.scrollTop / height) - SPARE);
    const last = Math.min(this.count, Math.ceil((this.element.scrollTop + this.element.clientHeight) / height) + SPARE);
    const drawn = new Map();
    for (let row = first; row < last; row += 1) {
      const node = this.node(row);
      node.branch?.load(node.index).then((isNew) => isNew && this.draw());
      drawn.set(node.path ?? `${row}`, this.row(node, row, height));
    }
    if (!this.root.isLoaded) this.root.load(0).then((isNew) => isNew && this.draw());
    for (const [key, old] of this.drawn) if (drawn.get(key) !== old) old.remove();
    this.drawn = drawn;
    const isActiveDrawn = this.active >= first && this.active < last;
    setAttribute(this.element, "aria-activedescendant", isActiveDrawn && `row-${this.active}`);
  }

  resize(height) {
    this.space.style.height = `${this.count * height}px`;
  }

  /** Returns the element of a row. An element that shows a node already is kept. */
  row(node, row, height) {
    let item = this.drawn.get(node.path ?? `${row}`);
    const text = `${node.name} ${node.children} ${node.bytes} ${node.kind} ${node.own?.error?.code}`;
    if (item?.dataset.text !== text) {
      item?.remove();
      item = element("div", { role: "treeitem", class: "row", "data-text": text }, ...contents(node));
    }
    if (!item.isConnected) this.space.append(item);
    item.style.top = `${row * height}px`;
    item.style.setProperty("--level", node.level);
    const hasChildren = node.children > 0 || node.own !== undefined;
    const attributes = {
      id: `row-${row}`,
      "aria-level": node.level,
      "aria-posinset": node.index + 1,
      "aria-setsize": node.siblings,
      "aria-expanded": hasChildren && String(node.own !== undefined),
      "aria-selected": String(node.path !== undefined && node.path === this.chosen),
      "data-active": row === this.active,
    };
    for (const [name, value] of Object.entries(attributes)) setAttribute(item, name, value);
    return item;
  }

  click(event) {
    const item = event.target.closest(".row");
    if (!item) return;
    clearTimeout(this.following);
    const row = Number(item.id.slice("row-".length));
    this.active = row;
    if (event.target.closest(".twist")) this.toggle(row);
    else this.take(row);
    this.draw();
  }

  take(row) {
    const { path } = this.node(row);
    if (path === undefined) return;
    this.chosen = path;
    this.choose(path);
  }

  /** Opens or closes a node. The root stays open. */
  toggle(row) {
    const node = this.node(row);
    if (node.branch === null || node.path === undefined) return;
    if (node.own) node.branch.open.splice(node.branch.open.indexOf(node.own), 1);
    else if (node.children > 0) {
      const branch = new Branch(node.path, node.level, node.index);
      // The number of children is known already, so the rows below move only once.
      branch.total = node.children;
      node.branch.add(branch);
    }
    this.draw();
  }

  press(event) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const node = this.node(this.active);
    const page = Math.max(1, Math.floor(this.element.clientHeight / this.rowHeight) - 1);
    const moves = { ArrowDown: 1, ArrowUp: -1, PageDown: page, PageUp: -page, Home: -this.count, End: this.count };
    if (event.key in moves) {
      this.go(this.active + moves[event.key]);
      this.follow();
    } else if (event.key === "ArrowRight" && node.own) this.go(this.active + (node.own.rows > 0 ? 1 : 0));
    else if (event.key === "ArrowRight") this.toggle(this.active);
    else if (event.key === "ArrowLeft" && node.own && node.branch) this.toggle(this.active);
    else if (event.key === "ArrowLeft" && node.branch) this.go(this.parentOf(node));
    else if (event.key === "Enter" || event.key === " ") this.take(this.active);
    else if (event.key.length === 1) this.type(event.key, node);
    else return;
    event.preventDefault();
    this.draw();
  }

  /** Shows the active node if there is room for it beside the tree. */
  follow() {
    clearTimeout(this.following);
    if (BESIDE.matches) this.following = setTimeout(() => this.take(this.active), FOLLOW_MS);
  }

  parentOf(node) {
    let row = this.active;
    while (row > 0 && this.node(row).own !== node.branch) row -= 1;
    return row;
  }

  /** Goes to a row, and makes it visible. */
  go(row) {
    this.active = Math.max(0, Math.min(row, this.count - 1));
    const height = this.rowHeight;
    const top = this.active * height;
    const { scrollTop, clientHeight } = this.element;
    const isFar = top < scrollTop - clientHeight || top > scrollTop + 2 * clientHeight;
    this.resize(height);
    if (isFar) this.element.scrollTop = top - clientHeight / 2;
    else if (top < scrollTop) this.element.scrollTop = top;
    else if (top + height > scrollTop + clientHeight) this.element.scrollTop = top + height - clientHeight;
  }

  /** Goes to the next node on this level whose name begins with what has just been typed. */
  async type(letter, node) {
    const isMore = Date.now() - this.typed.time < TYPED_MS;
    this.typed = { text: (isMore ? this.typed.text : "") + letter, time: Date.now() };
    const { text } = this.typed;
    const branch = node.branch ?? this.root;
    const found = await branch.find(text, false).catch(() => null);
    if (!found?.name?.startsWith(text) || text !== this.typed.text) return;
    await this.show(childPath(branch.path, found.name));
  }

  /** Makes a node visible, and marks it as chosen. */
  async show(path) {
    clearTimeout(this.following);
    this.chosen = path;
    const row = path === "/" ? 0 : await this.root.reveal(path).then((row) => (row === null ? null : row + 1)).catch(() => null);
    if (row !== null && this.chosen === path) this.go(row);
    this.draw();
  }

  /** Returns to the active row. Browsers forget how far a box was scrolled while it is not shown. */
  resume() {
    this.go(this.active);
    this.draw();
  }

  /** Reads the visible rows again if something has changed on the server. */
  async update(zxid) {
    if (zxid === this.zxid || Date.now() - this.refreshed < REFRESH_MS || !this.element.clientHeight) return;
    this.zxid = zxid;
    await this.refresh();
  }

  async refresh() {
    this.refreshed = Date.now();
    const { active } = this;
    const { path } = this.node(active);
    await this.root.refresh();
    this.root.isLoaded = false;
    if (path !== undefined && path !== "/") {
      const row = await this.root.reveal(path).catch(() => null);
      // The visitor may have gone to another row meanwhile.
      if (row !== null && this.active === active) this.active = row + 1;
    }
    this.draw();
  }
}

function contents(node) {
  const twist = element("span", { class: "twist", "aria-hidden": "true" });
  if (node.name === undefined) return [twist, element("span", { class: "name" }, "…")];
  const name = visible(node.name);
  const details = [];
  if (node.kind) details.push(node.kind);
  if (node.own?.error) details.push(node.own.error.status === 403 ? "not readable" : "no answer");
  else if (node.isHidden) details.push("not readable");
  else if (node.children > 0) details.push(number(node.children));
  else if (node.bytes > 0) details.push(bytes(node.bytes));
  return [twist, element("span", { class: "name", title: decodedName(node.name) ?? name }, parts(name)), " ", element("span", { class: "detail" }, details.join(" · "))];
}

/** Sequential names differ in their last ten digits, so a name that does not fit is shortened before those. */
function parts(name) {
  const at = name.search(/\d{10}$/);
  if (at < 0) return [element("span", {}, name)];
  return [element("span", {}, name.slice(0, at)), element("span", { class: "sequence" }, name.slice(at))];
}
