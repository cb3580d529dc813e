// One value apart from its subtree: saved as a plain file, replaced with one, or compared with the value of another path.

import { difference, syntaxWarning } from "./compare.js";
import { askInSteps, labelled, pathField } from "./dialogs.js";
import { element, saveFile } from "./dom.js";
import { bytes, visible } from "./format.js";
import { nameOf } from "./links.js";
import { asSeen, change, checkValueSize, download, readNode } from "./server.js";
import { asChosen, isSame, parse, SHOWN_BYTES_MAX } from "./value.js";

/** @typedef {Awaited<ReturnType<typeof readNode>>} Node */

/**
 * Saves the bytes of a value as they are.
 * @param {string} path
 */
export async function downloadValue(path) {
  saveFile(await download("value", { path }), nameOf(path));
}

/**
 * Asks for a file, shows its difference from the value, and writes its bytes as they are.
 * @param {string} path
 * @returns {Promise<Node | null>} the node whose value has been replaced
 */
export function askForValue(path) {
  const file = element("input", { type: "file", required: true });
  /** @type {{ node: Node, raw: Uint8Array }} What is written is what was shown, even if the file changes. */
  let shown;
  const review = async () => {
    checkValueSize(file.files?.[0].size);
    const raw = new Uint8Array(await (file.files?.[0] ?? new Blob()).arrayBuffer());
    const [node, value] = await Promise.all([readNode(path, SHOWN_BYTES_MAX), parse(raw.subarray(0, SHOWN_BYTES_MAX), raw.length > SHOWN_BYTES_MAX)]);
    if (!node.value.isCut && isSame(node.value.raw, raw)) throw new Error("The znode has this value already, so there is nothing to save.");
    shown = { node, raw };
    const warning = value.isCut ? null : syntaxWarning(asChosen(node.value), value);
    const sizes = element("p", {}, `The file's ${bytes(raw.length)} replace the value's ${bytes(node.stat.dataLength)}. The ACL stays.`);
    return {
      content: [sizes, ...(warning ? [warning.element] : []), difference(asChosen(node.value), value, "What saving changes")],
      action: warning ? "Save anyway" : "Save",
      style: warning ? "danger" : "main",
    };
  };
  const write = async () => {
    const { node, raw } = shown;
    await change("PUT", "node", asSeen(node), raw);
    return node;
  };
  return askInSteps(`Upload the value of ${visible(path)}`, [labelled("File", file, "Its bytes become the value as they are.")], "Preview", review, write);
}

/**
 * Asks for a second path, and shows the difference between the two values.
 * @param {string} path
 */
export async function askForComparison(path) {
  const other = pathField({ required: true, value: path });
  /** @type {(of: string) => Promise<Node>} */
  const read = (of) => readNode(of, SHOWN_BYTES_MAX).catch((error) => Promise.reject(new Error(`${of}: ${error.message}`)));
  const review = async () => {
    const [one, another] = await Promise.all([read(path), read(other.value)]);
    const title = visible(`From ${one.path} (−) to ${another.path} (+)`);
    return { content: [element("h3", { class: "path" }, title), difference(asChosen(one.value), another.value, title)], action: "Close", style: "main" };
  };
  await askInSteps(`Compare ${visible(path)}`, [labelled("With the value of", other)], "Compare", review, async () => true);
}
