"""Uses the console as people do, in a headless Chromium or Firefox.

Arguments: `timed` for the check that measures a time, `untimed` for the others, `looks` for those of daily.py and truth.py in every
look, or `firefox` for them in that browser; the accessibility checker axe.min.js; and
for each member of an ensemble its server id, the id of its process and the ports of its admin server and for clients, as
ID:PROCESS:PORT:PORT. The superuser is super:secret. The node /many has 10,000 children, and /near has 900 kB.
The last of the followers has received the whole tree after /early was created.
If CONSOLE_PICTURES names a folder, screenshots are saved there.
The program kills the leader. Until then, a client of the leader owns the child of /lock, watches the children of /lock,
and reads below /markup.

Prints one line for each check: `ok WHAT`, or `FAILED WHAT: WHY`.
"""

import functools
import gzip
import json
import os
import signal
import sys
import time
import urllib.error
import urllib.request

import daily
import editing
import truth
from browser import Browser, Failure
from marionette import Firefox

MARKUP = "<img src=x onerror=document.title='owned'><b>bold"
LOOKS = {"light": (1280, 860, "light"), "dark": (1280, 860, "dark"), "phone": (390, 844, "dark", True)}
PAGES = {
    "overview": ("#/", ".largest tbody tr"),
    "nodes": ("#/nodes/many", ".node .stat"),
    "clients": ("#/clients", ".clients h1"),
    "activity": ("#/activity", ".activity tbody a"),
}
# The page asks the server once a second.
NOTICED_WITHIN_SECONDS = 2.5


class Server:
    def __init__(self, text):
        self.id, self.process, self.port, self.client_port = (int(part) for part in text.split(":"))
        self.page = f"http://127.0.0.1:{self.port}/console/"

    def read(self, document, login=None):
        request = urllib.request.Request(f"{self.page}data/{document}", headers={"Authorization": f"digest {login}"} if login else {})
        with urllib.request.urlopen(request, timeout=5) as answer:
            return json.load(answer)

    def create(self, path, data):
        headers = {"Authorization": "digest alice:secret", "Content-Type": "application/octet-stream"}
        request = urllib.request.Request(f"{self.page}data/node?path={path}&access=open", data, headers)
        for _ in range(5):
            try:
                urllib.request.urlopen(request, timeout=20).close()
                return
            except urllib.error.HTTPError as error:
                # A busy server answers 504 before it knows the outcome, and 409 if that attempt has succeeded.
                if error.code == 409:
                    return
        raise Failure(f"{path} cannot be created")


def expect(holds, why):
    if not holds:
        raise Failure(why)


def headline(browser, what, text):
    browser.wait(what, f"document.querySelector('.members h1').textContent === {json.dumps(text)}")


def shows_the_members(browser, server, _others):
    leader = server.read("status")["leader"]
    headline(browser, "the headline names the leader", f"Server {leader} leads")
    browser.wait("all members answer", "document.querySelector('.members .detail').textContent.startsWith('3 of 3 ')")


def shows_many_children(browser, _server, _others):
    browser.run("location.hash = '#/nodes/many'")
    browser.wait("the tree has the node", "document.querySelector('.row[aria-selected=true] .name').textContent === 'many'")
    browser.run("document.querySelector('.tree').focus()")
    browser.press("ArrowRight")
    browser.wait("the node is open", "document.querySelector('[aria-setsize=\"10000\"]')")
    # The last child is directly above the next node on the level of its parent.
    browser.press("End")
    browser.press("ArrowUp")
    last = "[...document.querySelectorAll('.row')].find((row) => row.textContent.startsWith('child-09999'))"
    browser.wait("the end of the list is shown", last)
    rows = browser.run("document.querySelectorAll('.row').length")
    expect(rows < 100, f"{rows} rows are in the page, though only some of them are seen")
    browser.run("document.querySelector('.side input').focus()")
    browser.type("/many/child-05000")
    browser.press("Enter")
    browser.wait("a path is found", "document.querySelector('.node h1').textContent === '/many/child-05000'")


