// Requests to the server. The credentials are kept in this page only: a reload forgets them.

const TIMEOUT_MS = 4000;

let authorization = null;
let user = null;

/** An answer with an error, or none at all (`status` 0). `code` is ZooKeeper's name of the error. */
export class Refusal extends Error {
  constructor(status, code, message) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export const currentUser = () => user;

/** Reads a document below /console/data. */
export function read(name, parameters = {}) {
  return request("GET", name, parameters);
}

/** Creates, changes or deletes a node. */
export function change(method, parameters, data) {
  return request(method, "node", parameters, data);
}

/** Checks a user's password with the server, and uses both from now on. */
export async function logIn(name, password) {
  const token = credentials(name, password);
  const answer = await request("GET", "user", {}, undefined, token);
  authorization = token;
  user = answer.user;
  return answer;
}

export function logOut() {
  authorization = null;
  user = null;
}

/** The header that Java ZooKeeper's admin server expects, too. A header has bytes, which JavaScript writes as characters. */
function credentials(name, password) {
  const raw = new TextEncoder().encode(`${name}:${password}`);
  return `digest ${String.fromCharCode(...raw)}`;
}

async function request(method, name, parameters, body, token = authorization) {
  const query = new URLSearchParams(parameters).toString();
  const headers = {};
  if (token) headers.Authorization = token;
  if (body !== undefined) headers["Content-Type"] = "application/octet-stream";
  let answer;
  let document;
  try {
    answer = await fetch(`data/${name}${query && `?${query}`}`, {
      method,
      headers,
      body,
      cache: "no-store",
      credentials: "omit",
      redirect: "error",
      signal: AbortSignal.timeout(method === "GET" ? TIMEOUT_MS : 2 * TIMEOUT_MS),
    });
    document = await answer.json().catch(() => null);
  } catch {
    throw new Refusal(0, "no answer", "The server does not answer.");
  }
  if (!answer.ok || document === null) {
    const message = document?.error ?? `The server answered with status ${answer.status}.`;
    throw new Refusal(answer.status, document?.code ?? "", message);
  }
  return document;
}
