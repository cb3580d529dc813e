// @ts-nocheck
// The first page: who leads, how much is asked, how long it takes, what is kept.

import { Chart, WINDOW_MS } from "./chart.js";
import { element, setAttribute, setText, table, updateRows } from "./dom.js";
import { bytes, counted, duration, number, visible } from "./format.js";
import { pathLink } from "./links.js";
import { read } from "./server.js";

const LARGEST_EVERY_MS = 10000;
const MEMBERS = [
  { title: "Server" },
  { title: "Address", class: "path wide" },
  { title: "Role" },
  { title: "Last zxid", class: "path wide" },
  { title: "Connections", class: "count" },
  { title: "Version", class: "wide" },
];
const LARGEST = [{ title: "Path", class: "path" }, { title: "Znodes", class: "count" }, { title: "Data", class: "count" }];
const LISTS = [{ title: "Path", class: "path" }, { title: "Children", class: "count" }, { title: "Reply", class: "count" }];
const CULPRITS = [{ title: "Path", class: "path" }, { title: "What is wrong, and what helps" }];
/** All members have the same nodes and sessions, as far as they have caught up. */
const OF_ENSEMBLE = {
  nodes: ["Znodes", (status) => number(status.nodes)],
  ephemerals: ["Ephemeral znodes", (status) => number(status.ephemerals)],
  dataBytes: ["Paths and data", (status) => bytes(status.dataBytes)],
  sessions: ["Sessions", (status) => number(status.sessions)],
};
const OF_SERVER = {
  connections: ["Connections", (status) => number(status.connections)],
  localSessions: ["Local sessions", (status) => number(status.localSessions)],
  watches: ["Watches", (status) => number(status.watches)],
  outstanding: ["Requests in flight", (status) => number(status.outstanding)],
  freeBytes: ["Free on disk", (status) => (status.freeBytes === null ? "–" : bytes(status.freeBytes))],
  uptimeMs: ["Up for", (status) => duration(status.uptimeMs)],
};
const FIGURES = { ...OF_ENSEMBLE, ...OF_SERVER };

export class Overview {
  constructor() {
    this.headline = element("h1", {}, "…");
    this.detail = element("p", { class: "detail" });
    this.members = table("Members of the ensemble", MEMBERS);
    this.rates = new Chart("Requests to this server", "per second", ["Reads", "Writes"]);
    this.latencies = new Chart("Latency of this server", "ms, average", ["Reads", "Writes"]);
    this.figures = Object.fromEntries(Object.keys(FIGURES).map((key) => [key, element("dd", {}, "–")]));
    const figures = (heading, group) => element("section", {}, element("h2", {}, heading), element("dl", { class: "figures" },
      Object.entries(group).map(([key, [title]]) => element("div", {}, element("dt", {}, title), this.figures[key]))));
    this.largest = table("Largest subtrees", LARGEST);
    this.largestNote = element("p", { class: "detail" }, "Being measured …");
    setAttribute(this.largest.whole, "hidden", true);
    this.lists = table("Largest lists", LISTS);
    this.listsSection = element("section", { class: "lists", hidden: true }, element("h2", {}, "Largest lists of the ensemble"),
      element("p", { class: "detail" }, "The znodes whose children's names make the longest replies."), this.lists.whole);
    this.culprits = table("Near or above a limit", CULPRITS);
    this.culpritsSection = element("section", { class: "culprits", hidden: true }, element("h2", {}, "Near or above a limit of this server"), this.culprits.whole);
    this.measured = 0;
    this.element = element("div", { class: "overview" },
      element("section", { class: "members" }, this.headline, this.detail, this.members.whole),
      this.culpritsSection,
      element("section", { class: "charts", "aria-label": "Load of this server" }, this.rates.element, this.latencies.element),
      figures("This server", OF_SERVER),
      figures("The whole ensemble", OF_ENSEMBLE),
      element("div", { class: "largest" },
        element("section", {}, element("h2", {}, "Where the ensemble's data is"), this.largestNote, this.largest.whole),
        this.listsSection));
  }

