// @ts-nocheck
// Requests to the server. The credentials are kept in this page only: a reload forgets them.

import { bytes, number } from "./format.js";
import { fromBase64, parse } from "./value.js";

const TIMEOUT_MS = 4000;
const CHANGE_TIMEOUT_MS = 12000;
const SUBTREE_TIMEOUT_MS = 300000;
/** These requests wait for their turn, because the server works on one subtree at a time. */
const SLOW = ["subtree", "export", "copy", "move", "value"];

let authorization = null;
let login = null;
let latest = { needsLogin: true };
/** For each change that this page has made to values or paths, a test of whether it has reached a path. */
const ownChanges = [];
let changesUnderWay = 0;

/** An answer with an error, or none at all (`status` 0). `code` is ZooKeeper's name of the error. */
export class Refusal extends Error {
  constructor(status, code, message) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export const currentUser = () => login?.user ?? null;
export const isSuperuser = () => login?.isSuper ?? false;
/** Whether to offer changes. The server decides about each. */
export const mayChange = () => login !== null || !latest.needsLogin;
/** Whether the server lets this visitor change only what an ACL grants to the login by name. */
export const mustBeNamed = () => !latest.isHere && !isSuperuser() && !login?.isKnown;
export const checksPasswords = () => latest.checksPasswords ?? false;
/** Whether an ACL can name a known user without the password. */
export const namesUsers = () => latest.namesUsers ?? false;
export const isServing = () => latest.members?.find(({ isSelf }) => isSelf)?.isServing ?? true;
export const nodeCount = () => latest.nodes ?? 0;
export const subtreeLimits = () => latest.subtreeLimits;
/** The number of changes that this page has made, or null during a change, when a read may or may not show it. */
export const ownChangeCount = () => (changesUnderWay > 0 ? null : ownChanges.length);
export const hasOwnChange = (path, sinceCount) => ownChanges.slice(sinceCount).some((reaches) => reaches(path));

/** Names a member with its host. This server does not know the ports of the other consoles. */
export function memberName(id) {
  const address = latest.members?.find((member) => member.id === id)?.address;
  return `server ${id}${address ? ` (${address.replace(/:\d+$/, "")})` : ""}`;
}

export const otherMemberNames = () => (latest.members ?? []).filter(({ isSelf }) => !isSelf).map(({ id }) => memberName(id));

/** Reads a document below /console/data. */
export function read(name, parameters = {}) {
  return request("GET", name, parameters);
}

export async function readStatus() {
  latest = await read("status");
  return latest;
}

/** Reads a node with at most `bytesMax` of its data, which is also in `value`. That is taken from `known` if it is the same. */
export async function readNode(path, bytesMax, known = null) {
  const node = await read("node", { path, bytes: bytesMax });
  if (known?.data === node.data && known.stat.dataLength === node.stat.dataLength) return { ...node, value: known.value };
  const raw = fromBase64(node.data);
  return { ...node, value: await parse(raw, raw.length < node.stat.dataLength) };
}

export function download(name, parameters) {
  return request("GET", name, parameters, { decode: (answer) => answer.blob() });
}

/** Returns the parameters that keep a new value from reaching another node, a newer value or another ACL than those of `node`. */
export const asSeen = ({ path, stat: { version, czxid, aversion } }) => ({ path, version, czxid, aversion });

export async function change(method, name, parameters, body) {
  if (name === "node") checkValueSize(body?.size ?? body?.byteLength ?? 0);
  changesUnderWay += 1;
  try {
    const answer = await request(method, name, parameters, { body });
    // Apart from a single value, PUT sets only ACLs.
    if (name === "node") ownChanges.push((path) => path === answer.path);
    else if (!parameters.dryRun && name !== "move" && answer.firstNodes) {
      // An upload or a copy leaves most of its target alone. Where the answer does not tell, another client is the safer guess.
      ownChanges.push((path) => answer.firstNodes.some((node) => node.path === path && ["created", "updated"].includes(node.action)));
    } else if (!parameters.dryRun && method !== "PUT" && answer.path) {
      const roots = name === "move" ? [parameters.path, answer.path] : [answer.path];
      ownChanges.push((path) => roots.some((root) => root === "/" || `${path}/`.startsWith(`${root}/`)));
    }
    return answer;
  } finally {
    changesUnderWay -= 1;
  }
}

/** The server would close the connection on the rest of such a value, and the browser may then lose the refusal. */
export function checkValueSize(size) {
  if (size > latest.valueBytesMax) throw new Error(`The value has ${bytes(size)}, and the server's jute.maxbuffer allows ${number(latest.valueBytesMax)} bytes. Nothing was changed.`);
}

/** Checks a user's password with the server, and uses both from now on. */
export async function logIn(name, password) {
  const token = credentials(name, password);
  login = await request("GET", "user", {}, { token });
  authorization = token;
  return login;
}

/** Returns whether the server has stopped taking the login for what it was. A server that does not answer withdraws nothing. */
export async function isLoginWithdrawn() {
  const before = login;
  if (before === null) return false;
  try {
    const now = await read("user");
    return (before.isKnown && !now.isKnown) || (before.isSuper && !now.isSuper);
  } catch (error) {
    return ["AuthFailed", "SessionClosedRequireSaslAuth"].includes(error.code);
  }
}

export function logOut() {
  authorization = null;
  login = null;
}

/** A header has bytes, which JavaScript writes as characters. */
function credentials(name, password) {
  const raw = new TextEncoder().encode(`${name}:${password}`);
  return `digest ${String.fromCharCode(...raw)}`;
}

async function request(method, name, parameters, { body, token = authorization, decode = (answer) => answer.json() } = {}) {
  const query = new URLSearchParams(parameters).toString();
  const headers = { "X-Console-Page": location.origin };
  // A proxy may need the header Authorization for its own login.
  if (token) headers["X-Console-Login"] = token;
  if (body !== undefined) headers["Content-Type"] = "application/octet-stream";
  const usualMs = method === "GET" ? TIMEOUT_MS : CHANGE_TIMEOUT_MS;
  let answer;
  let document;
  try {
    answer = await fetch(`data/${name}${query && `?${query}`}`, {
      method,
      headers,
      body,
      cache: "no-store",
      // A proxy may ask for its cookie, and the admin port for a certificate.
      credentials: "same-origin",
      redirect: "error",
      signal: AbortSignal.timeout(SLOW.includes(name) ? SUBTREE_TIMEOUT_MS : usualMs),
    });
    document = await (answer.ok ? decode(answer) : answer.json()).catch((error) => {
      // Any other error means that the answer has not arrived whole.
      if (error.name !== "SyntaxError") throw error;
      return null;
    });
  } catch {
    throw new Refusal(0, "no answer", `The server does not answer.${method === "GET" ? "" : " The change may still have happened, or a part of it."}`);
  }
  if (!answer.ok || document === null) {
    const message = document?.error ?? `The server answered with status ${answer.status}.`;
    throw new Refusal(answer.status, document?.code ?? "", message);
  }
  return document;
}
