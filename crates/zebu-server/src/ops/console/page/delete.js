// Deletes a node, a subtree, or all that is below a node. A confirmation covers the nodes that its preview has counted.

import { ask, newcomersChoice, orNewPreview } from "./dialogs.js";
import { element } from "./dom.js";
import { bytes, counted, shellWord, visible } from "./format.js";
import { childPath } from "./links.js";
import { listOf } from "./preview.js";
import { change, read, readNode } from "./server.js";
import { SHOWN_BYTES_MAX } from "./value.js";

/** @typedef {{ czxid: string, numChildren: number, kind: "ephemeral" | "container" | "ttl" | null }} Stat */
/** @typedef {{ nodes: number, bytes: number, ephemerals: number, firstEphemerals: { path: string, session: string }[], compared: string }} Preview */

/** A changed value is no conflict for a delete, and the `czxid` tells the node from one that has replaced it. */
const ANY_VERSION = -1;
const DOWNLOAD_FIRST = "To be able to undo it here, download the subtree first.";
/** @type {Record<string, string>} What becomes of a node without children. */
const FATES = { container: "It is a container, so the server will then delete it too.", ttl: "It has a TTL, so the server may then delete it too." };

/**
 * Asks whether to delete a node with all nodes below it, and does so. Returns whether they are gone.
 * @param {string} path
 * @param {Stat} stat
 * @param {(node: Awaited<ReturnType<typeof readNode>>) => void} remember gets a deleted node that had no children
 * @returns {Promise<boolean>}
 */
export async function askForDelete(path, stat, remember) {
  if (stat.numChildren > 0) return askForMany("Delete this subtree?", { path }, howToUndo(path, stat));
  const remove = async () => {
    const last = await readNode(path, SHOWN_BYTES_MAX).catch(() => null);
    const outcome = await change("DELETE", "node", { path, version: ANY_VERSION, czxid: stat.czxid })
      .catch((error) => (error.code === "NotEmpty" ? error : unlessGone(path, error)));
    if (last !== null && !(outcome instanceof Error)) remember(last);
    return outcome;
  };
  const question = [element("p", {}, "The znode and its data are gone for all clients at once."), ...howToUndo(path, stat)];
  const outcome = await ask("Delete this znode?", question, "Delete", remove, { style: "danger" });
  if (!(outcome instanceof Error)) return outcome !== null;
  // The node has got children since the question.
  const remarks = [...howToUndo(path, { ...stat, numChildren: 1 }), element("p", { class: "problem", role: "alert" }, outcome.message)];
  return askForMany("Delete this subtree?", { path }, remarks);
}

/**
 * Asks whether to delete all nodes below a node, and does so. Returns whether they are gone.
 * @param {string} path
 * @param {Stat} stat
 */
export function askForClearing(path, stat) {
  return askForMany("Delete everything below this znode?", { path, onlyBelow: true }, [
    element("p", { class: "path" }, visible(childPath(path, "…"))),
    element("p", {}, FATES[stat.kind ?? ""] ?? "The znode itself stays, with its data, ACL and sequence counter."),
    element("p", {}, DOWNLOAD_FIRST),
  ]);
}

/**
 * @param {string} title
 * @param {{ path: string, onlyBelow?: true }} extent
 * @param {HTMLElement[]} remarks follow the preview
 */
async function askForMany(title, extent, remarks) {
  const shown = element("div", { class: "preview" });
  const newcomers = newcomersChoice("delete");
  let compared = "";
  let czxid = "";
  const renew = async () => {
    ({ czxid } = (await read("node", { path: extent.path, bytes: 0 })).stat);
    /** @type {Preview} */
    const preview = await read("subtree", extent);
    ({ compared } = preview);
    shown.replaceChildren(...describe(preview));
  };
  const remove = () => change("DELETE", "subtree", { ...extent, version: ANY_VERSION, czxid, ...(!newcomers.box.checked && { compared }) })
    .catch((error) => unlessGone(extent.path, error));
  await renew();
  return (await ask(title, [shown, ...remarks, newcomers.field], "Delete", () => orNewPreview(remove, renew), { style: "danger" })) !== null;
}

/**
 * Throws the error of a delete, unless another client has been faster and has deleted the whole.
 * @param {string} path
 * @param {Error & { code?: string }} error
 */
async function unlessGone(path, error) {
  const isGone = error.code === "NoNode" && (await read("node", { path, bytes: 0 }).catch((now) => now)).code === "NoNode";
  if (!isGone) throw error;
  return true;
}

/** @param {Preview} preview */
function describe({ nodes, bytes: size, ephemerals, firstEphemerals }) {
  const summary = element("p", {}, `This deletes ${counted(nodes, "znode", "znodes")} with ${bytes(size)} of data.`);
  if (ephemerals === 0) return [summary, element("p", {}, "None of them is ephemeral.")];
  const warning = `${counted(ephemerals, "znode is", "znodes are")} ephemeral. Running clients may lose locks or registrations without noticing, and only they can create these znodes again.`;
  const named = firstEphemerals.map(({ path, session }) => `${path} (session ${session})`);
  return [summary, element("p", { class: "warning" }, warning), listOf(named, ephemerals, "Ephemeral znodes")];
}

/**
 * @param {string} path
 * @param {Stat} stat
 */
function howToUndo(path, stat) {
  const named = element("p", { class: "path" }, visible(path));
  if (stat.kind === "ephemeral") return [named, element("p", {}, "You cannot undo this: only its client can create an ephemeral znode again.")];
  const simplest = stat.numChildren === 0 ? "To undo it, go to this path again before you reload the page, and click “Show history”." : DOWNLOAD_FIRST;
  return [
    named,
    element("p", {}, `${simplest} Otherwise, run this on a server's data directory before old logs are purged, or on a backup. It prints the zebu restore command that brings the znode back.`),
    element("p", { class: "path" }, visible(`zebu history --from DATA_DIR ${shellWord(path)}`)),
  ];
}
