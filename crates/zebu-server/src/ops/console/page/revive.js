// Creates a deleted node again from its history. The node is imported, so that it gets its ACL and its version at once.

import { describeAcl, grantsOf, isMasked, LETTERS } from "./acl.js";
import { ask, labelled } from "./dialogs.js";
import { element } from "./dom.js";
import { moment, shellWord, visible, visibleData } from "./format.js";
import { parentPath } from "./links.js";
import { change, currentUser, read } from "./server.js";
import { comparable, fromBase64, parse } from "./value.js";

/** @typedef {{ scheme: string, id: string, permissions: (keyof typeof LETTERS)[] }[]} Acl */
/**
 * An entry of the history. One that only this page has kept has the `acl` and the `kind` of the node that the page deleted.
 * @typedef {object} Entry
 * @property {"create" | "set" | "setAcl" | "delete" | "seen"} action
 * @property {string} zxid
 * @property {number} time
 * @property {number} [version]
 * @property {string | null} [data] in Base64
 * @property {Acl} [acl]
 * @property {string | null} [kind]
 */
/** @typedef {{ version: number, acl?: Acl, kind?: string | null, hadOtherAcl?: boolean, aclOfValue?: Acl }} State */

const EVERYTHING = /** @type {(keyof typeof LETTERS)[]} */ (Object.keys(LETTERS));

/**
 * Asks whether to create the node with the value of `entry`, and does so. Returns whether the node is there.
 * @param {string} path
 * @param {Entry} entry
 * @param {Entry[]} entries the history, newest first
 * @returns {Promise<boolean>}
 */
export async function askForRevival(path, entry, entries) {
  const { version, acl, kind, hadOtherAcl, aclOfValue } = await lastState(path, entry, entries);
  if (kind === "ephemeral") throw new Error("This znode was ephemeral, so only its client can create it again.");
  const parent = await read("node", { path: parentPath(path), bytes: 0 }).catch((error) => {
    if (error.code === "NoNode") throw new Error(`The parent ${parentPath(path)} is missing too. Restore or create it first.`);
    return null;
  });
  const choices = accessChoices(aclOfValue, acl, parent?.acl);
  const isKnown = !hadOtherAcl && choices[0][1] === acl;
  const doubt = hadOtherAcl ? "The ACL was changed between this value and the delete, so the last ACL may not protect the value." : "The ACL that the znode had is not known any more.";
  const had = [aclOfValue && `With this value, it had: ${describeAcl(aclOfValue)}.`, acl && `${hadOtherAcl ? "Before the delete, it" : "It"} had: ${describeAcl(acl)}.`];
  const access = element("select", { required: true },
    isKnown ? null : element("option", { value: "" }, "Choose …"), choices.map(([text], value) => element("option", { value }, text)));
  const value = await parse(fromBase64(entry.data));
  const question = [
    element("p", {}, `The znode is created again with its value of ${moment(entry.time)}, as version ${version}.`),
    element("pre", { tabindex: 0, "aria-label": "Value" }, visibleData(comparable(value, value)[0])),
    isKnown ? null : element("p", { class: "warning" }, `${doubt} Choose who may use it.`),
    labelled("Access", access, had.filter(Boolean).join(" ") || undefined),
    kind ? element("p", { class: "warning" }, "It was a container or had a TTL, and will now stay until it is deleted.") : null,
    element("p", { class: "detail" }, "Its children do not come back, and new sequential children are numbered from 0. To restore those too, run this command, which prints the next one:"),
    element("p", { class: "path" }, visible(`zebu history --from DATA_DIR ${shellWord(path)}`)),
  ];
  const write = () => create(path, entry.data ?? null, choices[Number(access.value)][1], version);
  return (await ask(`Restore ${visible(path)}?`, question, "Restore", write, { isWide: true })) !== null;
}

/**
 * Returns what the node had last, in the life to which `entry` belongs. An older value gets the next version, as by a write.
 * @param {string} path
 * @param {Entry} entry
 * @param {Entry[]} entries
 * @returns {Promise<State>}
 */
async function lastState(path, entry, entries) {
  if (entry.action === "seen") return { ...entry, version: entry.version ?? 0 };
  const end = entries.slice(0, entries.indexOf(entry)).findLastIndex(({ action }) => action === "delete" || action === "create");
  const last = entries.slice(end + 1).find(({ version }) => version !== undefined) ?? entry;
  const acls = await aclChanges(path, entries[end]?.zxid);
  const hadOtherAcl = acls.length > 0 && BigInt(acls[0].zxid) > BigInt(entry.zxid);
  return {
    version: ((last.version ?? 0) + (last === entry ? 0 : 1)) | 0,
    acl: acls[0]?.acl,
    kind: acls.find(({ action }) => action === "create")?.kind,
    hadOtherAcl,
    aclOfValue: hadOtherAcl ? (await aclChanges(path, `0x${(BigInt(entry.zxid) + 1n).toString(16)}`))[0]?.acl : undefined,
  };
}

/**
 * Returns the creations and the changes of the ACL, newest first.
 * @param {string} path
 * @param {string | undefined} before a zxid
 * @returns {Promise<Entry[]>}
 */
async function aclChanges(path, before) {
  /** @type {{ end: string | null, before?: string, versions: Entry[] }} */
  let page = { end: null, before, versions: [] };
  while (page.end === null) page = await read("versions", { path, onlyAcls: true, ...(page.before && { before: page.before }) });
  return page.versions;
}

/**
 * An ACL whose password hashes the server has hidden would lock its users out, and is not offered.
 * @param {Acl | undefined} ofValue
 * @param {Acl | undefined} own
 * @param {Acl | undefined} ofParent
 * @returns {[string, Acl][]}
 */
function accessChoices(ofValue, own, ofParent) {
  /** @type {[string, Acl | undefined][]} */
  const all = [
    ["As with this value", ofValue],
    ["As before the delete", own],
    ["The same as its parent", ofParent],
    ["Only I may do anything", currentUser() === null ? undefined : [{ scheme: "auth", id: "", permissions: EVERYTHING }]],
    ["Everybody may do everything", [{ scheme: "world", id: "anyone", permissions: EVERYTHING }]],
  ];
  return all.flatMap(([text, acl]) => (!acl || isMasked(acl) ? [] : [[text, acl]]));
}

/**
 * @param {string} path
 * @param {string | null} data
 * @param {Acl} acl
 * @param {number} version
 */
async function create(path, data, acl, version) {
  const lines = [{ zebuExport: 2 }, { path, ...(data === null ? { data } : { dataBase64: data }), acl: grantsOf(acl), version }, { end: true }];
  const file = lines.map((line) => `${JSON.stringify(line)}\n`).join("");
  /** @type {import("./preview.js").Plan} */
  const plan = await change("POST", "subtree", { dryRun: true }, file);
  if (plan.firstNodes[0]?.path !== path || plan.created !== 1) throw new Error("Another client has created the znode or deleted its parent meanwhile.");
  if (plan.warnings.length > 0) throw new Error(`Nothing was restored. ${plan.warnings.join(" ")}`);
  /** @type {import("./preview.js").Plan} */
  const done = await change("POST", "subtree", { compared: plan.compared }, file);
  if (done.created === 0) throw new Error("Another client has created the znode meanwhile.");
  return true;
}
