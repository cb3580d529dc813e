// @ts-nocheck
// Edits the ACL of a node or a subtree.

import { askInSteps, option } from "./dialogs.js";
import { button, element, setAttribute } from "./dom.js";
import { counted, visible } from "./format.js";
import { describeAcls } from "./preview.js";
import { change, currentUser, namesUsers } from "./server.js";

export const LETTERS = { read: "r", write: "w", create: "c", delete: "d", administer: "a" };
/** The name of each scheme, and an example of an id. */
const SCHEMES = {
  world: ["Everybody", null],
  auth: ["My login", null],
  digest: ["User with a password", "alice"],
  ip: ["Address or network", "10.0.0.0/8"],
  sasl: ["SASL user", "alice"],
  x509: ["Certificate", "CN=alice"],
};
/** A `sasl` entry names a known user, whichever way that user logs in. */
const WITH_KNOWN_USERS = { digest: ["Other user, with a password", "alice"], sasl: ["Known user, or SASL user", "alice"] };

export const who = ({ scheme, id }) => (scheme === "world" ? "Everybody" : visible(`${scheme}: ${id}`));

export const describePermissions = ({ permissions }) => (permissions.length === 5 ? "everything" : permissions.join(", ") || "nothing");
export const describeAcl = (acl) => acl.map((grant) => `${who(grant)} (${describePermissions(grant)})`).join("; ");

/** Returns whether the server has hidden password hashes. A node with such an ACL would lock its users out. */
export const isMasked = (acl) => acl.some(({ scheme, id }) => scheme === "digest" && id.endsWith(":x"));
/** Returns an ACL as an export has it. */
export const grantsOf = (acl) => acl.map(({ scheme, id, permissions }) => ({ scheme, id, perms: permissions.map((name) => LETTERS[name]).join("") }));

/** Asks for a new ACL, and sets it. Returns whether it was set. */
export async function askForAcl({ path, acl, stat }) {
  const entries = new Set();
  const list = element("div", { class: "grants" });
  const add = (grant) => {
    const entry = fields(grant, () => {
      entries.delete(entry);
      entry.element.remove();
      more.focus();
      list.dispatchEvent(new Event("input", { bubbles: true }));
    });
    entries.add(entry);
    list.append(entry.element);
    return entry;
  };
  const more = button("Add an entry", () => {
    add({ scheme: namesUsers() ? "sasl" : "digest", id: "", permissions: ["read"] }).element.querySelector("select").focus();
    list.dispatchEvent(new Event("input", { bubbles: true }));
  });
  acl.forEach(add);
  const below = element("input", { type: "checkbox", name: "below" });
  let compared = null;
  const send = (dryRun) => {
    const body = JSON.stringify([...entries].map((entry) => entry.read()));
    if (below.checked) return change("PUT", "subtree", { path, ...(dryRun ? { dryRun } : { compared }) }, body);
    return change("PUT", "acl", { path, version: stat.aversion, czxid: stat.czxid, dryRun }, body);
  };
  const review = async () => {
    const preview = await send(true);
    const { loses, acls, nodes } = preview;
    ({ compared } = preview);
    const content = acls ? [...describeAcls(acls, "before"), element("p", {}, `The subtree has ${counted(nodes, "znode", "znodes")}${path === "/" ? " without /zookeeper, which is left alone" : ""}.`)] : [];
    if (loses.length === 0) return acls ? { content, action: "Set on all", style: "main" } : null;
    let consequence = loses.includes("read") ? " Only a client could undo this, because the console would not show you the znode." : "";
    if (loses.includes("administer")) consequence = " You could not undo this, either.";
    const text = `You would no longer be able to ${loses.join(", ")} here.${consequence}`;
    return { content: [element("p", { class: "warning", role: "alert" }, text), ...content], action: "Save anyway", style: "danger" };
  };
  const note = element("p", { class: "detail" }, "Each znode has its own ACL, so this one does not protect the znodes below it. “create” and “delete” are about a znode's children.");
  const all = stat.numChildren > 0 ? option(below, "Replace the ACLs of all znodes below it too") : null;
  return (await askInSteps(`Access to ${visible(path)}`, [note, list, element("div", {}, more), all], "Save", review, () => send(false))) !== null;
}

function fields(grant, remove) {
  const schemes = { ...SCHEMES, ...(namesUsers() && WITH_KNOWN_USERS), ...(!Object.hasOwn(SCHEMES, grant.scheme) && { [grant.scheme]: [visible(grant.scheme), ""] }) };
  const offered = Object.entries(schemes).filter(([name]) => name !== "auth" || currentUser() !== null);
  const scheme = element("select", { "aria-label": "Who" }, offered.map(([value, [text]]) => element("option", { value }, text)));
  const id = element("input", { class: "path", "aria-label": "Name or address", autocomplete: "off", autocapitalize: "none", spellcheck: "false" });
  const password = element("input", { type: "password", "aria-label": "Password", placeholder: "Password", autocomplete: "new-password" });
  const boxes = Object.keys(LETTERS).map((name) => element("input", { type: "checkbox", name, checked: grant.permissions.includes(name) }));
  scheme.value = grant.scheme;
  id.value = grant.scheme === "world" ? "" : grant.id;
  const adapt = () => {
    const [, example] = schemes[scheme.value];
    const isDigest = scheme.value === "digest";
    // An entry of the server has the form user:hash, and needs no password.
    for (const [input, isUsed] of [[id, example !== null], [password, isDigest && !id.value.includes(":")]]) {
      setAttribute(input, "hidden", !isUsed);
      input.required = isUsed;
    }
    id.placeholder = example ?? "";
    // A hash covers the name too, so it fits no other user.
    const [hash, oldHash] = [id.value, grant.id].map((text) => text.split(":")[1]);
    const isWrong = isDigest && id.value !== grant.id && hash !== undefined && (hash === oldHash || !/^[A-Za-z0-9+/]{22,}={0,2}$/.test(hash));
    const hasPassword = scheme.value === "sasl" && id.value !== grant.id && id.value.includes(":");
    if (hasPassword) id.setCustomValidity("Type only the user's name. A password here would be stored, and shown to all who may read the ACL.");
    else id.setCustomValidity(isWrong ? "After the colon, ZooKeeper expects the hash of this user's password. Type only the name, and the password in its own field." : "");
  };
  scheme.addEventListener("input", adapt);
  id.addEventListener("input", adapt);
  adapt();
  const read = () => ({
    scheme: scheme.value,
    id: id.hidden ? { world: "anyone", auth: "" }[scheme.value] : (id.value === grant.id ? grant.id : id.value.trim()),
    perms: boxes.filter((box) => box.checked).map((box) => LETTERS[box.name]).join(""),
    ...(!password.hidden && { password: password.value }),
  });
  const permissions = boxes.map((box) => option(box, box.name));
  return {
    read,
    element: element("fieldset", { "aria-label": "Entry" },
      element("div", { class: "actions" }, scheme, id, password), element("div", { class: "actions" }, permissions, button("Remove", remove, "quiet"))),
  };
}
