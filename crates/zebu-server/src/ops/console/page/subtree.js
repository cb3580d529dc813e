// @ts-nocheck
// Downloads and uploads nodes with everything below them.

import { ask, askInSteps, labelled, mixedChoice, option, pathField } from "./dialogs.js";
import { element, saveFile } from "./dom.js";
import { archiveOf, exportOf, folderLimits, OWN_VALUE } from "./folder.js";
import { bytes, counted, visible } from "./format.js";
import { childPath, nameOf } from "./links.js";
import { describePlan } from "./preview.js";
import { change, download, subtreeLimits } from "./server.js";

const REMARK = "An import deletes nothing.";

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
    if (!hasFolder() && file.files[0].size > subtreeLimits().bytes) throw new Error(`The file has ${bytes(file.files[0].size)}, and the console takes up to ${stated()}. Use “import” in zebu shell.`);
    // What is imported is what the preview was made from, even if the file changes.
    content = await (hasFolder() ? await exportOf([...folder.files], root()) : file.files[0]).arrayBuffer();
    const preview = await send({ dryRun: true });
    ({ compared } = preview);
    return { content: describePlan(preview, "before", REMARK), action: "Import", style: "main" };
  };
  const fields = [
    labelled("File", file, `An export from “Download” or from zebu shell, with up to ${stated()}. For one plain file, use “Upload value” or “New child”.`),
    labelled("Or a folder of plain files", folder, `Up to ${folderLimits()}. Each file becomes a znode. New znodes get the ACL of their parent.`),
    labelled("Path of its top znode", target, `If this is empty, an export goes to the path that it names, and a folder to ${visible(childPath(shown, "FOLDER"))}. Missing parents are created.`),
    option(overwrite, "Overwrite znodes that differ"),
    option(keepAcls, "Leave the ACLs of existing znodes alone"),
  ];
  const done = await askInSteps("Upload a subtree", fields, "Preview", review, () => send({ compared, merge: !overwrite.checked }));
  if (done === null) return null;
  await ask(`The ${hasFolder() ? "folder" : "file"} is imported`, describePlan(done, "after", REMARK), "Close", async () => true, { isWide: true });
  return hasFolder() ? root() : done.path;
}
