// The nodes whose names or values contain a text.

import { button, element, keepingFocus, setAttribute, setText } from "./dom.js";
import { encodeAs } from "./encodings.js";
import { counted, decodedName, number, visible } from "./format.js";
import { nameOf, pathLink } from "./links.js";
import { nodeCount, read } from "./server.js";

const PORTION = 100;
/** The server takes no longer text in another encoding. */
const ENCODED_BYTES_MAX = 256;
/** While the tree changes, a search is repeated after this long, or after so many times its own duration. */
const PAUSE_MS_MIN = 2000;
const PAUSES = 10;

/** @typedef {{ path: string, excerpt: string }} Match */
/**
 * A search and what it has found. `from` is where the server continues, and null at the end of the tree.
 * @typedef {{ text: string, values: boolean, from: number | null, found: Match[], searched: number, cut: number }} Run
 */

export class Search {
  constructor() {
    /** @type {Run | null} A new search ends the one before. */
    this.run = null;
    /** @type {string | null} The state of the tree at the last repetition. */
    this.zxid = null;
    /** When the next repetition may begin. */
    this.due = 0;
    /** Counts the requests for matches. Only the last one may show its results. */
    this.turn = 0;
    this.isSearching = false;
    this.note = element("p", { class: "detail", role: "status", tabindex: -1 });
    this.jump = element("div", { class: "path" });
    this.list = element("ul", { class: "path" });
    this.more = button("Find more", () => {
      this.note.focus();
      return this.run && this.proceed(this.run, this.run.found.length + PORTION);
    });
    this.element = element("section", { class: "found", "aria-label": "Znodes that were found", hidden: true }, this.jump, this.note, this.list, this.more);
  }

  clear() {
    this.run = null;
    this.turn += 1;
    this.list.replaceChildren();
    setAttribute(this.element, "hidden", true);
  }

  /**
   * @param {string} text
   * @param {{ values: boolean }} options whether to search values too
   */
  async find(text, { values }) {
    this.clear();
    this.run = newRun(text, values);
    this.jump.replaceChildren(...(text.startsWith("/") ? [element("span", { class: "detail" }, "Go to"), pathLink(text)] : []));
    setAttribute(this.element, "hidden", false);
    await this.proceed(this.run, PORTION);
  }

  /** @param {string} zxid the last change of the tree */
  async update(zxid) {
    if (zxid === this.zxid || this.isSearching || Date.now() < this.due) return;
    this.zxid = zxid;
    await this.repeat();
  }

  /** Searches again for as many matches as are shown. Those stay until the new ones are complete. */
  async repeat() {
    if (this.run === null) return;
    const run = newRun(this.run.text, this.run.values);
    try {
      if (await this.gather(run, Math.max(PORTION, this.run.found.length), () => {})) this.finish(run);
    } catch {
      // The banner reports a server that does not answer, and the search is repeated later.
      this.zxid = null;
    }
  }

  /**
   * Finds the next matches, and shows them as they come.
   * @param {Run} run
   * @param {number} goal the number of matches after which to pause
   */
  async proceed(run, goal) {
    setAttribute(this.more, "hidden", true);
    setText(this.note, "Searching …");
    const progress = () => {
      this.showMatches(run);
      setText(this.note, `Searching: ${number(run.searched)} of ${counted(nodeCount(), "znode", "znodes")} so far …`);
    };
    try {
      if (await this.gather(run, goal, progress)) this.finish(run);
    } catch (error) {
      if (run !== this.run) return;
      setText(this.note, visible(/** @type {Error} */ (error).message));
      setAttribute(this.more, "hidden", false);
    }
  }

  /**
   * Adds matches to a run. The server searches for a quarter of a second at a time.
   * @param {Run} run
   * @param {number} goal
   * @param {() => void} progress is called after each answer
   * @returns {Promise<boolean>} false if another search has begun meanwhile
   */
  async gather(run, goal, progress) {
    const [turn, begun] = [(this.turn += 1), Date.now()];
    const question = { name: run.text, ...(run.values && { values: true, encoded: encoded(run.text) }) };
    this.isSearching = true;
    try {
      while (run.from !== null && run.found.length < goal) {
        /** @type {{ paths: string[], excerpts: string[], next: number | null, rest: number | null, searched: number, cut: number }} */
        const answer = await read("search", { ...question, from: run.from });
        if (turn !== this.turn) return false;
        run.from = answer.next ?? answer.rest;
        run.searched += answer.searched;
        run.cut += answer.cut;
        run.found.push(...answer.paths.map((path, at) => ({ path, excerpt: answer.excerpts[at] })));
        progress();
      }
      return true;
    } finally {
      if (turn === this.turn) {
        this.isSearching = false;
        this.due = Date.now() + Math.max(PAUSE_MS_MIN, PAUSES * (Date.now() - begun));
      }
    }
  }

  /** @param {Run} run */
  finish(run) {
    this.run = run;
    this.showMatches(run);
    setText(this.note, summary(run));
    setAttribute(this.more, "hidden", run.from === null);
  }

  /** @param {Run} run */
  showMatches({ found }) {
    const items = [...found].sort((one, other) => (one.path < other.path ? -1 : 1)).map(item);
    const isShown = items.length === this.list.children.length && items.every((one, at) => one.isEqualNode(this.list.children[at]));
    if (!isShown) keepingFocus(this.list, () => this.list.replaceChildren(...items));
  }
}

/** @type {(text: string, values: boolean) => Run} */
const newRun = (text, values) => ({ text, values, from: 0, found: [], searched: 0, cut: 0 });

/** @param {Match} match */
function item({ path, excerpt }) {
  const notes = [decodedName(nameOf(path)), visible(excerpt.replace(/\s+/g, " "))].filter(Boolean);
  return element("li", {}, pathLink(path), notes.map((note) => element("div", { class: "detail" }, note)));
}

/** @param {Run} run */
function summary({ text, values, from, found, cut }) {
  const quoted = `“${visible(text)}”`;
  const [one, many] = values ? ["name or value", "names or values"] : ["name", "names"];
  const partly = cut > 0 ? ` Only the first megabyte of ${counted(cut, "value", "values")} was searched.` : "";
  const slash = text.includes("/") ? " The search looks at each name alone, and not at whole paths. Search for one name, or type a path from its first slash." : "";
  if (found.length === 0) return `No ${one} that you can ${values ? "read" : "list"} contains ${quoted}.${partly}${slash}`;
  return `${from === null ? "" : "At least "}${counted(found.length, `${one} contains`, `${many} contain`)} ${quoted}.${partly}`;
}

/**
 * Returns the bytes that the text has in GBK and in Latin-1, as the server takes them. ASCII is the same in all encodings.
 * @param {string} text
 */
function encoded(text) {
  if (/^\p{ASCII}*$/u.test(text)) return "";
  return /** @type {const} */ (["gbk", "latin-1"]).map((encoding) => {
    try {
      const raw = encodeAs(text, encoding);
      return raw.length > ENCODED_BYTES_MAX ? "" : btoa(String.fromCharCode(...raw));
    } catch {
      return "";
    }
  }).join();
}
