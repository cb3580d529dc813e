// @ts-nocheck
// Starts the page, asks the server every second, and switches between the pages.

import { Activity } from "./activity.js";
import { GAP_MS, WINDOW_MS } from "./chart.js";
import { Clients } from "./clients.js";
import { ask, ignoreDoubleClicks } from "./dialogs.js";
import { element, setAttribute, setText } from "./dom.js";
import { timeOfDay, visible } from "./format.js";
import { parse } from "./links.js";
import { askForLogin, explainWithdrawal, leave } from "./login.js";
import { Nodes } from "./nodes.js";
import { Overview, summary } from "./overview.js";
import { currentUser, isLoginWithdrawn, isSuperuser, otherMemberNames, read, readStatus } from "./server.js";
import { Session } from "./session.js";

const EVERY_MS = 1000;
const TITLES = { overview: "Overview", nodes: "Znodes", clients: "Clients", activity: "Activity", session: "Session" };

const content = document.getElementById("content");
const notice = document.getElementById("notice");
const spoken = document.getElementById("spoken");
const account = document.getElementById("account");
const here = document.getElementById("here");
const pages = { overview: new Overview(), nodes: new Nodes(), clients: new Clients(), activity: new Activity(), session: new Session() };
const history = [];
let page = null;
let status = null;
let lost = null;
/** The last counters that the curves have a point for. */
let latest = null;

/** Shows the page of the current address. */
async function route() {
  const place = parse(location.hash);
  if (place === null) return;
  const name = Object.hasOwn(pages, place.page) ? place.page : "overview";
  const isNew = pages[name] !== page;
  page = pages[name];
  if (isNew) {
    content.replaceChildren(page.element);
    setAttribute(document.body, "data-page", name);
    for (const link of document.querySelectorAll("nav a")) {
      setAttribute(link, "aria-current", link.dataset.page === name && "page");
    }
    page.resume?.();
    if (status) page.update(status, history);
  }
  document.title = `${visible(place.path ?? TITLES[name])} – zebu`;
  await page.show?.(place.path);
}

/** Asks for the status, and once more a second later. */
async function poll() {
  const begun = performance.now();
  const wasLost = lost !== null;
  let answer = null;
  try {
    if (latest === null || Date.now() - latest.time > GAP_MS) await recall();
    answer = await readStatus();
    lost = null;
  } catch {
    lost ??= Date.now();
  }
  if (answer && (await isLoginWithdrawn())) return discardAndLeave({ isWithdrawn: true });
  tell(answer ?? status);
  const wasServing = status?.server.isServing ?? true;
  if (answer) learn(answer);
  if (answer?.server.isServing && (wasLost || !wasServing)) pages.nodes.refresh();
  setTimeout(poll, Math.max(100, EVERY_MS - (performance.now() - begun)));
}

function learn(answer) {
  const before = status;
  status = { ...answer, time: Date.now() };
  history.push(point(latest, status));
  latest = status;
  while (history[0].time < status.time - WINDOW_MS) history.shift();
  const { headline } = summary(status);
  if (before && summary(before).headline !== headline) setText(spoken, headline);
  const { server } = status;
  setText(here, server.id === null ? server.role : `Server ${server.id} · ${server.role}`);
  page.update(status, history);
}

/** Reads the counters that the server has kept, for the time in which the page was closed, asleep or not connected. */
async function recall() {
  const { uptimeMs, points } = await read("history");
  const begin = Date.now() - uptimeMs;
  history.length = 0;
  latest = null;
  for (const [at, reads, readMs, writes, writeMs] of points) {
    const next = {
      time: begin + at, uptimeMs: at, reads: { count: reads, totalMs: readMs }, writes: { count: writes, totalMs: writeMs },
    };
    if (latest) history.push(point(latest, next));
    latest = next;
  }
}

/** Rates and latencies since the previous answer. After a restart or a reset, the counters begin again. */
function point(before, now) {
  const seconds = before && (now.uptimeMs - before.uptimeMs) / 1000;
  const kinds = ["reads", "writes"];
  const isSeries = seconds > 0 && kinds.every((kind) => now[kind].count >= before[kind].count);
  const none = { time: now.time, rates: [null, null], latencies: [null, null] };
  if (!isSeries) return none;
  const count = (kind) => now[kind].count - before[kind].count;
  return {
    time: now.time,
    rates: kinds.map((kind) => count(kind) / seconds),
    latencies: kinds.map((kind) => (count(kind) === 0 ? null : (now[kind].totalMs - before[kind].totalMs) / count(kind))),
  };
}

/** Says what is wrong, as long as it is. */
function tell(state) {
  let text = "";
  if (lost !== null) text = `No answer from this server since ${timeOfDay(lost)}. The page shows the last known state, and asks again every second.\n${remedyForSilence()}`;
  else if (state && !state.server.isServing) text = "This server does not serve clients now. What it shows may be out of date.";
  if (lost === null && state?.warning) text = `${text} ${state.warning[0].toUpperCase()}${state.warning.slice(1)}.`.trim();
  const missing = lost === null ? (state?.members ?? []).filter((member) => member.problem) : [];
  const lines = missing.map(({ id, address, problem }) => visible(`Server ${id}${address ? ` at ${address}` : ""} ${problem}.`));
  if (missing.length > 0 && state.leader === null && state.server.role !== "observer") lines.push("Start a quorum of the servers. zebu status says more.");
  text = [text, ...lines].join("\n").trim();
  if (text !== "" && text !== notice.textContent) setText(spoken, text);
  setText(notice, text);
  setAttribute(notice, "hidden", text === "");
  setAttribute(document.body, "data-state", lost === null ? "connected" : "lost");
}

function remedyForSilence() {
  const others = otherMemberNames().join(", ");
  return visible(`Start the server if it has stopped, or check your connection to it.${others && ` Or open the console of another member: ${others}.`}`);
}

function discardAndLeave(why) {
  pages.nodes.node.editors.clear();
  leave(why);
}

async function askForLogout() {
  const question = [element("p", {}, "An editor has text that is not saved. Logging out discards it.")];
  if (pages.nodes.node.hasUnsavedText && !(await ask("Log out?", question, "Log out", async () => true, { style: "danger" }))) return;
  discardAndLeave({ isWithdrawn: false });
}

account.addEventListener("click", async () => {
  if (currentUser() !== null) return askForLogout();
  if (!(await askForLogin())) return;
  let name = visible(currentUser());
  if (isSuperuser()) name += " (superuser)";
  else if (name === "super") name += " (not a superuser here)";
  setText(account, `Log out ${name}`);
  setText(spoken, `Logged in as ${name}`);
  pages.nodes.forget();
  pages.overview.measure();
  if (page === pages.session) route();
});

document.getElementById("skip").addEventListener("click", (event) => {
  event.preventDefault();
  content.focus();
});

window.addEventListener("hashchange", route);
ignoreDoubleClicks();
route();
poll();
explainWithdrawal();
