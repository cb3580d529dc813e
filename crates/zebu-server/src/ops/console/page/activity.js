// @ts-nocheck
// The busiest paths and clients of the whole ensemble.

import { element, setAttribute, setText, table, updateRows } from "./dom.js";
import { clientName, figure, visible, watchesOf } from "./format.js";
import { nodeAddress, parentPath, sessionLink } from "./links.js";
import { read } from "./server.js";

const REFRESH_MS = 1900;
const ROWS_MAX = 20;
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

  async update() {
    if (Date.now() - this.read < REFRESH_MS) return;
    this.read = Date.now();
    try {
      this.fill((await read("activity")).servers);
    } catch (error) {
      if (error.status !== 0) setText(this.notes, error.message);
    }
  }

  fill(servers) {
    const sum = (kind) => figure(servers.reduce((all, server) => all + (server[kind] ?? 0), 0));
    setText(this.headline, `${sum("reads")} reads and ${sum("writes")} writes a second in the ensemble`);
    const notes = servers.flatMap(({ id, error, notes }) =>
      (notes ?? [error]).map((note) => visible(id === null ? note : `Server ${id}: ${note}`)));
    setText(this.notes, notes.join("\n"));
    const paths = new Map();
    for (const { path, reads, writes } of servers.flatMap((server) => server.paths ?? [])) {
      const before = paths.get(path) ?? { reads: 0, writes: 0 };
      paths.set(path, { path, reads: before.reads + reads, writes: before.writes + writes });
    }
    this.paths.show([...paths.values()], ({ path }) => [{ key: path, make: () => [link(path)] }]);
    const clients = servers.flatMap(({ id, clients }) => (clients ?? []).map((client) => ({ ...client, id })));
    const session = (id) => ({ key: `${id}`, make: () => (id ? [sessionLink(id)] : []) });
    this.clients.show(clients, (client) => [clientName(client), session(client.session), `${client.id ?? "this"}`, watchesOf(client)]);
  }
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
