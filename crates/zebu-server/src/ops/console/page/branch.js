// @ts-nocheck
// The rows of the tree: which node is in which row. Children come from the server in portions, when their rows are seen.

import { childPath } from "./links.js";
import { read } from "./server.js";

const PORTION = 100;
/** Browsers cannot show higher boxes than about this many rows. Further children are reached by their path. */
const SHOWN_MAX = 300_000;

/** An open node with its children. */
export class Branch {
  constructor(path, level, index = 0) {
    this.path = path;
    this.level = level;
    /** Place among the children of the parent. */
    this.index = index;
    this.total = 0;
    this.isLoaded = false;
    this.error = null;
    this.portions = new Map();
    this.asked = new Set();
    /** Open children, in the order of their places. */
    this.open = [];
  }

  get shown() {
    return Math.min(this.total, SHOWN_MAX);
  }

  /** Number of rows below this node. */
  get rows() {
    return this.shown + this.open.reduce((sum, branch) => sum + branch.rows, 0);
  }

  /** Returns the row with this number below this node: the branch that it belongs to, and its place there. */
  at(row) {
    let place = 0;
    for (const branch of this.open) {
      const before = branch.index - place;
      if (row <= before) break;
      row -= before + 1;
      place = branch.index + 1;
      if (row < branch.rows) return branch.at(row);
      row -= branch.rows;
    }
    return { branch: this, index: place + row };
  }

  /** Returns the number of the row of a child. */
  rowOf(index) {
    const before = this.open.filter((branch) => branch.index < index);
    return before.reduce((sum, branch) => sum + branch.rows, index);
  }

  /** Returns a child if the page has it already. */
  child(index) {
    return this.portions.get(Math.floor(index / PORTION))?.[index % PORTION];
  }

  openChild(index) {
    return this.open.find((branch) => branch.index === index);
  }

  add(branch) {
    this.open.push(branch);
    this.open.sort((one, other) => one.index - other.index);
  }

  /** Asks for the portion with this child, unless the page has it or waits for it. Returns whether something changed. */
  async load(index) {
    const portion = Math.floor(index / PORTION);
    if (this.asked.has(portion)) return false;
    this.asked.add(portion);
    try {
      const list = await read("children", { path: this.path, from: portion * PORTION, count: PORTION, bySequence: true });
      this.error = null;
      this.total = list.total;
      this.isLoaded = true;
      this.portions.set(portion, list.children);
    } catch (error) {
      this.error = error;
      this.isLoaded = true;
      if (error.code === "NoNode" || error.status === 403) this.total = 0;
      // Try again at the next refresh.
    }
    return true;
  }

  /** Returns the place of the first child whose name is not before `name`, and whether it has exactly this name. Without
   * `bySequence`, the place is that in the order of names, and not that of the rows. */
  async find(name, bySequence = true) {
    const { from, total, children } = await read("children", { path: this.path, at: name, count: 1, bySequence });
    this.total = total;
    this.isLoaded = true;
    return { index: from, isThere: children[0]?.name === name, name: children[0]?.name };
  }

  /** Reads everything again that is seen from now on. Until it arrives, the old rows stay. */
  async refresh() {
    this.asked.clear();
    // Only a row that is drawn asks for its portion, and so for the new number of children.
    if (this.total === 0) await this.load(0);
    await Promise.all(this.open.map(async (branch) => {
      const name = branch.path.slice(branch.path.lastIndexOf("/") + 1);
      try {
        const { index, isThere } = await this.find(name);
        branch.index = index;
        branch.isGone = !isThere;
      } catch (error) {
        branch.isGone = ["NoNode", "NoAuth"].includes(error.code);
      }
      if (!branch.isGone) await branch.refresh();
    }));
    this.open = this.open.filter((branch) => !branch.isGone).sort((one, other) => one.index - other.index);
  }

  /** Opens the nodes on the way to `path`. Returns the number of its row, or null if it cannot be reached. */
  async reveal(path) {
    const names = path.split("/").slice(1);
    let branch = this;
    let row = 0;
    for (const [depth, name] of names.entries()) {
      const { index, isThere } = await branch.find(name);
      if (!isThere || index >= SHOWN_MAX) return null;
      // The rows are out of date if a child has come or gone since they were read.
      const isOutdated = (open) => (open.index === index) !== (open.path === childPath(branch.path, name));
      if ((branch.child(index)?.name ?? name) !== name || branch.open.some(isOutdated)) {
        await branch.refresh();
        await branch.load(index);
      }
      row += branch.rowOf(index);
      if (depth === names.length - 1) return row;
      let next = branch.openChild(index);
      if (!next) {
        next = new Branch(childPath(branch.path, name), branch.level + 1, index);
        branch.add(next);
      }
      branch = next;
      row += 1;
    }
    return null;
  }
}
