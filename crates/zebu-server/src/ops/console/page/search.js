// The nodes whose names contain a text.

import { element, setAttribute, setText } from "./dom.js";
import { counted, visible } from "./format.js";
import { pathLink } from "./links.js";
import { read } from "./server.js";

const FOUND_MAX = 100;

export class Search {
  constructor() {
    /** Counts the searches, so that a new one ends the one before. */
    this.number = 0;
    this.note = element("p", { class: "detail", role: "status" });
    this.list = element("ul", { class: "path" });
    this.element = element("section", { class: "found", "aria-label": "Nodes that were found", hidden: true }, this.note, this.list);
  }

  clear() {
    this.number += 1;
    this.list.replaceChildren();
    setAttribute(this.element, "hidden", true);
  }

  /** The server searches a large tree in parts, and what it has found is shown after each. */
  async find(name) {
    this.clear();
    const { number } = this;
    setAttribute(this.element, "hidden", false);
    setText(this.note, "Searching …");
    const found = [];
    let answer = { next: 0, hasMore: false };
    try {
      while (answer.next !== null && found.length <= FOUND_MAX) {
        answer = await read("search", { name, from: answer.next });
        if (number !== this.number) return;
        found.push(...answer.paths);
        this.list.replaceChildren(...found.slice(0, FOUND_MAX).sort().map((path) => element("li", {}, pathLink(path))));
      }
    } catch (error) {
      if (number === this.number) setText(this.note, error.message);
      return;
    }
    const shown = Math.min(found.length, FOUND_MAX);
    const text = `“${visible(name)}”`;
    if (answer.hasMore || found.length > shown) setText(this.note, `More than ${shown} names contain ${text}. Type more of the name.`);
    else if (shown === 0) setText(this.note, `No name that you can list contains ${text}.`);
    else setText(this.note, `${counted(shown, "name contains", "names contain")} ${text}.`);
  }
}
