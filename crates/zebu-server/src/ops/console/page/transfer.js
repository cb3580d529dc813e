// Copies and moves a node with everything below it. A move to another name in the same parent renames it.

import { ask, askInSteps, labelled, mixedChoice, newcomersChoice, pathField } from "./dialogs.js";
import { element } from "./dom.js";
import { visible } from "./format.js";
import { describePlan } from "./preview.js";
import { change } from "./server.js";

/** @typedef {import("./preview.js").Plan} Plan */
/** @typedef {[text: string, parameters: { merge?: true, overwrite?: true, keepAcls?: true }]} Choice */

/** @type {Choice} */
const NEW_TARGET = ["Stop, and change nothing", {}];
/** @type {Record<"copy" | "move", { title: string, action: string, done: string, remark: string, choices: Choice[] }>} */
const KINDS = {
  copy: {
    title: "Copy",
    action: "Copy",
    done: "The subtree is copied",
    remark: "A copy deletes nothing.",
    choices: [
      NEW_TARGET,
      ["Add only the missing znodes", { merge: true }],
      ["Overwrite data, and leave ACLs alone", { overwrite: true, keepAcls: true }],
      ["Overwrite data and ACLs", { overwrite: true }],
    ],
  },
  move: {
    title: "Move or rename",
    action: "Move",
    done: "The subtree is moved",
    remark: "For clients, the old znodes are deleted, and their history stays at the old paths.",
    choices: [NEW_TARGET, ["Move into it, unless a znode there differs", { merge: true }]],
  },
};

/**
 * Asks for the target, shows what would happen, and does it. Returns the target, or null.
 * @param {"copy" | "move"} kind
 * @param {string} path
 * @returns {Promise<string | null>}
 */
export async function askForTransfer(kind, path) {
  const { title, action, done, remark, choices } = KINDS[kind];
  const target = pathField({ required: true, value: kind === "copy" ? `${path}-copy` : path });
  const existing = element("select", {}, choices.map(([text]) => element("option", {}, text)));
  const mixed = mixedChoice();
  const newcomers = newcomersChoice("move");
  const chosen = () => choices[existing.selectedIndex][1];
  /** @type {(more: object) => Promise<Plan>} */
  const send = (more) => change("POST", kind, { path, to: target.value, mixed: mixed.box.checked, ...chosen(), ...more });
  // A copy that overwrites nothing cannot destroy what the preview has not shown, and a busy subtree would never match its preview.
  const keepsToPreview = () => (kind === "move" ? !newcomers.box.checked : chosen().overwrite);
  /** @type {string | undefined} */
  let compared;
  const review = async () => {
    const plan = await send({ dryRun: true });
    ({ compared } = plan);
    const later = keepsToPreview() ? "" : " Znodes that are added to the source before you confirm are included.";
    return { content: describePlan(plan, "before", remark + later), action, style: "main" };
  };
  const fields = [
    labelled("New path", target, "The whole path, with the znode's own name. Znodes keep their data, ACLs, kinds, versions and sequence counters. Missing parents get the ACL of their nearest ancestor."),
    labelled("If that path exists", existing),
    (kind === "copy" ? mixed : newcomers).field,
  ];
  /** @type {Plan | null} */
  const result = await askInSteps(`${title} ${visible(path)}`, fields, "Preview", review, () => send(keepsToPreview() ? { compared } : {}));
  if (result !== null) await ask(done, describePlan(result, "after", remark), "Close", async () => true, { isWide: true });
  return result?.path ?? null;
}
