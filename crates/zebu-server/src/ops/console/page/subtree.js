// @ts-nocheck
// Deletes, downloads and uploads nodes with everything below them.

import { ask, askInSteps, labelled, mixedChoice, option, pathField } from "./dialogs.js";
import { element, saveFile } from "./dom.js";
import { archiveOf, exportOf, OWN_VALUE } from "./folder.js";
import { bytes, counted, shellWord, visible } from "./format.js";
import { childPath, nameOf } from "./links.js";
import { describePlan, listOf } from "./preview.js";
import { change, download, read, readNode, subtreeLimits } from "./server.js";
import { SHOWN_BYTES_MAX } from "./value.js";

const REMARK = "An import deletes nothing.";

/** Asks whether to delete a node with all nodes below it, and does so. Returns whether they are gone. `remember` gets a
 * deleted node that had no children. */
export async function askForDelete(path, stat, remember) {
  const isLeaf = stat.numChildren === 0;
  const question = isLeaf ? [element("p", {}, "The znode and its data are gone for all clients at once.")] : describe(await read("subtree", { path }));
  question.push(element("p", { class: "path" }, visible(path)), ...howToUndo(path, stat));
  const remove = async () => {
    const last = isLeaf ? await readNode(path, SHOWN_BYTES_MAX).catch(() => null) : null;
    await change("DELETE", isLeaf ? "node" : "subtree", { path, version: stat.version, czxid: stat.czxid });
    if (last !== null) remember(last);
    return true;
  };
  return (await ask(isLeaf ? "Delete this znode?" : "Delete this subtree?", question, "Delete", remove, { style: "danger" })) !== null;
}

/** Asks whether to delete all nodes below a node, and does so. Returns whether they are gone. */
export async function askForClearing(path, stat) {
  const fate = { container: "It is a container, so the server will then delete it too.", ttl: "It has a TTL, so the server may then delete it too." };
  const question = [
    ...describe(await read("subtree", { path, onlyBelow: true })),
    element("p", { class: "path" }, visible(childPath(path, "…"))),
    element("p", {}, fate[stat.kind] ?? "The znode itself stays, with its data, ACL and sequence counter."),
    element("p", {}, "To be able to undo it here, download the subtree first."),
  ];
  const remove = () => change("DELETE", "subtree", { path, onlyBelow: true, version: stat.version, czxid: stat.czxid });
  return (await ask("Delete everything below this znode?", question, "Delete", remove, { style: "danger" })) !== null;
}

function describe({ nodes, bytes: size, ephemerals, firstEphemerals }) {
  const summary = element("p", {}, `This deletes ${counted(nodes, "znode", "znodes")} with ${bytes(size)} of data, and any that are added meanwhile.`);
  if (ephemerals === 0) return [summary, element("p", {}, "None of them is ephemeral.")];
  const warning = `${counted(ephemerals, "znode is", "znodes are")} ephemeral. Running clients may lose locks or registrations without noticing, and only they can create these znodes again.`;
  const named = firstEphemerals.map(({ path, session }) => `${path} (session ${session})`);
  return [summary, element("p", { class: "warning" }, warning), listOf(named, ephemerals, "Ephemeral znodes")];
}

function howToUndo(path, stat) {
  if (stat.kind === "ephemeral") return [element("p", {}, "You cannot undo this: only its client can create an ephemeral znode again.")];
  const simplest = stat.numChildren === 0 ? "To undo it, go to this path again before you reload the page, and click “Show history”." : "To be able to undo it here, download the subtree first.";
  return [
    element("p", {}, `${simplest} Otherwise, run this on a server's data directory before old logs are purged, or on a backup. It prints the zebu restore command that brings the znode back.`),
    element("p", { class: "path" }, visible(`zebu history --from DATA_DIR ${shellWord(path)}`)),
  ];
}

