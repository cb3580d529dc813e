"""The checks of check.py in which a visitor changes configuration, while a client of another member watches."""

import gzip
import json
import os
import re
import signal
import tempfile
import urllib.parse
from pathlib import Path

from browser import Failure
from client import EPHEMERAL_SEQUENTIAL, Client

MARKUP = "<img src=x onerror=document.title='owned'>"
SETTINGS = (
    '{\n  "database": {\n    "url": "jdbc:postgresql://db-1:5432/orders",\n    "pool": 20\n  },\n'
    '  "timeoutMs": 2500,\n  "features": ["invoices", "refunds"]\n}\n'
)
IS_LOGGED_OUT = "document.querySelector('#account').textContent === 'Log in' && document.querySelector('#here').textContent"
# Pairs of a valid value and a broken one, with the place of the mistake.
MISTAKES = [
    ('{"a": [1, 2]}', '{"a": [1, 2,]}', "line 1, column 13"),
    ('{"a": "\\n"}', '{\n"a": "\\x"}', "line 2, column 7"),
    ("[]", "[] []", "line 1, column 4"),
    ("{}", "{a: 1}", "line 1, column 2"),
    ('<?xml version="1.0"?>\n<a b="1"><!-- c --><d/>&amp;<![CDATA[<]]></a>', "<a>\n<b></a>", "line 2, column 4"),
    ("<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>", '<a url="x&y"/>', "line 1, column 10"),
    ("<?xml version='1.0' encoding='GBK'?><a/>", "<?xml version='1.0' encoding='GBK'?>\n<a>ü</a>", "line 2, column 4"),
    ("<a b='1'/>", "<a\u00a0b='1'/>", "line 1, column 3"),
    ("<a/>", "<a/><b/>", "line 1, column 5"),
]


def same(found, expected, what):
    if found != expected:
        raise Failure(f"{what}: {found!r:.300} instead of {expected!r:.300}")


class Visit:
    """A visitor of one member, and a client of another."""

    def __init__(self, browser, server, others, looks, check_accessibility, login=None):
        self.browser, self.server, self.looks, self.check_accessibility = browser, server, looks, check_accessibility
        self.others, self.port = others, others[0].client_port
        self.client = Client(self.port, login=login)
        self.client.watch_everything()
        self.neighbour = Client(server.client_port, 30_000, login)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.client.close()
        self.neighbour.close()

    def perform(self, check):
        self.browser.run("document.querySelectorAll('dialog').forEach((dialog) => dialog.close())")
        self.browser.look(*self.looks["light"])
        try:
            check(self)
        except OSError as error:
            raise Failure(error) from error
        same(self.browser.run("document.querySelectorAll('img').length"), 0, "images made from text")

    def sees(self, selector, text):
        shown = f"[...document.querySelectorAll({json.dumps(selector)})].filter((found) => found.checkVisibility())"
        self.browser.wait(f"{selector} has {text}", f"{shown}.some((found) => found.textContent.includes({json.dumps(text)}))")

    def texts(self, selector):
        return self.browser.run(f"[...document.querySelectorAll({json.dumps(selector)})].map((found) => found.textContent)")

    def press(self, label):
        """Presses a button with the keyboard."""
        buttons = "[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button')]"
        usable = "found.checkVisibility() && !found.closest('[inert]')"
        button = f"{buttons}.find((found) => found.textContent.startsWith({json.dumps(label)}) && {usable})"
        self.browser.activate(f"there is a button {label}", button, "found.focus(), true", lambda _: self.browser.press("Enter"))

    def fill(self, selector, text):
        field = f"document.querySelector({json.dumps(selector)})"
        self.browser.wait(f"there is {selector}", f"({field}.focus(), {field}.select(), true)")
        self.browser.type(text)

    def closes(self):
        self.browser.wait("the dialog is closed", "!document.querySelector('dialog')")

    def log_in(self, user, password):
        if self.texts("#account") != ["Log in"]:
            self.press("Log out")
            self.browser.wait("nobody is logged in", IS_LOGGED_OUT)
        self.press("Log in")
        self.fill("dialog [name=username]", user)
        self.fill("dialog [name=password]", password)
        self.browser.press("Enter")

    def open(self, path):
        """Opens a node, once the visited member has all writes so far."""
        self.neighbour.sync()
        self.browser.run(f"location.hash = {json.dumps('#/nodes' + urllib.parse.quote(path))}")
        self.arrives(path)

    def arrives(self, path):
        # The actions are inert while the details are those of the previous node.
        shown = f"document.querySelector('.node h1').textContent === {json.dumps(path)}"
        self.browser.wait(f"{path} is shown", f"{shown} && !document.querySelector('.node .actions').inert")

    def edit(self, path, data):
        self.client.create(path, data)
        self.open(path)
        self.press("Edit data")
        self.browser.wait("the data can be edited", "document.activeElement.matches('.editor textarea')")
        self.client.take_events()
        return self.browser.run("document.activeElement.value")

    def review(self, text):
        self.fill(".editor textarea", text)
        self.press("Review and save")
        self.sees(".review", "What saving")

    def save(self, path):
        self.press("Save")
        self.browser.wait("the editor is closed", "!document.querySelector('.editor')")
        same(self.client.take_events(), [path], "the events of a save")
        return self.client.get(path)

    def inspect(self, name):
        """Checks what is shown now in each look."""
        for look, settings in self.looks.items():
            self.browser.look(*settings)
            self.check_accessibility(self.browser)
            boxes = "[...document.querySelectorAll('html, .node, dialog')]"
            same(self.browser.run(f"{boxes}.some((box) => box.scrollWidth > box.clientWidth)"), False, f"too wide ({look})")
            if folder := os.environ.get("CONSOLE_PICTURES"):
                self.browser.picture(f"{folder}/{name}-{look}-{type(self.browser).__name__}.png")
        self.browser.look(*self.looks["light"])