def keeps_the_place_on_a_phone(browser, _server, _others):
    browser.look(*LOOKS["phone"])
    browser.run("location.hash = '#/nodes/many/child-07000'")
    browser.wait("the node is shown", "document.querySelector('.node h1').textContent === '/many/child-07000'")
    browser.click(".back")
    chosen = "document.querySelector('.row[aria-selected=true]')"
    browser.wait("the tree is where it was", f"{chosen}.textContent.startsWith('child-07000') && {chosen}.getBoundingClientRect().top > 0")
    browser.look(*LOOKS["light"])


def shows_markup_as_text(browser, _server, _others):
    browser.run(f"location.hash = '#/nodes/markup/' + encodeURIComponent({json.dumps(MARKUP)})")
    browser.wait("the data is shown", f"document.querySelector('.node pre').textContent === {json.dumps(MARKUP)}")
    browser.wait("the name is in the tree", f"document.querySelector('.row[aria-selected=true] .name').textContent === {json.dumps(MARKUP)}")
    found = browser.run("document.querySelectorAll('main img, .node pre *, .row b').length + (document.title === 'owned')")
    expect(found == 0, "data of a node has become part of the page")


def shows_the_load_of_another_member(browser, _server, _others):
    browser.run("location.hash = '#/activity'")
    paths = "[...document.querySelectorAll('.activity tbody a')].map((link) => link.textContent)"
    browser.wait("the path is shown as text", f"{paths}.includes({json.dumps(f'/markup/{MARKUP}')})")
    browser.wait("the client is shown", "document.querySelector('.activity').textContent.includes('127.0.0.1:')")


def shows_the_owner_and_the_number_of_a_lock(browser, server, _others):
    name = server.read("children?path=/lock")["children"][0]["name"]
    browser.run(f"location.hash = '#/nodes/lock/{name}'")
    owner = f"/^127.0.0.1:[0-9]+, connected to server {server.read('status')['leader']} /"
    browser.wait("the owner is named", f"{owner}.test(document.querySelector('.owner').textContent)")
    number = "document.querySelector('.row[aria-selected=true] .sequence')"
    browser.wait("the name is shortened", f"{number}.previousSibling.scrollWidth > {number}.previousSibling.clientWidth")
    beyond = browser.run(f"{number}.getBoundingClientRect().right - {number}.parentElement.getBoundingClientRect().right")
    expect(beyond < 1, f"{beyond} pixels of the number are hidden")


def shows_child_watches(browser, server, others):
    leader = server.read("status")["leader"]
    browser.open(next(other.page for other in others if other.id == leader) + "#/clients")
    cells = "[...document.querySelector('.clients section:last-child tbody tr').cells].map((cell) => cell.textContent)"
    try:
        browser.wait("the watch is listed", f"{cells}.join() === '/lock,0,1'")
        counts = "[...document.querySelectorAll('.clients td.watches')].map((cell) => cell.textContent)"
        browser.wait("its client has it", f"{counts}.includes('1 (1 child)')")
    finally:
        browser.open(server.page)
        browser.wait("the page is ready", "document.querySelector('.members tbody tr')")


def shows_the_watches_of_a_client(browser, _server, _others):
    browser.run("location.hash = '#/activity'")
    cells = "[...document.querySelectorAll('.activity td.watches')].map((cell) => cell.textContent)"
    browser.wait("the watch on /lock is counted", f"{cells}.includes('1 (1 child)')")


def finds_nodes_by_name(browser, _server, _others):
    browser.run("location.hash = '#/nodes'")
    browser.wait("there is a field", "document.querySelector('.side input')")
    for text, note, count in [("child", "At least 100 ", 100), ("nowhere", "No name ", 0), ("LD-0499", "10 names ", 10)]:
        browser.run("document.querySelector('.side input').focus(); document.activeElement.select()")
        browser.type(text)
        browser.press("Enter")
        browser.wait(f"the search for {text} ends", f"document.querySelector('.found p').textContent.startsWith({json.dumps(note)})")
        expect(browser.run("document.querySelectorAll('.found a').length") == count, f"not {count} links for {text}")
    check_accessibility(browser)
    browser.click(".found a")
    browser.wait("the node is shown", "document.querySelector('.node h1').textContent === '/many/child-04990'")


