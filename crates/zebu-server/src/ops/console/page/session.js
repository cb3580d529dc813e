// @ts-nocheck
// One session: its client, its ephemeral nodes, and the way to end it.

import { ask } from "./dialogs.js";
import { button, element, setAttribute, setText, table, updateRows } from "./dom.js";
import { clientName, counted, duration, number, visible } from "./format.js";
import { pathLink } from "./links.js";
import { change, isSuperuser, read } from "./server.js";

const REFRESH_MS = 1900;
const NODES = [{ title: "Path", class: "path" }];

/** Returns the connection of a session in the answer to `session`, with the `id` of its server. */
export function connectionOf({ servers }, session) {
  const found = servers.flatMap(({ id, clients }) => (clients ?? []).map((client) => ({ ...client, id })));
  // A server may still have the connection that the client has given up.
  return found.filter((client) => client.session === session).sort((one, other) => one.connectedMs - other.connectedMs)[0];
}

export function describeClient(answer, session) {
  const client = connectionOf(answer, session);
  if (client) {
    const server = client.id === null ? "this server" : `server ${client.id}`;
    return `${clientName(client)}, connected to ${server} for ${duration(client.connectedMs)}`;
  }
  const silent = answer.servers.filter(({ error }) => error).map(({ id, error }) => `server ${id}: ${error}`);
  return silent.length > 0 ? `not found (${silent.join("; ")})` : "not connected; its session ends unless it comes back";
}

export class Session {
  constructor() {
    this.headline = element("h1", {}, "…");
    this.state = element("p", { class: "detail" });
    this.ending = element("p", { role: "status" });
    this.end = button("End this session", () => this.askForEnd(), "danger");
    this.nodes = table("Ephemeral znodes of the session", NODES);
    this.note = element("p", { class: "detail" });
    this.element = element("div", { class: "clients session" },
      element("section", {}, this.headline, this.state, this.ending, this.end),
      element("section", {}, element("h2", {}, "Ephemeral znodes"), this.note, this.nodes.whole));
  }

  /** `path` is the id after a slash. */
  async show(path) {
    Object.assign(this, { id: path?.slice(1).toLowerCase() ?? "", read: 0, total: 0, wasSeen: false });
    setText(this.headline, `Session ${visible(this.id)}`);
    for (const part of [this.state, this.ending, this.note]) setText(part, "");
    for (const part of [this.end, this.nodes.whole]) setAttribute(part, "hidden", true);
    await this.update();
  }

  async update() {
    const { id } = this;
    if (id === undefined || Date.now() - this.read < REFRESH_MS) return;
    this.read = Date.now();
    const [connections, owned] = await Promise.allSettled([read("session", { id }), read("ephemerals", { id })]);
    if (id !== this.id) return;
    const { paths, total, timeoutMs } = owned.value ?? { paths: [], total: 0 };
    const isGone = timeoutMs === null && connections.value !== undefined && !connectionOf(connections.value, id);
    const client = connections.value ? `Its client: ${describeClient(connections.value, id)}.` : connections.reason.message;
    const timeout = timeoutMs > 1 ? ` Its timeout is ${duration(timeoutMs)}.` : "";
    this.wasSeen ||= timeoutMs > 0 || Boolean(connections.value && connectionOf(connections.value, id));
    const absence = this.wasSeen ? "It has ended, and its ephemeral znodes are gone." : "The id is wrong, or is that of a past session.";
    setText(this.state, isGone ? `The ensemble has no such session. ${absence}` : visible(client + timeout));
    setAttribute(this.note.parentElement, "hidden", isGone);
    if (isGone) setText(this.ending, "");
    else if (!isSuperuser()) setText(this.ending, "The superuser can end this session.");
    setAttribute(this.end, "hidden", isGone || !isSuperuser());
    const rest = total > paths.length ? ` Only ${number(paths.length)} are shown: there are too many, or you may not read the others.` : "";
    setText(this.note, owned.reason?.message ?? `It has ${counted(total, "ephemeral znode", "ephemeral znodes")}.${rest}`);
    setAttribute(this.nodes.whole, "hidden", paths.length === 0);
    updateRows(this.nodes.body, NODES, paths, (path) => [{ key: path, make: () => [pathLink(path)] }]);
    this.total = total;
  }

  async askForEnd() {
    const { id } = this;
    const text = `All its ephemeral znodes are deleted, so its client loses its locks and registrations. It had ${number(this.total)} when you opened this question, and those that it creates from now on go too. The client is told that its session has expired, and most clients then open a new one.`;
    const answer = await ask(`End session ${visible(id)}?`, [element("p", {}, text)], "End it", () => change("DELETE", "session", { id }), { style: "danger" });
    if (answer === null || id !== this.id) return;
    setText(this.ending, `The session is ending. That can take its timeout of ${duration(answer.timeoutMs)}, so that its client knows before others get its locks.`);
    this.read = 0;
  }
}
