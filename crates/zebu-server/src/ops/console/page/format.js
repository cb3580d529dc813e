// @ts-nocheck
// Numbers, times and names as people read them.

const plain = new Intl.NumberFormat("en");
const UNITS = ["B", "kB", "MB", "GB", "TB"];

export const number = (value) => plain.format(value);

/** One of two words, with the number before it: `3 nodes`. */
export const counted = (value, one, many) => `${number(value)} ${value === 1 ? one : many}`;

export function bytes(value) {
  let unit = 0;
  while (value >= 1000 && unit < UNITS.length - 1) {
    value /= 1000;
    unit += 1;
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${UNITS[unit]}`;
}

/** The watches of a client, with their kinds: `5 (3 data, 2 child)`. */
export function watchesOf(client) {
  const kinds = ["data", "child", "persistent", "recursive"].filter((kind) => client[`${kind}Watches`] > 0);
  if (kinds.length === 0) return `${client.watches ?? "–"}`;
  return `${number(client.watches)} (${kinds.map((kind) => `${number(client[`${kind}Watches`])} ${kind}`).join(", ")})`;
}

/** A rate or a latency: three digits are enough. */
export function figure(value) {
  if (value === null || value === undefined) return "–";
  if (value === 0) return "0";
  if (value >= 100) return number(Math.round(value));
  if (value < 0.1) return value.toFixed(3);
  return value >= 10 ? value.toFixed(1) : value.toFixed(2);
}

export function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return `${hours} h ${minutes % 60} min`;
  return `${Math.floor(hours / 24)} days`;
}

/** The browser's local time with its zone, in a form that `zebu restore --time` takes: `2026-01-31 14:05:30 +01:00`. */
function withZone(ms) {
  const minutes = -Math.round(new Date(ms).getTimezoneOffset());
  const local = new Date(ms + minutes * 60000).toJSON();
  if (local === null) return `${ms} ms since 1970`;
  const offset = new Date(Math.abs(minutes) * 60000).toJSON().slice(11, 16);
  return `${local.slice(0, -5).replace("T", " ")} ${minutes === 0 ? "UTC" : `${minutes < 0 ? "-" : "+"}${offset}`}`;
}

export const timeOfDay = (ms) => withZone(ms).replace(/^\S+ /, "");

/** A time as ZooKeeper stores it. Servers create their own nodes with the time 0. */
export const moment = (ms) => (ms === 0 ? "at the first start" : withZone(ms));

// Control characters, and characters that are invisible or change the order of the text around them.
const HIDDEN = /[\u0000-\u001f\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff]/g;
const HIDDEN_IN_DATA = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;
const escaped = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** A name or a path on one line, with hidden characters as escapes. */
export const visible = (text) => text.replace(HIDDEN, escaped);

/** A path as one word of a command that the visitor is to type. */
export const shellWord = (path) => (/^[\w/.-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`);

/** Returns a name without its percent-encoding, as Dubbo writes its URLs, or null if it has none. */
export function decodedName(name) {
  try {
    return /%[0-9a-f]{2}/i.test(name) ? visible(decodeURIComponent(name)) : null;
  } catch {
    return null;
  }
}

/** Text from a node: line breaks and tabs stay, other hidden characters become escapes. */
export const visibleData = (text) => text.replace(HIDDEN_IN_DATA, escaped);

/** Returns the text, or null if the bytes are not text. A character that is cut at the end is left out. */
export function decodeText(raw, isCut, encoding) {
  try {
    const text = new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(raw, { stream: isCut });
    return text.includes("\0") ? null : text;
  } catch {
    return null;
  }
}

/** Bytes in rows of 16, with offset and characters. */
export function hexDump(raw) {
  const lines = [];
  for (let at = 0; at < raw.length; at += 16) {
    const row = [...raw.subarray(at, at + 16)];
    const digits = row.map((byte) => byte.toString(16).padStart(2, "0"));
    const left = digits.slice(0, 8).join(" ").padEnd(23);
    const right = digits.slice(8).join(" ").padEnd(23);
    const letters = row.map((byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${left}  ${right}  ${letters}`);
  }
  return lines.join("\n");
}

/**
 * Names a client by its address, and by its user if the server has told that.
 * @param {{ address: string, user?: string | null }} client
 * @returns {string}
 */
export function clientName({ address, user }) {
  return visible(user ? `${address} (${user})` : address);
}
