// Asks for the properties of a new node, and creates it with its missing parents.

import { describeAcl } from "./acl.js";
import { askInSteps, labelled } from "./dialogs.js";
import { element, setText } from "./dom.js";
import { visible } from "./format.js";
import { childPath, parentPath } from "./links.js";
import { change, currentUser, mustBeNamed, read } from "./server.js";

/**
 * A node from which a new one can inherit its ACL. It has only its path if the visitor may not read it.
 * @typedef {{ path: string, acl?: import("./revive.js").Acl, stat?: { czxid: string, aversion: number }, refusals?: Record<string, string | null> }} Ancestor
 */

/**
 * Returns the nearest node above `path` that exists.
 * @param {string} path
 * @returns {Promise<Ancestor>}
 */
export async function nearestAncestor(path) {
  const above = parentPath(path);
  return read("node", { path: above, bytes: 0 }).catch((error) => {
    if (error.code === "NoNode" && above !== "/") return nearestAncestor(above);
    if (error.code === "NoAuth") return { path: above };
    throw error;
  });
}

/** @param {Ancestor} ancestor */
const aclOf = ({ path, acl }) => `${visible(path)} has: ${acl ? describeAcl(acl) : "an ACL that you may not read"}`;

/**
 * @param {string} label
 * @param {Record<string, string>} options
 */
function choice(label, options) {
  const select = element("select", {}, Object.entries(options).map(([value, text]) => element("option", { value }, text)));
  return { select, field: labelled(label, select) };
}

/**
 * Returns the path below the parent for what was typed. A URL is one name, encoded as Java's URLEncoder does it.
 * @param {string} typed
 */
function namesOf(typed) {
  const [, above = typed, url] = /^((?:[^/:]*\/)*)([^/:]+:\/\/.*)$/.exec(typed) ?? [];
  const encoded = url && new URLSearchParams({ url }).toString().slice("url=".length);
  return { path: [...above.split("/"), encoded].filter(Boolean).join("/"), encoded };
}

/**
 * Returns the new path, or null.
 * @param {string} parent the typed name follows this path
 * @param {Ancestor} expected whose ACL the dialog proposes
 * @param {string} proposal for the name
 * @returns {Promise<string | null>}
 */
export function askForNode(parent, expected, proposal = "") {
  const name = element("input", { required: true, autocomplete: "off", autocapitalize: "none", spellcheck: "false", class: "path", value: proposal });
  const stored = element("p", { class: "detail path", role: "status" });
  const path = () => childPath(parent, namesOf(name.value.trim()).path);
  const showPath = () => {
    const number = kind.select.value === "sequential" ? ", followed by a number" : "";
    const url = namesOf(name.value.trim()).encoded ? ". The URL becomes one name, encoded as Dubbo does it." : "";
    setText(stored, name.value.trim() === "" ? "" : `New path: ${visible(path())}${number}${url}`);
  };
  const data = element("textarea", { rows: 5, spellcheck: "false", autocapitalize: "none" });
  const file = element("input", { type: "file", onchange: () => {
    data.disabled = Boolean(file.files?.[0]);
    name.value ||= file.files?.[0]?.name ?? "";
    showPath();
  } });
  const kind = choice("Kind", {
    persistent: "Stays until it is deleted",
    sequential: "Stays, with a number after its name",
    container: "Container: deleted after its last child",
  });
  const access = choice("Access", {
    parent: "The same as its parent",
    open: "Everybody may do everything",
    ...(currentUser() !== null && { readable: "Everybody may read, I may do everything", own: "Only I may do anything" }),
  });
  const inherited = element("small", {}, aclOf(expected));
  access.field.append(inherited);
  if (mustBeNamed()) access.field.append(element("small", {}, "From this machine, you cannot change a znode again that is open to everybody, or give it children."));
  for (const field of [name, kind.select]) field.addEventListener("input", showPath);
  showPath();

  let ancestor = expected;
  // A name with slashes can lead below another znode, and an ACL can change while the visitor types.
  const review = async () => {
    if (access.select.value !== "parent") return null;
    ancestor = await nearestAncestor(path());
    setText(inherited, aclOf(ancestor));
    if (JSON.stringify(ancestor.acl ?? ancestor.path) === JSON.stringify(expected.acl ?? expected.path)) return null;
    const warning = `The new znode gets the ACL of its nearest ancestor, which is not the one that this dialog showed first. ${aclOf(ancestor)}`;
    return { content: [element("p", { class: "warning" }, warning)], action: "Create with this ACL", style: "danger" };
  };
  const create = async () => {
    const seen = ancestor.stat && { czxid: ancestor.stat.czxid, aversion: ancestor.stat.aversion };
    const parameters = { path: path(), kind: kind.select.value, access: access.select.value, parents: true, ...seen };
    return (await change("POST", "node", parameters, file.files?.[0] ?? new TextEncoder().encode(data.value))).path;
  };
  const fields = [labelled("Name", name, "With a name such as app/db/url, missing parents are created too, with the same access."), stored, labelled("Data", data),
    labelled("Or a file with the data", file), kind.field, access.field];
  return askInSteps(`New znode below ${visible(parent)}`, fields, "Create", review, create);
}
