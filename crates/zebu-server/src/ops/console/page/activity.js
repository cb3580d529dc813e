// @ts-nocheck
// The busiest paths and clients of the whole ensemble.

import { element, setAttribute, setText, table, updateRows } from "./dom.js";
import { clientName, figure, visible, watchesOf } from "./format.js";
import { nodeAddress, parentPath, sessionLink } from "./links.js";
import { memberName, read } from "./server.js";

const REFRESH_MS = 1900;
const ROWS_MAX = 20;
/** Estimates differ, and some requests have no path. So a smaller share of a member's load without a path gets no row. */
const UNNAMED_SHARE_MIN = 0.1;
const RATES = [{ title: "Reads/s", class: "count" }, { title: "Writes/s", class: "count" }];
const PATHS = [{ title: "Path", class: "path" }, ...RATES];
const CLIENTS = [
  { title: "Client", class: "path" },
  { title: "Session", class: "path wide" },
  { title: "Server" },
  { title: "Watches", class: "count watches wide" },
  ...RATES,
];

export class Activity {
  constructor() {
    this.read = 0;
    this.headline = element("h1", {}, "…");
    this.notes = element("p", { class: "detail notes" });
    this.paths = ranking("Busiest paths", PATHS);
    this.clients = ranking("Busiest clients", CLIENTS);
    const about = "Estimates for the last five to ten seconds, from all members that answer. Your login counts only on this server, so the others name only paths that need none. A path that ends with * stands for the other znodes below its parent.";
    this.element = element("div", { class: "activity" },
      element("section", {}, this.headline, element("p", { class: "detail" }, about), this.notes),
      this.paths.section, this.clients.section);
  }

  async update({ server }) {
    if (Date.now() - this.read < REFRESH_MS) return;
    this.read = Date.now();
    try {
      this.fill((await read("activity")).servers, server.id);
    } catch (error) {
      if (error.status === 0) return;
      this.fill([], server.id);
      setText(this.headline, "Activity");
      setText(this.notes, error.message);
    }
  }

  fill(servers, ownId) {
    const sum = (kind) => figure(servers.reduce((all, server) => all + (server[kind] ?? 0), 0));
    const counting = servers.filter((server) => typeof server.reads === "number").length;
    const where = counting === servers.length ? "in the ensemble" : `on ${counting} of ${servers.length} members`;
    setText(this.headline, `${sum("reads")} reads and ${sum("writes")} writes a second ${where}`);
    const notes = servers.flatMap(({ id, error, notes }) =>
      (notes ?? [error]).map((note) => visible(id === null ? note : `Server ${id}: ${note}`)));
    setText(this.notes, notes.join("\n"));
    const paths = new Map();
    for (const { path, reads, writes } of servers.flatMap((server) => server.paths ?? [])) {
      const before = paths.get(path) ?? { reads: 0, writes: 0 };
      paths.set(path, { path, reads: before.reads + reads, writes: before.writes + writes });
    }
    const rests = servers.flatMap((server) => unnamedLoad(server, server.id === ownId));
    this.paths.show([...paths.values(), ...rests], ({ path, text }) =>
      [{ key: path ?? text, make: () => [path ? link(path) : element("span", { class: "elsewhere" }, text)] }]);
    const clients = servers.flatMap(({ id, clients }) => (clients ?? []).map((client) => ({ ...client, id })));
    const session = (id) => ({ key: `${id}`, make: () => (id ? [sessionLink(id)] : []) });
    this.clients.show(clients, (client) => [clientName(client), session(client.session), `${client.id ?? "this"}`, watchesOf(client)]);
  }
}

/** Returns a row for the load of a member that its paths do not account for. Without it, quieter paths would seem the busiest. */
function unnamedLoad(server, isOwn) {
  const [reads, writes] = ["reads", "writes"].map((kind) => Math.max(0, (server.paths ?? []).reduce((rest, path) => rest - path[kind], server[kind] ?? 0)));
  if (!(reads + writes > UNNAMED_SHARE_MIN * (server.reads + server.writes))) return [];
  const text = isOwn ? "Requests to this server without a path that you may see" : `Requests to ${memberName(server.id)}: open its console to see their paths`;
  return [{ text: visible(text), reads, writes }];
}

const link = (path) => element("a", { href: nodeAddress(path.endsWith("/*") ? parentPath(path) : path) }, visible(path));

/** A section with a table whose busiest row comes first. `cells` returns the cells before the rates. */
function ranking(title, columns) {
  const { whole, body } = table(title, columns);
  const empty = element("p", { class: "empty", hidden: true }, "None to show");
  const total = (item) => item.reads + item.writes;
  const show = (items, cells) => {
    items.sort((one, other) => total(other) - total(one));
    setAttribute(whole, "hidden", items.length === 0);
    setAttribute(empty, "hidden", items.length > 0);
    updateRows(body, columns, items.slice(0, ROWS_MAX), (item, row) => {
      row.style.setProperty("--share", `${(100 * total(item)) / (total(items[0]) || 1)}%`);
      return [...cells(item), figure(item.reads), figure(item.writes)];
    });
  };
  return { section: element("section", {}, element("h2", {}, title), empty, whole), show };
}