def wrong_password_of_the_superuser_is_no_login(visit):
    visit.log_in("super", "wrong")
    visit.sees("dialog .problem", "not the password of the superuser")
    same(visit.texts("#account"), ["Log in"], "the account")
    visit.press("Cancel")
    visit.closes()
    visit.log_in("super", "secret")
    visit.sees("#account", "super (superuser)")


def saving_shows_the_difference_and_warns_of_broken_json(visit):
    visit.client.create("/orders")
    visit.edit("/orders/settings", SETTINGS.encode())
    visit.review(SETTINGS.replace("2500,", "4000"))
    visit.sees(".review .warning", "valid JSON, and the new one is not: a comma or } is expected (line 7, column 3)")
    same(visit.texts(".diff .removed mark, .diff .added mark"), ["2500,", "4000"], "the marked words")
    same(visit.client.take_events(), [], "the events of a review")
    visit.inspect("editor")
    visit.press("Go to the mistake")
    visit.review(SETTINGS.replace("2500", "4000"))
    same(visit.texts(".review .warning"), [], "the warnings")
    same(visit.save("/orders/settings"), SETTINGS.replace("2500", "4000").encode(), "the value")


def mistakes_and_differences_are_found_in_any_text(visit):
    found = visit.browser.run(f"""import('./syntax.js').then(({{ breakage }}) => {json.dumps(MISTAKES)}.map(
        ([valid, broken]) => [breakage(valid, valid), breakage(broken, 'x'), breakage(valid, broken)?.text.match(/line \\d.*\\d/)[0]]))""")
    same(found, [[None, None, place] for _, _, place in MISTAKES], "the mistakes")
    # The browser's parser judges random JSON, and a table of all prefixes the length of a difference.
    wrong = visit.browser.run(r"""Promise.all([import('./syntax.js'), import('./diff.js')]).then(([{ breakage }, { changes }]) => {
        let seed = 1;
        const random = (count) => (seed = (seed * 48271) % 2147483647) % count;
        const some = (items, most) => Array.from({ length: random(most) }, () => items[random(items.length)]);
        for (let round = 0; round < 20000; round += 1) {
            const text = some(['{', '}', '[', ']', ',', ':', '"a"', '"a":', '1', '0', '-', '.', ' ', 'null', '"', '\\'], 7).join('');
            let isValid = true;
            try { JSON.parse(text); } catch { isValid = false; }
            if (isValid !== (breakage('{}', text) === null)) return text;
            const [one, other] = [some([1, 2, 3], 9), some([1, 2, 3], 9)];
            const steps = changes(one, other);
            const kept = steps.filter(({ from, to }) => from !== null && to !== null);
            const side = (name, list) => `${steps.map((step) => step[name]).filter((at) => at !== null)}` === `${[...list.keys()]}`;
            const longest = one.reduce((above, item) => other.reduce((row, cell, at) =>
                [...row, item === cell ? above[at] + 1 : Math.max(row[at], above[at + 1])], [0]), Array(10).fill(0))[other.length];
            const isRight = side('from', one) && side('to', other) && kept.every(({ from, to }) => one[from] === other[to]);
            if (!isRight || kept.length !== longest) return `${one} ${other}`;
        }
        return null;
    })""")
    same(wrong, None, "an input with a wrong result")