  /** Shows the latest status. `history` has all points of the curves. */
  update(status, history) {
    const { headline, detail } = summary(status);
    setText(this.headline, headline);
    setText(this.detail, detail);
    updateRows(this.members.body, MEMBERS, status.members, (member, row) => {
      setAttribute(row, "data-role", member.role);
      setAttribute(row, "aria-current", member.isSelf && "true");
      return [
        name(member),
        visible(member.address ?? "–"),
        { key: `${member.role} ${member.note}`, make: () => role(member) },
        member.zxid ?? "–",
        member.connections === null ? "–" : number(member.connections),
        visible(member.version ?? "–"),
      ];
    });
    for (const [key, [, show]] of Object.entries(FIGURES)) setText(this.figures[key], show(status));
    setAttribute(this.figures.localSessions.parentElement, "hidden", status.localSessions === 0);
    const recent = history.filter((point) => point.time > status.time - WINDOW_MS);
    this.rates.show(recent.map(({ time, rates }) => ({ time, values: rates })));
    this.latencies.show(recent.map(({ time, latencies }) => ({ time, values: latencies })));
    if (Date.now() - this.measured > LARGEST_EVERY_MS) this.measure();
  }

  async measure() {
    this.measured = Date.now();
    try {
      const { subtrees, lists, culprits } = await read("largest");
      if (subtrees === null) {
        // The server has only begun to measure.
        this.measured = Date.now() - LARGEST_EVERY_MS + 1000;
        return;
      }
      this.fillLists(lists);
      this.fillCulprits(culprits);
      const most = Math.max(1, ...subtrees.map((subtree) => subtree.bytes));
      setText(this.largestNote, subtrees.length ? "The largest subtrees in which no single child has more than half of the data." : "No znode that you can list has data.");
      setAttribute(this.largest.whole, "hidden", subtrees.length === 0);
      updateRows(this.largest.body, LARGEST, subtrees, (subtree, row) => {
        row.style.setProperty("--share", `${(100 * subtree.bytes) / most}%`);
        return [
          { key: subtree.path, make: () => [pathLink(subtree.path)] },
          number(subtree.nodes),
          bytes(subtree.bytes),
        ];
      });
    } catch (error) {
      setAttribute(this.largest.whole, "hidden", true);
      setText(this.largestNote, error.message);
      this.fillLists([]);
      this.fillCulprits([]);
    }
  }

  fillLists(lists) {
    setAttribute(this.listsSection, "hidden", lists.length === 0);
    updateRows(this.lists.body, LISTS, lists, (list, row) => {
      row.style.setProperty("--share", `${(100 * list.bytes) / lists[0].bytes}%`);
      return [{ key: list.path, make: () => [pathLink(list.path)] }, number(list.children), bytes(list.bytes)];
    });
  }

  fillCulprits(culprits) {
    setAttribute(this.culpritsSection, "hidden", culprits.length === 0);
    updateRows(this.culprits.body, CULPRITS, culprits, ({ path, isHidden, text, remedy }) => {
      const unnamed = isHidden ? "hidden from you; see the log" : "no path";
      return [{ key: path ?? unnamed, make: () => [path === null ? unnamed : pathLink(path)] }, `${sentence(text)} ${sentence(remedy)}`];
    });
  }
}

/** The state of the ensemble in one sentence, and what it means for clients. */
export function summary(status) {
  const { server, members } = status;
  const answering = members.filter((member) => member.isServing).length;
  const unasked = members.filter((member) => !member.isServing && !member.problem && member.note).length;
  const serving = `${answering} of ${counted(members.length, "member serves", "members serve")}${unasked > 0 ? `, and ${unasked} cannot be asked` : ""}`;
  const all = members.some((member) => member.role === null) ? "The other members are being asked" : serving;
  if (server.role === "standalone") {
    return { headline: "This server runs alone", detail: "It is not part of an ensemble: it serves as long as it runs." };
  }
  if (server.role === "looking") {
    return { headline: "This server looks for a leader", detail: `It serves no clients until it has found one. ${all}.` };
  }
  if (server.role === "read-only") {
    return { headline: "No leader, reads only", detail: `This server has no contact with a majority. ${all}.` };
  }
  const headline = status.leader === null ? "A leader is at work" : `Server ${status.leader} leads`;
  return { headline, detail: `${all}.` };
}

const sentence = (text) => `${text[0].toUpperCase()}${text.slice(1)}.`;

function name(member) {
  if (member.id === null) return "This server";
  return member.isSelf ? `${member.id} (this)` : `${member.id}`;
}

function role(member) {
  if (member.role === null) return [element("span", { class: "detail" }, "…")];
  const badge = element("span", { class: `badge ${member.role}` }, member.role);
  return member.note ? [badge, " ", element("span", { class: "detail" }, visible(member.note))] : [badge];
}
