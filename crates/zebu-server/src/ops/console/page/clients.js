// @ts-nocheck
// The clients of this server, and the nodes that are watched most.

import { element, setAttribute, setText, table, updateRows } from "./dom.js";
import { clientName, counted, duration, figure, number, watchesOf } from "./format.js";
import { pathLink, sessionLink } from "./links.js";
import { isServing, read } from "./server.js";

const REFRESH_MS = 3000;
const PORTION = 100;
const CLIENTS = [
  { title: "Client", class: "path" },
  { title: "Session", class: "path" },
  { title: "Connected for", class: "wide" },
  { title: "Requests", class: "count" },
  { title: "Watches", class: "count watches" },
  { title: "Latency, ms", class: "count wide" },
  { title: "In flight", class: "count wide" },
  { title: "Ephemeral znodes", class: "count wide" },
  { title: "Timeout", class: "count wide" },
];
const WATCHED = [{ title: "Path", class: "path" }, { title: "On data", class: "count" }, { title: "On children", class: "count" }];

export class Clients {
  constructor() {
    this.read = 0;
    this.shown = PORTION;
    this.headline = element("h1", {}, "…");
    this.detail = element("p", { class: "detail" });
    this.clients = table("Clients of this server", CLIENTS);
    this.more = element("button", { type: "button", hidden: true, onclick: () => this.showMore() }, "Show more");
    this.watched = table("Znodes that are watched most", WATCHED);
    this.watchNote = element("p", { class: "detail" });
    this.element = element("div", { class: "clients" },
      element("section", {}, this.headline, this.detail, this.clients.whole, this.more),
      element("section", {}, element("h2", {}, "Watched most on this server"), this.watchNote, this.watched.whole));
  }

  showMore() {
    this.shown += PORTION;
    this.read = 0;
    return this.update();
  }

  async update() {
    if (Date.now() - this.read < REFRESH_MS) return;
    this.read = Date.now();
    try {
      const [list] = await Promise.all([read("clients", { count: this.shown }), this.updateWatches()]);
      this.fill(list);
    } catch (error) {
      if (error.status === 0) return;
      setText(this.headline, "Clients");
      setText(this.detail, error.message);
      this.clients.body.replaceChildren();
      for (const part of [this.clients.whole, this.more]) setAttribute(part, "hidden", true);
    }
  }

  /** Visitors who may not see nodes get no watched paths, but still the clients. */
  async updateWatches() {
    try {
      this.fillWatches(await read("watches"));
    } catch (error) {
      if (error.status === 0) return;
      setAttribute(this.watched.whole, "hidden", true);
      setText(this.watchNote, error.message);
    }
  }

  fill({ clients, connections, sessions }) {
    setText(this.headline, counted(connections, "client is connected to this server", "clients are connected to this server"));
    setText(this.detail, isServing() ? `The ensemble has ${counted(sessions, "session", "sessions")}.` : "This server does not know the ensemble's sessions while it does not serve.");
    setAttribute(this.clients.whole, "hidden", clients.length === 0);
    setAttribute(this.more, "hidden", clients.length >= connections || clients.length < this.shown);
    updateRows(this.clients.body, CLIENTS, clients, (client) => [
      clientName(client),
      { key: `${client.session}`, make: () => [client.session ? sessionLink(client.session) : "none yet"] },
      duration(client.connectedMs),
      number(client.requests),
      watchesOf(client),
      figure(client.latencyMs),
      number(client.outstanding),
      number(client.ephemerals),
      client.timeoutMs === null ? "–" : duration(client.timeoutMs),
    ]);
  }

  fillWatches({ watches, childWatches, most }) {
    setText(this.watchNote, watches + childWatches === 0
      ? "No client of this server watches anything."
      : `${counted(watches, "watch", "watches")} on data and ${number(childWatches)} on children.`);
    setAttribute(this.watched.whole, "hidden", !most?.length);
    updateRows(this.watched.body, WATCHED, most ?? [], (item) => [
      { key: item.path, make: () => [pathLink(item.path)] },
      number(item.clients),
      number(item.childClients),
    ]);
  }
}
