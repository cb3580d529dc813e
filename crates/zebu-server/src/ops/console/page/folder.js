// A subtree as a folder of plain files, such as a configset of Solr. The server sees only the format of `export`.

import { grantsOf, isMasked } from "./acl.js";
import { bytes, counted } from "./format.js";
import { childPath, nameOf, parentPath } from "./links.js";
import { download, read, subtreeLimits } from "./server.js";
import { fromBase64 } from "./value.js";
import { zip } from "./zip.js";

/** The file with the value of a node that has children. Solr's tools use the same name. */
export const OWN_VALUE = "zknode.data";
/** Every browser passes so many arguments to a function. */
const ARGUMENTS_MAX = 8192;

/** @typedef {{ scheme: string, id: string, perms: string }[]} Grants */
/** @typedef {{ path: string, data?: string | null, dataBase64?: string, acl: Grants }} Exported */

/**
 * @param {string} path
 * @param {boolean} mixed whether other clients may change the subtree meanwhile
 * @returns {Promise<Exported[]>} parents before their children
 */
async function readSubtree(path, mixed) {
  /** @type {string} */
  const text = await (await download("export", { path, mixed })).text();
  return text.trimEnd().split("\n").slice(1, -1).map((line) => JSON.parse(line));
}

/**
 * Returns an archive with one folder, or with one file if the node has no children.
 * @param {string} root
 * @param {boolean} mixed
 */
export async function archiveOf(root, mixed) {
  const nodes = await readSubtree(root, mixed);
  const parents = new Set(nodes.slice(1).map(({ path }) => parentPath(path)));
  return zip(nodes.flatMap(({ path, data, dataBase64 }) => {
    const name = root === "/" ? childPath(nameOf(root), path.slice(1)).replace(/\/$/, "") : path.slice(root.lastIndexOf("/") + 1);
    // On Windows, a backslash could lead out of the folder.
    if (name.includes("\\") || nameOf(path) === OWN_VALUE) throw new Error(`The name of ${path} does not suit a plain file. Download the subtree as an export.`);
    const content = dataBase64 === undefined ? new TextEncoder().encode(data ?? "") : fromBase64(dataBase64);
    if (!parents.has(path)) return [[name, content]];
    return content.length > 0 ? [[`${name}/${OWN_VALUE}`, content]] : [];
  }));
}

/** The export of a folder has its files in Base64, which takes four bytes for three. */
const folderBytesMax = () => Math.floor((subtreeLimits().bytes * 3) / 4 / 100_000) * 100_000;

export const folderLimits = () => `${counted(subtreeLimits().nodes, "file", "files")} with ${bytes(folderBytesMax())} in all, less the space for their paths and ACLs`;

/**
 * Returns an export that puts the files of a folder at `root`. Files have no ACLs, and folders no values. So existing nodes keep
 * theirs, and each new node gets the ACL of its parent.
 * @param {File[]} files
 * @param {string} root
 * @returns {Promise<Blob>}
 */
export async function exportOf(files, root) {
  const size = files.reduce((sum, file) => sum + file.size, 0);
  const tooLarge = () => new Error(`The folder has ${counted(files.length, "file", "files")} with ${bytes(size)}. The console takes up to ${folderLimits()}. Upload it in parts.`);
  if (size > folderBytesMax() || files.length > subtreeLimits().nodes) throw tooLarge();
  const { top, acl, present } = await surroundings(root);
  const existing = new Map(present.map((node) => [node.path, node]));
  /** @type {Map<string, Exported>} */
  const nodes = new Map();
  /** @type {(path: string) => Exported} */
  const include = (path) => {
    const inherited = path === top ? acl : include(parentPath(path)).acl;
    const node = nodes.get(path) ?? existing.get(path) ?? { path, data: null, acl: inherited };
    nodes.set(path, node);
    return node;
  };
  for (const file of files) {
    const names = file.webkitRelativePath.split("/").slice(1, file.name === OWN_VALUE ? -1 : undefined);
    const { path, acl: own } = include(names.reduce(childPath, root));
    nodes.set(path, { path, dataBase64: toBase64(new Uint8Array(await file.arrayBuffer())), acl: own });
  }
  const whole = new Blob([{ zebuExport: 2 }, ...nodes.values(), { end: true }].map((line) => `${JSON.stringify(line)}\n`));
  if (whole.size > subtreeLimits().bytes) throw tooLarge();
  return whole;
}

/**
 * Returns the nodes that are `present` at `root`. If there are none, `top` is the first node to create, and `acl` that of its parent.
 * @param {string} root
 * @returns {Promise<{ top: string, acl: Grants, present: Exported[] }>}
 */
async function surroundings(root) {
  /** @type {(error: { code?: string }) => Promise<null> | null} */
  const ifMissing = (error) => (error.code === "NoNode" ? null : Promise.reject(error));
  const present = await readSubtree(root, true).catch(ifMissing).catch((error) => {
    if (error.code !== "TooLarge") throw error;
    throw new Error(`The folder is compared with all that is at ${root} now, and that is more than the console can read at once. Upload its parts to smaller subtrees, or single files with “Upload value” or “New child”.`);
  });
  if (present !== null) return { top: root, acl: [], present };
  for (let top = root; ; top = parentPath(top)) {
    /** @type {{ path: string, acl: import("./revive.js").Acl } | null} */
    const parent = await read("node", { path: parentPath(top), bytes: 0 }).catch(ifMissing);
    if (parent === null) continue;
    if (isMasked(parent.acl)) throw new Error(`The server hides the ACL of ${parent.path} from you, so new znodes cannot get it. Log in as a user who may administer it.`);
    return { top, acl: grantsOf(parent.acl), present: [] };
  }
}

/** @param {Uint8Array} raw */
function toBase64(raw) {
  let letters = "";
  for (let at = 0; at < raw.length; at += ARGUMENTS_MAX) letters += Reflect.apply(String.fromCharCode, null, raw.subarray(at, at + ARGUMENTS_MAX));
  return btoa(letters);
}
