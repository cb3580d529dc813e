"""Known users work in the console from another machine, in both browsers, while users and the leader change."""

import threading

import browser as chromium
import marionette
import pytest
from check import LOOKS, Server
from client import Client
from daily import SUPERUSER, attach_folder, choose, node
from editing import IS_LOGGED_OUT, Visit
from truth import DIALOG_PROBLEM, FIRST_PATH, as_superuser, reading
from waiting import PATIENCE_SECONDS

from site_of_test import JAAS, LOGIN, REQUIRED, SPARE_PORT

# The tests have a network of their own. The server takes this address of it for another machine.
ELSEWHERE = "192.0.2.1"
SUPER_DIGEST = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=\n"
# So much data takes about a hundred transactions.
FILES, FILE_BYTES = 100, 100_000


@pytest.fixture(params=["chromium", "firefox"])
def browser(request, site, monkeypatch):
    # Members on one host find each other's client ports only in these lines.
    ports = enumerate(site.ensemble.ports, 1)
    members = "".join(f"server.{sid}=127.0.0.1:{port + 1}:{port + 2};{port}\n" for sid, port in ports)
    admin = f"admin.enableServer=true\nadmin.serverPort={SPARE_PORT}\n"
    site.configure(f"{REQUIRED}{SUPER_DIGEST}{members}clientPortAddress=0.0.0.0\n", admin)
    monkeypatch.setattr(chromium, "FLAGS", [*chromium.FLAGS, f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {ELSEWHERE}"])
    with marionette.Firefox() if request.param == "firefox" else chromium.Browser() as opened:
        opened.look(*LOOKS["light"])
        opened.open(f"http://{ELSEWHERE}:{SPARE_PORT}/console/")
        opened.wait("the page is ready", IS_LOGGED_OUT)
        yield opened
        assert not opened.problems


def visit_first_member(site, browser):
    first, *others = (Server(f"{sid}:0:{SPARE_PORT}:{port}") for sid, port in enumerate(site.ensemble.ports, 1))
    return Visit(browser, first, others, {"light": LOOKS["light"]}, lambda _browser: None, SUPERUSER)


def log_in(visit):
    visit.log_in(*LOGIN.split(":"))
    visit.sees("#account", "Log out shop")
    assert not visit.browser.run("fetch('data/status').then((answer) => answer.json()).then(({ isHere }) => isHere)")


def test_load_of_a_member_that_names_no_paths_comes_first(site, browser):
    with visit_first_member(site, browser) as visit:
        for path in ("/quiet", "/busy"):
            visit.client.create(path)
        visit.neighbour.sync()
        as_superuser(visit)
        browser.run("location.hash = '#/activity'")
        with reading(visit.server.client_port, "/quiet", 0.2, LOGIN), reading(visit.port, "/busy", 0.01, LOGIN):
            visit.sees(".activity tbody", "/quiet")
            visit.sees(FIRST_PATH, "server 2 (127.0.0.1): open its console")
        assert "/busy" not in visit.texts(".activity")[0]


def test_removed_user_is_logged_out_and_the_page_is_cleared(site, browser):
    with visit_first_member(site, browser) as visit:
        visit.client.create("/orders", b"private")
        log_in(visit)
        visit.open("/orders")
        visit.sees(".node pre", "private")
        (site.folder / "jaas.conf").write_text(JAAS.replace("user_shop", "user_other"))
        browser.wait("nobody is logged in", IS_LOGGED_OUT)
        visit.sees("dialog", "no longer accepts your login")
        visit.inspect("withdrawn")
        left = browser.run("location.href + document.title + document.body.textContent")
        assert "private" not in left and "orders" not in left


def test_known_user_gets_an_entry_without_a_password_and_never_with_a_wrong_one(site, browser):
    with visit_first_member(site, browser) as visit:
        visit.client.create("/shop", b"granted")
        as_superuser(visit)
        visit.open("/shop")
        visit.press("Edit access")
        visit.press("Remove")
        visit.press("Add an entry")
        visit.fill("fieldset .path", "shop")
        assert visit.texts("fieldset [type=password]:not([hidden])") == []
        visit.inspect("known-user")
        choose(visit, "fieldset select", "Other user, with a password")
        visit.fill("fieldset [type=password]", "mistyped")
        visit.press("Save")
        visit.sees(DIALOG_PROBLEM, "the known user shop has another password")
        choose(visit, "fieldset select", "Known user, or SASL user")
        visit.press("Save")
        visit.closes()
        assert node(visit, "/shop")["acl"] == [{"scheme": "sasl", "id": "shop", "permissions": ["read"]}]
    assert site.zebu("get", "/shop").strip() == "granted"


def confirm_through_an_election(site, visit, action, target):
    """Kills the leader after the first write, and expects the dialog to report the whole work as done."""
    visit.browser.wait("there is a preview", "document.querySelector('dialog .review:not([hidden])')", PATIENCE_SECONDS)
    leader = site.ensemble.leader()
    killed = threading.Event()

    # The whole work can be shorter than a round trip to the browser, so the client's own thread acts.
    def kill_at_the_first_write(path):
        if path == target and not killed.is_set():
            site.ensemble.kill(leader)
            killed.set()

    visit.client.on_event = kill_at_the_first_write
    visit.press(action)
    assert killed.wait(PATIENCE_SECONDS)
    visit.browser.wait("the work has ended", "document.querySelector('dialog form:not([inert])')", PATIENCE_SECONDS)
    visit.sees("dialog", f"Znodes of {target}: {FILES + 1} created")
    visit.press("Close")
    visit.arrives(target)
    site.revive()
    epochs = {int(node(visit, f"{target}/{number}")["stat"]["czxid"], 16) >> 32 for number in range(FILES)}
    first = int(node(visit, target)["stat"]["czxid"], 16) >> 32
    assert max(epochs) > first, "the election came too late"
    client = Client(visit.port, login=LOGIN)
    assert all(client.get(f"{target}/{number}") == b"x" * FILE_BYTES for number in range(FILES))
    client.close()


def visit_as_follower(site, browser):
    while site.ensemble.leader() == site.ensemble.ports[0]:
        site.kill_leader()
        site.revive()
    visit = visit_first_member(site, browser)
    # This client must outlive the leader.
    visit.client, visit.neighbour = visit.neighbour, visit.client
    visit.client.watch_everything()
    return visit


def test_upload_and_move_outlast_a_change_of_leader(site, browser):
    visit = visit_as_follower(site, browser)
    log_in(visit)
    visit.open("/")
    visit.press("Upload")
    attach_folder(visit, {f"uploaded/{number}": FILE_BYTES for number in range(FILES)})
    visit.press("Preview")
    confirm_through_an_election(site, visit, "Import", "/uploaded")

    visit = visit_as_follower(site, browser)
    visit.press("Move or rename")
    visit.fill("dialog .path", "/moved")
    visit.press("Preview")
    confirm_through_an_election(site, visit, "Move", "/moved")
    assert "uploaded" not in site.zebu("ls", "/")