def saving_keeps_the_form_of_a_value(visit):
    forms = {
        "windows": lambda text: b"\xef\xbb\xbf" + text.replace("\n", "\r\n").encode(),
        "mixed": lambda text: re.sub("(b=.)\n", "\\1\r\n", text).replace("c=ä\n", "c=ä\r").encode(),
        "utf-16": lambda text: b"\xff\xfe" + text.replace("\n", "\r\n").encode("utf-16-le"),
        "gzip": lambda text: text.replace("\n", "\r\n").encode(),
    }
    before, after = "a=1\nb=2\nc=ä\nd\ne\n", "a=1\nb=3\nnew\nc=ä\nd\ne\n"
    for name, form in forms.items():
        pack, unpack = (gzip.compress, gzip.decompress) if name == "gzip" else (bytes, bytes)
        same(visit.edit(f"/{name}", pack(form(before))), before, f"the text of {name}")
        visit.review(after)
        same(unpack(visit.save(f"/{name}")), form(after), name)


def editor_shows_the_change_of_another_client_and_keeps_the_text(visit):
    visit.edit("/contested", b"a\nb\n")
    visit.review("a\nmine\n")
    visit.client.set("/contested", f"{MARKUP}\nb\n".encode())
    visit.sees(".conflict .added", MARKUP)
    visit.inspect("conflict")
    visit.client.delete("/contested")
    visit.sees(".conflict", "has deleted this znode")
    visit.client.create("/contested", b"again")
    visit.sees(".conflict", "created it again")
    visit.client.take_events()
    visit.press("Review and save")
    visit.sees(".review .removed", "again")
    same(visit.save("/contested"), b"a\nmine\n", "the value")


def history_compares_values_and_restores_one(visit):
    visit.client.set("/orders/settings", SETTINGS.replace("2500", "4000").replace("db-1", "db-2").encode())
    visit.open("/orders/settings")
    visit.press("Show history")
    visit.sees(".versions .detail", "back to the creation")
    visit.sees(".comparison", "From version 1 to version 2")
    visit.sees(".versions tbody tr:first-child", visit.client.session)
    visit.browser.run("document.querySelector('.versions tbody tr:last-child [name=from]').click()")
    visit.sees(".comparison", "From version 0 to version 2")
    same(visit.texts(".comparison .added mark"), ["2", "4000"], "the marked words")
    visit.browser.run("document.querySelector('.versions').scrollIntoView()")
    visit.inspect("history")
    visit.press("Created")
    visit.sees("dialog pre", SETTINGS)
    visit.press("Close")
    visit.closes()
    visit.client.take_events()
    visit.press("Restore")
    visit.sees("dialog .added", "db-1")
    visit.inspect("restore")
    visit.press("Restore")
    visit.sees(".versions tbody tr:first-child", "Version 3")
    same(visit.texts(".versions :focus"), ["Read again"], "the focus")
    same(visit.client.take_events(), ["/orders/settings"], "the events of a rollback")
    same(visit.client.get("/orders/settings"), SETTINGS.replace("2500", "4000").encode(), "the value")


def lock_shows_its_queue_and_a_session_can_be_ended(visit):
    visit.client.create("/mutex")
    holder, waiter = Client(visit.port, 2000), Client(visit.server.client_port)
    held = holder.create("/mutex/_c_ffe4-lock-", flags=EPHEMERAL_SEQUENTIAL)
    waiter.create("/mutex/_c_01ab-lock-", flags=EPHEMERAL_SEQUENTIAL)
    url = f"dubbo://10.0.0.7:20880/com.example.Orders?version=1.0&note={MARKUP}"
    visit.client.create("/mutex/" + urllib.parse.quote(url, safe=""))
    visit.open("/mutex")
    visit.sees(".children tbody tr:first-child .decoded", url)
    for text in ["_c_ffe4", "first in line", holder.session, "127.0.0.1:"]:
        visit.sees(".children tbody tr:nth-child(2)", text)
    visit.sees(".children tbody tr:nth-child(3)", waiter.session)
    visit.inspect("lock")
    visit.browser.click(".children tbody tr:nth-child(2) td a")
    visit.sees(".session tbody", held)
    visit.inspect("session")
    visit.client.take_events()
    visit.press("End this session")
    visit.press("End it")
    visit.sees(".session", "It has ended")
    same((visit.client.take_events(), holder.ended.wait(20)), ([held], True), "the events, and the end of the holder")
    waiter.close()


