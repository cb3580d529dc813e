// @ts-nocheck
// The page of the nodes: the tree, and the chosen node beside it. On narrow screens one after the other.

import { option } from "./dialogs.js";
import { element, setAttribute } from "./dom.js";
import { nodeAddress } from "./links.js";
import { NodeView } from "./node.js";
import { Search } from "./search.js";
import { read } from "./server.js";
import { Tree } from "./tree.js";

export class Nodes {
  constructor() {
    this.tree = new Tree((path) => this.choose(path));
    this.node = new NodeView((path) => this.changed(path));
    this.search = new Search();
    this.field = element("input", {
      type: "search", class: "path", "aria-label": "Find a name, or go to a path", placeholder: "Find a name, or go to /path",
      autocomplete: "off", autocapitalize: "none", spellcheck: "false", oninput: () => this.field.value === "" && this.search.clear(),
    });
    this.values = element("input", { type: "checkbox", onchange: () => this.field.value !== "" && this.go() });
    const submit = (event) => {
      event.preventDefault();
      this.go();
    };
    this.element = element("div", { class: "nodes" },
      element("section", { class: "side", "aria-label": "All znodes" },
        element("h1", { class: "unseen" }, "All znodes"),
        element("form", { role: "search", onsubmit: submit }, this.field, option(this.values, "Search values too")), this.search.element, this.tree.element),
      this.node.element);
  }

  /** Goes to the path that was typed, or searches. A slash inside the text may also be part of a URL. */
  async go() {
    const [typed, values] = [this.field.value, this.values.checked];
    const pathOf = (text) => `/${text.split("/").filter(Boolean).join("/")}`;
    const exists = (text) => read("node", { path: pathOf(text), bytes: 0 }).then(() => true, (error) => error.code === "NoAuth");
    // Spaces around the text were pasted by mistake, unless a znode has them.
    const text = typed !== typed.trim() && (await exists(typed)) ? typed : typed.trim();
    const isPath = text === "" || (!values && text.includes("/") && (text.startsWith("/") || (await exists(text))));
    if (!isPath) return this.search.find(text, { values });
    this.search.clear();
    // A key that was just pressed in the tree must not lead elsewhere again.
    clearTimeout(this.tree.following);
    location.hash = nodeAddress(pathOf(text));
  }

  choose(path) {
    const address = nodeAddress(path);
    if (location.hash === address) return;
    // The way through the tree is one step for the back button.
    if (this.path === null) location.hash = address;
    else location.replace(address);
  }

  /** Shows a node. Without a path, it is the last one, and narrow screens show the tree. */
  async show(path) {
    this.path = path;
    setAttribute(this.element, "data-shows", path === null ? "tree" : "node");
    const shown = path ?? this.tree.chosen ?? "/";
    await Promise.all([this.node.show(shown), this.tree.chosen === shown ? this.tree.resume() : this.tree.show(shown)]);
  }

  /** Another page was shown, and the tree has gone on meanwhile. */
  resume() {
    if (this.node.path === null) return;
    this.node.setOutdated(true);
    this.node.children.reset(this.node.path);
    this.refresh();
  }

  async update({ zxid }) {
    await Promise.all([this.tree.update(zxid), this.node.update(zxid), this.search.update(zxid)]);
  }

  /** Reads everything again, after a lost connection, a login or a change. */
  async refresh() {
    this.node.zxid = null;
    this.node.children.read = 0;
    // A search can take long.
    this.search.repeat();
    await Promise.all([this.tree.refresh(), this.node.load()]);
  }

  /** Forgets what was found without the login. */
  async forget() {
    this.search.clear();
    for (const part of [this.node.versions, this.node.children]) part.reset(this.node.path);
    await this.refresh();
  }

  async changed(path) {
    const shown = location.hash;
    await this.refresh();
    // The visitor may have gone elsewhere meanwhile.
    if (path !== this.node.path && location.hash === shown) location.hash = nodeAddress(path);
  }
}
