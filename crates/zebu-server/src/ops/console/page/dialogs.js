// Questions to the user: the login, the properties of a new node, and whether to delete one.

import { element, setAttribute, setText } from "./dom.js";
import { counted, visible } from "./format.js";
import { childPath } from "./links.js";
import { change, logIn } from "./server.js";

let names = 0;

/** Shows a dialog with a form. `act` does the work, and may throw an error to show. Returns its result, or null if cancelled. */
function ask(title, fields, action, act, style = "main") {
  return new Promise((resolve) => {
    let result = null;
    const problem = element("p", { class: "problem", role: "alert", hidden: true });
    const submit = element("button", { type: "submit", class: style }, action);
    const cancel = element("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
    const work = async (event) => {
      event.preventDefault();
      submit.disabled = true;
      setAttribute(problem, "hidden", true);
      try {
        result = await act();
        dialog.close();
      } catch (error) {
        setText(problem, error.message);
        setAttribute(problem, "hidden", false);
        submit.disabled = false;
      }
    };
    const id = `title-${(names += 1)}`;
    const form = element("form", { onsubmit: work }, element("h2", { id }, title), fields, problem,
      element("div", { class: "actions" }, submit, cancel));
    const dialog = element("dialog", { "aria-labelledby": id }, form);
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(result);
    });
    document.body.append(dialog);
    dialog.showModal();
  });
}

const labelled = (text, field, note) => element("label", {}, element("span", {}, text), field, note && element("small", {}, note));

function choice(label, options) {
  const select = element("select", {}, Object.entries(options).map(([value, text]) => element("option", { value }, text)));
  return { select, field: labelled(label, select) };
}

/** Asks for user and password. Returns what the server says about them, or null. */
export function askForLogin() {
  const user = element("input", { name: "username", autocomplete: "username", required: true, autocapitalize: "none", spellcheck: "false" });
  const password = element("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const isOpen = location.protocol === "http:" && !["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const note = "The same user and password as with “addauth digest” in a client. What you may change is decided by the ACL of each node.";
  const fields = [
    element("p", { class: "detail" }, note),
    labelled("User", user),
    labelled("Password", password),
  ];
  if (isOpen) fields.push(element("p", { class: "warning" }, "This connection is not encrypted. Others on the network can read the password."));
  return ask("Log in", fields, "Log in", () => logIn(user.value, password.value));
}

/** Asks for the properties of a new node, and creates it. Returns its path, or null. */
export function askForNode(parent) {
  const name = element("input", { required: true, autocomplete: "off", autocapitalize: "none", spellcheck: "false", class: "path" });
  const data = element("textarea", { rows: 5, spellcheck: "false" });
  const kind = choice("Kind", {
    persistent: "Stays until it is deleted",
    sequential: "Stays, with a number after its name",
    container: "Container: deleted after its last child",
  });
  const access = choice("Access", {
    open: "Everybody may do everything",
    readable: "Everybody may read, I may do everything",
    own: "Only I may do anything",
  });
  const create = async () => {
    const answer = await change("POST", {
      path: childPath(parent, name.value), kind: kind.select.value, access: access.select.value,
    }, new TextEncoder().encode(data.value));
    return answer.path;
  };
  const fields = [labelled("Name", name), labelled("Data", data), kind.field, access.field];
  return ask(`New node below ${visible(parent)}`, fields, "Create", create);
}

/** Asks whether to delete a node, and deletes it. Returns whether it is gone. */
export async function askForDelete(path, stat) {
  if (stat.numChildren > 0) {
    const text = `This node has ${counted(stat.numChildren, "child", "children")}. Delete them first: ZooKeeper deletes only nodes without children.`;
    await ask("Not empty", [element("p", {}, text)], "Understood", async () => true);
    return false;
  }
  const question = [element("p", {}, "The node and its data are gone for all clients at once."),
    element("p", { class: "path" }, visible(path)), ...howToUndo(path, stat)];
  const remove = async () => {
    await change("DELETE", { path, version: stat.version });
    return true;
  };
  return (await ask("Delete this node?", question, "Delete", remove, "danger")) === true;
}

function howToUndo(path, stat) {
  if (stat.kind === "ephemeral") return [element("p", {}, "You cannot undo this: only its client can create an ephemeral node again.")];
  const word = /^[\w/.-]+$/.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
  return [
    element("p", {}, "To undo it, run this on a server's data directory before old logs are purged, or on a backup. It prints the zebu restore command that brings the node back."),
    element("p", { class: "path" }, visible(`zebu history --from DATA_DIR ${word}`)),
  ];
}