const stated = () => `${bytes(subtreeLimits().bytes)} and ${counted(subtreeLimits().nodes, "znode", "znodes")}`;

/** Saves a subtree as a file. */
export function askForDownload(path) {
  const form = element("select", {}, element("option", {}, "An export, with ACLs"), element("option", { value: "zip" }, "Plain files in a ZIP archive"));
  const mixed = mixedChoice();
  const save = async () => {
    const name = nameOf(path).slice(0, 100);
    if (form.value === "zip") saveFile(await archiveOf(path, mixed.box.checked), `${name}.zip`);
    else saveFile(await download("export", { path, mixed: mixed.box.checked }), `${name}.jsonl`);
    return true;
  };
  const text = `The file has this znode and all znodes below it, except ephemeral ones. It can have up to ${stated()}, and can contain secrets. For the value alone, use “Download value”.`;
  const format = `An export has the format of zebu shell, with password hashes. Plain files have only the values; that of a znode with children is in ${OWN_VALUE}.`;
  return ask(`Download ${visible(path)}`, [element("p", {}, text), labelled("Format", form, format), mixed.field], "Download", save);
}

/** Asks for an export or a folder, shows what importing it would do, and does so. Returns the root of what was imported, or null. */
export async function askForUpload(shown) {
  const file = element("input", { type: "file", required: true, onchange: () => chooseSource(folder) });
  const folder = element("input", { type: "file", webkitdirectory: true, onchange: () => chooseSource(file) });
  const hasFolder = () => folder.files.length > 0;
  const chooseSource = (other) => {
    other.value = "";
    file.required = !hasFolder();
    adapt();
  };
  const adapt = () => {
    keepAcls.disabled = !overwrite.checked || hasFolder();
    keepAcls.checked ||= hasFolder();
  };
  const target = pathField();
  const keepAcls = element("input", { type: "checkbox", name: "keepAcls", checked: true, disabled: true });
  const overwrite = element("input", { type: "checkbox", name: "overwrite", oninput: adapt });
  const root = () => target.value || childPath(shown, folder.files[0].webkitRelativePath.split("/")[0]);
  let content = null;
  let compared = null;
  const send = (more) => change("POST", "subtree", { ...(target.value && !hasFolder() && { path: target.value }), overwrite: overwrite.checked, keepAcls: keepAcls.checked, ...more }, content);
  const review = async () => {
    const files = [...file.files, ...folder.files];
    const size = files.reduce((sum, one) => sum + one.size, 0);
    if (size > subtreeLimits().bytes || files.length > subtreeLimits().nodes) throw new Error(`The console takes up to ${stated()}. Use “import” in zebu shell.`);
    // What is imported is what the preview was made from, even if the file changes.
    content = await (hasFolder() ? await exportOf(files, root()) : files[0]).arrayBuffer();
    const preview = await send({ dryRun: true });
    ({ compared } = preview);
    return { content: describePlan(preview, "before", REMARK), action: "Import", style: "main" };
  };
  const fields = [
    labelled("File", file, `An export from “Download” or from zebu shell, with up to ${stated()}. For one plain file, use “Upload value” or “New child”.`),
    labelled("Or a folder of plain files", folder, "Each file becomes a znode. New znodes get the ACL of their parent."),
    labelled("Path of its top znode", target, `If this is empty, an export goes to the path that it names, and a folder to ${visible(childPath(shown, "FOLDER"))}. Missing parents are created.`),
    option(overwrite, "Overwrite znodes that differ"),
    option(keepAcls, "Leave the ACLs of existing znodes alone"),
  ];
  const done = await askInSteps("Upload a subtree", fields, "Preview", review, () => send(overwrite.checked ? { compared } : { merge: true }));
  if (done === null) return null;
  await ask(`The ${hasFolder() ? "folder" : "file"} is imported`, describePlan(done, "after", REMARK), "Close", async () => true, { isWide: true });
  return hasFolder() ? root() : done.path;
}