def shows_largest_lists_and_what_is_near_a_limit(browser, _server, _others):
    browser.run("location.hash = '#/'")
    cells = "[...document.querySelector('.lists tbody tr').cells].map((cell) => cell.textContent)"
    browser.wait("the list is shown", f"{cells}.join(' ') === '/many 10,000 150 kB'")
    row = "document.querySelector('.culprits:not([hidden]) tbody tr').textContent"
    browser.wait("the large node is named", f"{row}.startsWith('/near') && {row}.includes('85 % of jute.maxbuffer')")


def shows_times_with_their_zone(browser, server, _others):
    created = server.read("node?path=/lock")["stat"]["ctime"] // 1000
    for zone, name, hours in [("Asia/Kolkata", "+05:30", 5.5), ("America/Bogota", "-05:00", -5), ("UTC", "UTC", 0)]:
        browser.send("Emulation.setTimezoneOverride", timezoneId=zone)
        expected = time.strftime(f"%Y-%m-%d %H:%M:%S {name}", time.gmtime(created + hours * 3600))
        for path in ["/markup", "/lock"]:
            browser.run(f"location.hash = '#/nodes{path}'")
            browser.wait("the node is shown", f"document.querySelector('.node h1').textContent === '{path}'")
        browser.wait(f"the time is {expected}", f"document.querySelector('.stat').textContent.includes({json.dumps(expected)})")


def unpacks_compressed_values(browser, server, _others):
    noise = os.urandom(100_000).hex()
    values = {
        "json": (gzip.compress(b'{"a":1}'), "gzip: 7 B unpacked", '{"a":1}'),
        "long": (gzip.compress(f"{noise}end".encode()), "gzip: 200 kB unpacked", f"{noise[-20:]}end"),
        "binary": (gzip.compress(b"\0\1\2"), "gzip: 3 B unpacked", "00 01 02"),
        "bomb": (gzip.compress((b"a line " * 100 + b"\n") * 30_000), "gzip: the first 1.0 MB unpacked", "a line"),
        "damaged": (b"\x1f\x8b\x08" + b"\xff" * 20, "gzip: damaged", "1f 8b 08"),
    }
    for name, (value, size, text) in values.items():
        server.create(f"/gzip-{name}", value)
        browser.run(f"location.hash = '#/nodes/gzip-{name}'")
        browser.wait(f"{name}: {size}", f"document.querySelector('.parts .detail').textContent.includes({json.dumps(size)})")
        expect(browser.run(f"document.querySelector('.node pre').textContent.includes({json.dumps(text)})"), f"{name} is not shown")


def refuses_changes_without_login(browser, _server, _others):
    browser.run("location.hash = '#/nodes/data'")
    browser.wait("the data is shown", "document.querySelector('.node pre').textContent === 'before'")
    expect(browser.run("document.querySelector('.node .actions').textContent") == "Download", "there is a button for changes")
    expect("Upload" not in browser.run("document.querySelector('.tools').innerText"), "there is a button for a new value")
    status = browser.run("fetch('data/node?path=/data&version=-1', { method: 'PUT', body: 'x' }).then((answer) => answer.status)")
    expect(status == 401, f"a change without login has status {status}")