def subtree_is_downloaded_deleted_and_uploaded(visit):
    visit.open("/orders/eu/west")
    visit.press("Create this znode")
    visit.sees("dialog", "New znode below")
    visit.press("Create")
    visit.closes()
    owner = Client(visit.port)
    owner.create(f"/orders/eu/{MARKUP}", flags=EPHEMERAL_SEQUENTIAL)
    settings = visit.client.get("/orders/settings")
    with tempfile.TemporaryDirectory() as folder:
        visit.browser.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=folder)
        visit.open("/orders")
        visit.press("Download")
        visit.sees("dialog", "up to 16.8 MB and 32,768 znodes")
        visit.press("Download")
        visit.closes()
        visit.press("Delete")
        visit.sees("dialog", "deletes 5 znodes")
        visit.sees("dialog .listed", MARKUP)
        same(visit.texts("dialog :focus"), ["Cancel"], "the focus")
        visit.inspect("delete")
        visit.client.take_events()
        # The dialog stays until the outcome is known, whatever the visitor presses.
        os.kill(visit.server.process, signal.SIGSTOP)
        try:
            visit.press("Delete")
            for _ in range(2):
                visit.browser.press("Escape")
                visit.sees("dialog[open]", "Working")
        finally:
            os.kill(visit.server.process, signal.SIGCONT)
        visit.closes()
        same(len(visit.client.take_events()), 5, "the events of the delete")
        visit.arrives("/")
        visit.press("Upload")
        visit.sees("dialog", "Upload a subtree")
        field = visit.browser.send("Runtime.evaluate", expression="document.querySelector('[type=file]')")["result"]
        visit.browser.send("DOM.setFileInputFiles", objectId=field["objectId"], files=[str(Path(folder, "orders.jsonl"))])
        visit.press("Preview")
        visit.sees("dialog", "Znodes of /orders: 4 to create")
        same(visit.client.take_events(), [], "the events of a preview")
        visit.inspect("upload")
        visit.press("Import")
        visit.sees("dialog", "Znodes of /orders: 4 created")
        visit.press("Close")
    same(visit.client.get("/orders/settings"), settings, "the value")
    owner.close()


def acl_is_changed_after_a_warning_and_history_is_closed(visit):
    visit.open("/orders/settings")
    visit.press("Show history")
    visit.sees(".versions tbody", "Created")
    visit.press("Edit data")
    visit.sees(".editor", "Review and save")
    visit.log_in("alice", "secret")
    visit.sees("#account", "alice")
    same(visit.texts(".versions tbody tr, .editor"), [], "the superuser's values after the logout")
    visit.open("/orders/settings")
    visit.press("Show history")
    visit.sees(".versions .detail", "only the superuser sees them")
    visit.press("Edit access")
    visit.press("Add an entry")
    visit.fill("fieldset:last-child .path", "bob")
    visit.fill("fieldset:last-child [type=password]", "other")
    visit.browser.click("fieldset [name=administer]")
    visit.press("Save")
    visit.sees("dialog .warning", "no longer be able to administer")
    same(visit.server.read("node?path=/orders/settings")["stat"]["aversion"], 0, "the version of the ACL")
    visit.inspect("acl")
    visit.press("Save anyway")
    visit.sees(".node tbody", "digest: bob:x")


def value_that_no_log_has_can_be_restored_after_an_edit(visit):
    # A fresh tree has the root with its empty data, so no transaction has written that value.
    visit.log_in("super", "secret")
    visit.sees("#account", "(superuser)")
    visit.open("/")
    visit.press("Edit data")
    visit.review("mistake")
    visit.client.take_events()
    visit.save("/")
    visit.press("Show history")
    visit.sees(".versions tbody tr:last-child", "kept only by this page")
    visit.press("Restore")
    visit.sees("dialog .removed", "mistake")
    visit.press("Restore")
    visit.closes()
    same(visit.client.get("/"), b"", "the value")


def history_outlasts_an_election(_browser, server, _others):
    client = Client(server.client_port)
    client.set("/windows", b"in a new epoch")
    client.close()
    page = {"end": None}
    while page["end"] is None:
        before = f"&before={page['before']}" if "before" in page else ""
        page = server.read(f"versions?path=/windows{before}", "super:secret")
    same(([entry["version"] for entry in page["versions"]], page["end"]), ([2, 1, 0], "created"), "the history")


CHECKS = [
    wrong_password_of_the_superuser_is_no_login,
    saving_shows_the_difference_and_warns_of_broken_json,
    mistakes_and_differences_are_found_in_any_text,
    saving_keeps_the_form_of_a_value,
    editor_shows_the_change_of_another_client_and_keeps_the_text,
    history_compares_values_and_restores_one,
    lock_shows_its_queue_and_a_session_can_be_ended,
    subtree_is_downloaded_deleted_and_uploaded,
    acl_is_changed_after_a_warning_and_history_is_closed,
    value_that_no_log_has_can_be_restored_after_an_edit,
]
