// Logging in and out. A logout loads the page again, so that nothing is left of what the login could read.

import { ask, labelled } from "./dialogs.js";
import { element } from "./dom.js";
import { checksPasswords, logIn, logOut } from "./server.js";

/** Asks for user and password. Returns what the server says about them, or null. */
export function askForLogin() {
  const user = element("input", { name: "username", autocomplete: "username", required: true, autocapitalize: "none", spellcheck: "false" });
  const password = element("input", { name: "password", type: "password", autocomplete: "current-password", required: true });
  const isOpen = location.protocol === "http:" && !["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const checked = checksPasswords() ? "The server checks them against its list of users." : "This server keeps no list of users, so only the superuser's password can be checked.";
  const note = `The same user and password as with “addauth digest” in a client. ${checked} The ACL of each znode decides what a login may do.`;
  const fields = [
    element("p", { class: "detail" }, note),
    labelled("User", user),
    labelled("Password", password),
  ];
  if (isOpen) fields.push(element("p", { class: "warning" }, "This connection is not encrypted. Others on the network can read the password."));
  return ask("Log in", fields, "Log in", () => logIn(user.value, password.value));
}

/**
 * Forgets the login, and begins again at the overview. The address and the title can have a protected path too.
 * @param {{ isWithdrawn: boolean }} why whether the server has ended the login, and not the visitor
 */
export function leave(why) {
  logOut();
  // The old page stays on the screen for as long as the server does not answer.
  document.body.replaceChildren();
  document.title = "zebu";
  history.replaceState(why, "", "#/");
  location.reload();
}

/** Tells a visitor whom the server has logged out why the page is new. */
export async function explainWithdrawal() {
  if (!history.state?.isWithdrawn) return;
  history.replaceState(null, "");
  const text = "The server no longer accepts your login: the user has been removed, or has another password.";
  await ask("You are logged out", [element("p", {}, text)], "Close", async () => true);
}