def changes_a_node_after_login(browser, server, _others):
    browser.click("#account")
    browser.wait("there is a dialog", "document.querySelector('dialog[open] input')")
    browser.type("alice")
    browser.press("Tab")
    browser.type("secret")
    browser.press("Enter")
    browser.wait("alice is logged in", "document.querySelector('#account').textContent === 'Log out alice'")
    browser.wait("there are buttons for changes", "document.querySelector('.node .actions:not([inert]) .danger')")
    browser.click(".node .actions button")
    browser.wait("the data can be edited", "document.activeElement.tagName === 'TEXTAREA'")
    browser.run("document.activeElement.select()")
    browser.type("after")
    browser.click(".editor .main")
    browser.click(".review .main")
    browser.wait("the new data is shown", "document.querySelector('.node pre').textContent === 'after'")
    expect(server.read("node?path=/data")["stat"]["version"] == 1, "the server does not have the new data")


def creates_and_deletes_a_node(browser, _server, _others):
    browser.click(".node .actions button:nth-child(2)")
    browser.wait("there is a dialog", "document.querySelector('dialog[open] input')")
    browser.type("child")
    browser.press("Enter")
    browser.wait("the new node is shown", "document.querySelector('.node h1').textContent === '/data/child'")
    browser.wait("it can be deleted", "document.querySelector('.node .actions:not([inert]) .danger')")
    browser.run("history.back()")
    browser.wait("the parent is shown", "document.querySelector('.node h1').textContent === '/data'")
    browser.wait("it has actions", "document.querySelector('.node .actions:not([inert]) .danger')")
    browser.click(".node .actions .danger")
    browser.wait("the child is counted", "document.querySelector('dialog[open]')?.textContent.includes('deletes 2 znodes')")
    browser.press("Escape")
    browser.wait("the dialog is closed", "!document.querySelector('dialog[open]')")
    browser.run("history.forward()")
    browser.wait("the child is shown", "document.querySelector('.node h1').textContent === '/data/child'")
    browser.wait("it can be deleted", "document.querySelector('.node .actions:not([inert]) .danger')")
    browser.click(".node .actions .danger")
    browser.wait("there is a question", "document.querySelector('dialog[open] .danger')")
    undo = "zebu history --from DATA_DIR /data/child"
    expect(undo in browser.run("document.querySelector('dialog').textContent"), "the dialog does not say how to undo it")
    browser.click("dialog .danger")
    browser.wait("the parent is shown", "document.querySelector('.node h1').textContent === '/data'")


def is_accessible(browser, page, look):
    address, ready = PAGES[page]
    browser.look(*LOOKS[look])
    browser.run(f"location.hash = {json.dumps(address)}")
    browser.wait(f"{page} is shown", f"document.querySelector({json.dumps(ready)})")
    check_accessibility(browser)


def login_is_accessible(browser, _server, _others):
    browser.look(*LOOKS["light"])
    browser.click("#account")
    browser.wait("nobody is logged in", editing.IS_LOGGED_OUT)
    browser.click("#account")
    browser.wait("there is a dialog", "document.querySelector('dialog[open]')")
    check_accessibility(browser)
    browser.press("Escape")
    browser.wait("the dialog is closed", "!document.querySelector('dialog')")


def check_accessibility(browser):
    # The invisible copy of an editor's text can have a thousand elements.
    findings = browser.run("""axe.run({ exclude: ['.lines'] }, { resultTypes: ['violations'] }).then(({ violations }) => violations.map(
        ({ id, impact, nodes }) => `${id} (${impact}): ${nodes[0].target} ${nodes[0].failureSummary}`))""")
    expect(not findings, "; ".join(findings))


def kill_leader(server: Server, others: list[Server]) -> int:
    """Returns the next leader, as soon as the server knows it."""
    old = server.read("status")["leader"]
    os.kill(next(other.process for other in others if other.id == old), signal.SIGKILL)
    end = time.monotonic() + 30
    new = old
    while new in (old, None):
        expect(time.monotonic() < end, "no other server leads")
        new = server.read("status")["leader"]
        time.sleep(0.02)
    return new


