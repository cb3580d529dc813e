// @ts-nocheck
// The data of a node as text, and the way back to the same form: gzip, encoding, byte-order mark and line ends.

import { changes } from "./diff.js";
import { decodeAs, encodeAs, ENCODINGS, Unwritable } from "./encodings.js";
import { decodeText, hexDump, visibleData } from "./format.js";
import { isGzip, pack, unpack } from "./gzip.js";

/** Longer text makes browsers slow. The rest is available to clients. */
export const SHOWN_BYTES_MAX = 1024 * 1024;
const LINE_END = /\r\n|\r|\n/g;
const LINE_ENDS = { "\r\n": "CR LF", "\r": "CR", "\n": "LF" };

let preferred = null;

export const fromBase64 = (base64) => Uint8Array.from(atob(base64 ?? ""), (letter) => letter.charCodeAt(0));
export const isSame = (one, other) => one.length === other.length && one.every((byte, at) => byte === other[at]);

/**
 * Takes a value apart. `isCut` says that `raw` is only its beginning. `content` is what gzip has packed, or else `raw`. `text`
 * is null if that is not text. It has line feeds only, as a text field has, and `ends` are the line ends that it had.
 */
export async function parse(raw, isCut = false) {
  const unpacked = isGzip(raw) ? await unpack(raw, SHOWN_BYTES_MAX) : null;
  const isWhole = !isCut && !unpacked?.isCut && !unpacked?.isDamaged;
  const isPacked = unpacked !== null && (isWhole || unpacked.raw.length > 0);
  const content = isPacked ? unpacked.raw : raw;
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[hex(content.subarray(0, 2)).replace(" ", "")] ?? "utf-8";
  const decoded = decodeText(content, !isWhole, encoding);
  const hasMark = decoded?.startsWith("\ufeff") ?? false;
  return { raw, unpacked, isCut, isWhole, isPacked, content, encoding, hasMark, ...textOf(decoded?.slice(hasMark ? 1 : 0)) };
}

const textOf = (decoded) => ({ text: decoded?.replace(LINE_END, "\n") ?? null, ends: decoded?.match(LINE_END) ?? [] });

/** Returns the value as text in one of the `ENCODINGS`, or null if it is not plain text in that encoding. */
export function inEncoding(value, encoding) {
  if (!value.isWhole || value.hasMark || !Object.hasOwn(ENCODINGS, encoding)) return null;
  const decoded = { ...value, encoding, ...textOf(decodeAs(value.content, encoding)) };
  return isPlainText(decoded) ? decoded : null;
}

/** Notes which of the `ENCODINGS` the visitor has chosen for the node that is shown, if any. */
export function preferEncoding(encoding) {
  preferred = encoding;
}

/** Returns a value of the shown node in the encoding that the visitor has chosen, if it fits. */
export const asChosen = (value) => inEncoding(value, preferred) ?? value;

/** The same for a value from anywhere, which stays Unicode if it can be that. */
export const readable = (value) => (value.text === null ? asChosen(value) : value);

/** Names what the text does not show about a value. */
export function traits(value) {
  const ends = [...new Set(value.ends)].sort().map((end) => LINE_ENDS[end]).join(" and ");
  return [
    value.isPacked && "gzip",
    ENCODINGS[value.encoding],
    value.hasMark && (value.encoding === "utf-8" ? "byte-order mark" : value.encoding.toUpperCase()),
    !["", "LF"].includes(ends) && `line ends ${ends}`,
  ].filter(Boolean);
}

/** Returns whether a text field can hold the value without a loss. It does not show control characters. */
export const isPlainText = (value) => value.isWhole && value.text !== null && visibleData(value.text) === value.text;

/** Returns what the editor starts with: text, or hexadecimal digits. */
export const typed = (value) => (isPlainText(value) ? value.text : hex(value.isWhole ? value.content : value.raw));

/** Returns the bytes for what has been typed, in the form of the value `like`. Throws if the digits are not valid, or if the
 * encoding lacks a character. */
export async function compose(text, like) {
  const content = isPlainText(like) ? encode(withLineEnds(text, like), like) : fromHex(text);
  if (!like.isWhole || !like.isPacked) return content;
  return isSame(content, like.content) ? like.raw : pack(content);
}

/** Returns two values in the form in which they can be compared: both as text, or both as bytes. */
export function comparable(one, other) {
  const values = [one, other].map(readable);
  if (values.every((value) => (value.isWhole || (value.isCut && !value.isPacked)) && value.text !== null)) return values.map((value) => value.text);
  return values.map((value) => hexDump(value.isWhole ? value.content : value.raw));
}

/** Each line that is kept or changed gets its own end back, and each new one the most frequent. */
function withLineEnds(text, { text: before, ends }) {
  const count = (wanted) => ends.filter((end) => end === wanted).length;
  const [usual] = ["\n", "\r\n", "\r"].sort((one, other) => count(other) - count(one));
  const lines = text.split("\n");
  const origins = [];
  let replaced = [];
  for (const { from, to } of changes(before.split("\n"), lines)) {
    if (to === null) replaced.push(from);
    else origins[to] = from ?? replaced.shift();
    if (from !== null && to !== null) replaced = [];
  }
  const end = (at) => ends[origins[at]] ?? usual;
  return lines.map((line, at) => {
    if (at === lines.length - 1) return line;
    // A lone CR before the LF of an empty line would be read as one line end.
    const isAmbiguous = end(at) === "\r" && lines[at + 1] === "" && at + 2 < lines.length && end(at + 1) === "\n";
    return line + (isAmbiguous ? "\n" : end(at));
  }).join("");
}

function encode(text, { encoding, hasMark }) {
  if (Object.hasOwn(ENCODINGS, encoding)) return encodeAs(text, encoding);
  // The encoder would replace half of a surrogate pair with another character.
  const half = text.search(/\p{Surrogate}/u);
  if (half >= 0 && encoding === "utf-8") throw new Unwritable(text[half], "UTF-8");
  const whole = hasMark ? `\ufeff${text}` : text;
  if (encoding === "utf-8") return new TextEncoder().encode(whole);
  const units = new DataView(new ArrayBuffer(2 * whole.length));
  for (let at = 0; at < whole.length; at += 1) units.setUint16(2 * at, whole.charCodeAt(at), encoding === "utf-16le");
  return new Uint8Array(units.buffer);
}

const hex = (raw) => Array.from(raw, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

function fromHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) throw new Error("Write bytes as pairs of hexadecimal digits, such as 00 ff 1a.");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