def shows_a_new_leader(browser, server, others):
    browser.run("location.hash = '#/'")
    old = server.read("status")["leader"]
    headline(browser, "the headline names the leader", f"Server {old} leads")
    new = kill_leader(server, others)
    elected = time.monotonic()
    headline(browser, "the headline names the new leader", f"Server {new} leads")
    late = time.monotonic() - elected
    expect(late < NOTICED_WITHIN_SECONDS, f"the page shows the new leader after {late:.1f} s")
    browser.wait("the dead member is shown", "document.querySelector('.members').textContent.includes('not running')")
    remedy = f"/Server {old} at .* does not answer .*: start it, or remove it from the ensemble/"
    browser.wait("a banner has the remedy", f"{remedy}.test(document.querySelector('#notice:not([hidden])').textContent)")


def report(browser, name, run, *arguments):
    begin = time.monotonic()
    try:
        run(browser, *arguments)
        expect(not browser.problems, f"errors in the page: {browser.problems}")
    except Failure as failure:
        shown = browser.run("(document.querySelector('dialog[open]') ?? document.querySelector('.node') ?? document.body)?.innerText")
        print(f"FAILED {name}: {failure}; the page shows {shown!r:.400}", flush=True)
        browser.problems.clear()
    else:
        print(f"ok {name} ({time.monotonic() - begin:.1f} s)", flush=True)


def perform(visit, checks):
    with visit:
        for run in checks:
            report(visit.browser, run.__name__.replace("_", " "), lambda _browser, run=run: visit.perform(run))


def main():
    with open(sys.argv[2], encoding="utf-8") as file:
        checker = file.read()
    servers = [Server(text) for text in sys.argv[3:]]
    leader = servers[0].read("status")["leader"]
    server = next(server for server in servers if server.id != leader)
    others = [other for other in servers if other is not server]
    if sys.argv[1] == "firefox":
        with Firefox() as browser:
            browser.open(server.page)
            looks = {name: LOOKS[name] for name in ("light", "phone")}
            perform(editing.Visit(browser, server, others, looks, lambda _browser: None), daily.CHECKS + truth.NIGHTLY_CHECKS)
        return
    checks = [
        shows_the_members,
        shows_many_children,
        keeps_the_place_on_a_phone,
        shows_markup_as_text,
        shows_the_load_of_another_member,
        shows_the_owner_and_the_number_of_a_lock,
        shows_the_watches_of_a_client,
        finds_nodes_by_name,
        shows_largest_lists_and_what_is_near_a_limit,
        shows_times_with_their_zone,
        unpacks_compressed_values,
        refuses_changes_without_login,
        changes_a_node_after_login,
        creates_and_deletes_a_node,
    ]
    accessibility = [(page, look) for page in PAGES for look in LOOKS]
    with Browser() as browser:
        browser.look(*LOOKS["light"])
        # Logging out loads the page again.
        browser.send("Page.addScriptToEvaluateOnNewDocument", source=checker)
        browser.open(server.page)
        browser.wait("the page is ready", "document.querySelector('.members tbody tr')")

        check = functools.partial(report, browser)
        if sys.argv[1] == "timed":
            check("shows a new leader", shows_a_new_leader, server, others)
            return
        if sys.argv[1] == "looks":
            perform(editing.Visit(browser, server, others, LOOKS, check_accessibility), daily.CHECKS + truth.NIGHTLY_CHECKS)
            return
        for run in checks:
            check(run.__name__.replace("_", " "), run, server, others)
        for page, look in accessibility:
            check(f"{page} is accessible ({look})", is_accessible, page, look)
        check("login is accessible", login_is_accessible, server, others)
        perform(editing.Visit(browser, server, others, LOOKS, check_accessibility), editing.CHECKS)
        # The nightly run has the other looks.
        perform(editing.Visit(browser, server, others, {"light": LOOKS["light"]}, check_accessibility), daily.CHECKS + truth.CHECKS)
        check("shows child watches", shows_child_watches, server, others)
        kill_leader(server, others)
        check("history outlasts an election", editing.history_outlasts_an_election, server, others)


if __name__ == "__main__":
    main()
