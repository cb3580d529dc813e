"""The checks of check.py that the page shows what is true, does only what it showed, and names the cause of a refusal.

They run in both browsers.
"""

import json
import os
import signal
import threading
from contextlib import contextmanager

from client import EPHEMERAL_SEQUENTIAL, GET_DATA, OPEN, Client
from daily import PROTECTED, SUPERUSER, attach, attach_folder, choose, confirm, node, replace, schemes, search, toggle
from editing import IS_LOGGED_OUT, same

FIRST_PATH = ".activity section:nth-child(2) tbody tr:first-child"
DIALOG_PROBLEM = "dialog .problem"


def as_superuser(visit):
    if "(superuser)" not in visit.texts("#account")[0]:
        visit.log_in(*SUPERUSER.split(":"))
        visit.sees("#account", "(superuser)")
        visit.closes()


def create(visit, *paths):
    for path in paths:
        visit.client.create(path)


def children(visit, path):
    visit.neighbour.sync()
    return [child["name"] for child in visit.server.read(f"children?path={path}", SUPERUSER)["children"]]


def cancel(visit):
    visit.press("Cancel")
    visit.closes()


def is_in_view(selector):
    """Returns an expression that is true if nothing covers the middle of an element, and the window shows it."""
    middle = "((box) => document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))(found.getBoundingClientRect())"
    return f"((found) => found.contains({middle}))(document.querySelector({json.dumps(selector)}))"


def press_enter_again(visit):
    """Returns after the page has had the time to act on the key."""
    visit.browser.press("Enter")
    visit.browser.wait("no work is under way", "!document.querySelector('dialog form[inert]')")


@contextmanager
def reading(port, path, pause_seconds, login=None):
    client, has_ended = Client(port, login=login), threading.Event()

    def read():
        while not has_ended.wait(pause_seconds):
            client.call(GET_DATA, path, b"\0")

    thread = threading.Thread(target=read)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()
        client.close()


def double_click_does_not_confirm_the_review_that_it_opens(visit):
    as_superuser(visit)
    visit.edit("/twice", b'{"a": 1}')
    visit.fill(".editor textarea", '{"a": 1')
    # Where the second button appears depends on the fonts, so the check puts both in one place.
    visit.browser.run("""void (document.adoptedStyleSheets = [((sheet) => (sheet.replaceSync(
        '.editor .actions > :first-child { position: fixed; z-index: 9; left: 100px; bottom: 10px; width: 200px }'
    ), sheet))(new CSSStyleSheet())])""")
    try:
        visit.browser.double_click(200, visit.browser.run("innerHeight") - 25)
        visit.sees(".review .warning", "valid JSON")
        same((visit.texts(".review :disabled"), visit.client.get("/twice")), ([], b'{"a": 1}'), "the save, and the value")
    finally:
        visit.browser.run("void (document.adoptedStyleSheets = [])")
    same(visit.save("/twice"), b'{"a": 1', "the value")


def second_enter_does_not_confirm_an_acl_that_locks_out(visit):
    visit.log_in("alice", "secret")
    visit.sees("#account", "alice")
    create(visit, "/lockout")
    visit.open("/lockout")
    visit.press("Edit access")
    toggle(visit, "fieldset [name=administer]")
    visit.press("Save")
    visit.sees("dialog form:not([inert]) .warning", "You could not undo this")
    press_enter_again(visit)
    visit.neighbour.sync()
    same(node(visit, "/lockout")["stat"]["aversion"], 0, "the version of the ACL")
    visit.inspect("lockout")
    cancel(visit)


def logout_leaves_no_path(visit):
    as_superuser(visit)
    create(visit, "/payroll")
    visit.open("/payroll")
    visit.press("Log out")
    visit.browser.wait("nobody is logged in", IS_LOGGED_OUT)
    shown = visit.browser.run(
        "[location.href, document.title, ...[...document.querySelectorAll('h1')].map((one) => one.textContent)]"
    )
    same([text for text in shown if "payroll" in text], [], "what names the path")


def delete_stops_at_a_new_lock_unless_new_znodes_are_accepted(visit):
    as_superuser(visit)
    create(visit, "/retired", "/retired/jobs", "/retired/done")
    visit.open("/retired")
    visit.press("Delete")
    visit.sees("dialog", "None of them is ephemeral")
    lock = visit.client.create("/retired/lock-", flags=EPHEMERAL_SEQUENTIAL)
    visit.press("Delete")
    visit.sees(DIALOG_PROBLEM, f"Another client has created {lock} since the preview. Nothing was")
    visit.sees("dialog .listed", lock)
    press_enter_again(visit)
    same(len(children(visit, "/retired")), 3, "the number of children")
    visit.inspect("delete-outdated")
    visit.client.delete("/retired/done")
    visit.client.set("/retired", b"changed")
    visit.press("Delete")
    visit.closes()
    same("retired" in children(visit, "/"), False, "the subtree exists")

    create(visit, "/queue")
    visit.open("/queue")
    visit.press("Delete")
    visit.sees("dialog", "Delete this znode?")
    create(visit, "/queue/a")
    visit.press("Delete")
    visit.sees("dialog", "This deletes 2 znodes")
    toggle(visit, "[name=newcomers]")
    create(visit, "/queue/b")
    visit.press("Delete")
    visit.closes()
    same("queue" in children(visit, "/"), False, "the queue exists")


def move_stops_at_a_new_znode(visit):
    as_superuser(visit)
    create(visit, "/inbox", "/inbox/a")
    visit.open("/inbox")
    visit.press("Move or rename")
    visit.fill("dialog .path", "/outbox")
    visit.press("Preview")
    visit.sees(".review", "2 to create")
    create(visit, "/inbox/b")
    visit.press("Move")
    visit.sees(DIALOG_PROBLEM, "Another client has created /inbox/b since the preview")
    visit.sees(".review", "3 to create")
    same(children(visit, "/inbox"), ["a", "b"], "the source")
    visit.inspect("move-outdated")
    confirm(visit, "Move")
    same(children(visit, "/outbox"), ["a", "b"], "the target")


def value_from_under_another_acl_is_restored_only_after_a_choice(visit):
    as_superuser(visit)
    visit.client.create("/token", b"secret", acl=PROTECTED)
    visit.client.set("/token", b"harmless")
    visit.client.set_acl("/token", OPEN)
    visit.client.delete("/token")
    visit.open("/token")
    visit.press("Show history")
    visit.sees(".versions tbody tr:last-child", "Created")
    visit.browser.run("document.querySelector('.versions tbody tr:last-child td:last-child button').click()")
    visit.sees("dialog pre", "secret")
    same(visit.texts("dialog option:checked"), ["Choose …"], "the access")
    visit.inspect("revive-choice")
    choose(visit, "dialog select", "As with this value")
    visit.press("Restore")
    visit.closes()
    same((visit.client.get("/token"), schemes(visit, "/token")), (b"secret", ["ip"]), "the znode")


def new_child_shows_its_whole_path(visit):
    as_superuser(visit)
    create(visit, "/app")
    visit.open("/app")
    visit.press("New child")
    visit.fill("dialog input.path", "/app/db/user")
    visit.sees("dialog", "New path: /app/app/db/user")
    visit.inspect("new-path")
    cancel(visit)


def open_znode_that_lost_its_only_child_shows_new_ones(visit):
    create(visit, "/branch", "/branch/only")
    visit.open("/branch/only")
    visit.open("/branch")
    visit.sees(".row", "only")
    visit.client.delete("/branch/only")
    visit.browser.wait(
        "the row is gone", "![...document.querySelectorAll('.row')].some((row) => row.textContent.includes('only'))"
    )
    create(visit, *(f"/branch/twig-{number}" for number in range(3)))
    for number in range(3):
        visit.sees(".row", f"twig-{number}")


def lock_is_shown_anew_after_the_end_of_its_holder(visit):
    as_superuser(visit)
    create(visit, "/turns")
    holder = Client(visit.port, 2000)
    holder.create("/turns/held-", flags=EPHEMERAL_SEQUENTIAL)
    visit.client.create("/turns/next-", flags=EPHEMERAL_SEQUENTIAL)
    visit.open("/turns")
    visit.sees(".children tbody tr:first-child", holder.session)
    visit.browser.run("document.querySelector('.children td a').click()")
    visit.press("End this session")
    visit.press("End it")
    visit.sees(".session", "It has ended")
    visit.browser.run("history.back()")
    first = visit.browser.wait("the lock is shown", "document.querySelector('.children:not([hidden]) tbody tr').textContent")
    same(first.startswith("next-") and "first in line" in first, True, f"the waiter leads in {first}")


def search_drops_a_deleted_znode(visit):
    create(visit, "/shelf", "/shelf/db", "/shelf/db/needle-1", "/shelf/db/needle-2")
    visit.open("/shelf")
    same(len(search(visit, "needle-", "2 names contain")), 2, "the number of matches")
    visit.client.delete("/shelf/db/needle-1")
    # The pause before the next search grows with the time that the last one took on a busy machine.
    visit.browser.wait("the search is repeated", "document.querySelector('.found p').textContent.startsWith('1 name')", 120)
    same(visit.texts(".found li a"), ["/shelf/db/needle-2"], "the matches")


def search_for_a_part_of_a_path_says_why_it_finds_nothing(visit):
    visit.open("/")
    search(visit, "db/needle-2", "No name that you can list contains")
    visit.sees(".found p", "not at whole paths")


def editor_tells_the_own_restore_and_move_from_those_of_others(visit):
    as_superuser(visit)
    visit.client.create("/draft", b"first")
    visit.client.set("/draft", b"second")
    visit.open("/draft")
    visit.press("Edit data")
    visit.sees(".editor", "Review and save")
    replace(visit, "second", "unsaved")
    visit.press("Show history")
    visit.press("Restore")
    visit.sees("dialog", "Restore version 0?")
    visit.press("Restore")
    visit.sees(".conflict", "You have changed this znode")
    visit.client.set("/draft", b"third")
    visit.sees(".conflict", "Another client has changed this znode")
    visit.press("Move or rename")
    visit.fill("dialog .path", "/final")
    visit.press("Preview")
    confirm(visit, "Move")
    visit.arrives("/final")
    visit.open("/draft")
    visit.sees(".conflict", "You have moved or deleted this znode")
    visit.press("Cancel")
    visit.press("Discard")
    visit.closes()


def session_that_never_existed_has_not_ended(visit):
    visit.browser.run("location.hash = '#/session/0x123'")
    visit.sees(".session", "no such session")
    same("has ended" in visit.texts(".session")[0], False, "the page speaks of an end")


def encoding_counts_only_for_its_own_znode(visit):
    visit.client.create("/chinese", "订单".encode("gbk"))
    # These bytes are valid in GBK too.
    visit.client.create("/german", "Käse".encode("latin-1"))
    visit.open("/chinese")
    visit.press("GBK")
    visit.sees(".node pre", "订单")
    visit.open("/german")
    same(visit.texts(".forms [aria-pressed=true]"), ["Bytes"], "the form")


def broken_json_keeps_its_warning(visit):
    as_superuser(visit)
    visit.client.create("/broken.json", b'{"a": 1,}')
    visit.open("/broken.json")
    visit.sees(".data .warning", "(line 1, column 9)")
    visit.inspect("broken-json")
    visit.press("Edit data")
    visit.client.take_events()
    visit.review('{"a": 2,}')
    visit.sees(".review .warning", "begins like JSON, but is not valid")
    visit.save("/broken.json")


def refusal_of_edit_access_comes_into_view(visit):
    visit.log_in("alice", "secret")
    visit.sees("#account", "alice")
    visit.client.create("/fixed", b"line\n" * 200, acl=(1, "world", "anyone"))
    visit.browser.look(1280, 500)
    visit.open("/fixed")
    visit.press("Edit access")
    visit.sees(".node > .problem", "does not allow you")
    same(visit.browser.run(is_in_view(".node > .problem")), True, "the refusal is in view")


def bad_entry_of_an_acl_is_named(visit):
    as_superuser(visit)
    create(visit, "/entries")
    visit.open("/entries")
    visit.press("Edit access")
    visit.press("Add an entry")
    choose(visit, "fieldset:last-child select", "Address or network")
    visit.fill("fieldset:last-child .path", "10.0.0")
    visit.press("Save")
    visit.sees(DIALOG_PROBLEM, "Entry 2: “10.0.0” is not an address")
    visit.inspect("bad-entry")
    cancel(visit)


def name_with_an_emoji_is_refused_for_that(visit):
    as_superuser(visit)
    visit.open("/")
    visit.press("New child")
    visit.fill("dialog input.path", "party😀")
    visit.press("Create")
    visit.sees(DIALOG_PROBLEM, "no emoji")
    cancel(visit)


def large_value_is_refused_for_its_size(visit):
    as_superuser(visit)
    visit.open("/")
    for action, confirmation in [("New child", "Create"), ("Upload value", "Preview")]:
        visit.press(action)
        attach(visit, "large", 3_000_000)
        visit.press(confirmation)
        visit.sees(DIALOG_PROBLEM, "The value has 3.0 MB, and the server's jute.maxbuffer allows 1,048,575 bytes")
        cancel(visit)


def znode_of_the_servers_is_refused_as_such(visit):
    as_superuser(visit)
    visit.open("/zookeeper/quota")
    visit.press("Delete")
    visit.sees("dialog", "Delete this znode?")
    visit.press("Delete")
    visit.sees(DIALOG_PROBLEM, "The servers need /zookeeper/quota")
    cancel(visit)


def folder_has_the_limit_that_its_dialog_states(visit):
    as_superuser(visit)
    visit.open("/")
    visit.press("Upload")
    visit.sees("dialog", "32,768 files with 12.5 MB in all")
    attach_folder(visit, {f"bulk/{number}": 1_000_000 for number in range(13)})
    visit.press("Preview")
    visit.sees(DIALOG_PROBLEM, "The folder has 13 files with 13.0 MB")
    visit.inspect("large-folder")
    cancel(visit)


def small_folder_onto_a_large_subtree_is_refused_for_the_subtree(visit):
    as_superuser(visit)
    create(visit, "/heavy")
    for number in range(17):
        visit.client.create(f"/heavy/{number}", b"x" * 1_000_000)
    visit.open("/")
    visit.press("Upload")
    attach_folder(visit, {"heavy/small": b"x"})
    visit.press("Preview")
    visit.sees(DIALOG_PROBLEM, "The folder is compared with all that is at /heavy")
    cancel(visit)


def folder_is_not_written_with_an_acl_that_its_parent_has_lost(visit):
    as_superuser(visit)
    create(visit, "/narrowed")
    visit.open("/narrowed")
    visit.press("Upload")
    attach_folder(visit, {"settings/password": b"secret"})
    visit.press("Preview")
    visit.sees("dialog", "to create")
    visit.client.set_acl("/narrowed", (23, "world", "anyone"))
    visit.neighbour.sync()
    visit.press("Import")
    visit.sees(DIALOG_PROBLEM, "Another client has changed a znode since the preview")
    visit.sees(DIALOG_PROBLEM, "The preview now shows the present state")
    visit.client.create("/narrowed/settings", acl=PROTECTED)
    visit.neighbour.sync()
    visit.press("Import")
    visit.sees(".review", "1 to create")
    same(children(visit, "/narrowed/settings"), [], "what was written")
    confirm(visit, "Import")
    same(schemes(visit, "/narrowed/settings/password"), ["ip"], "the ACL")


def new_child_gets_no_acl_that_its_dialog_has_not_shown(visit):
    as_superuser(visit)
    visit.client.create("/mostly", acl=PROTECTED)
    create(visit, "/mostly/public")
    visit.open("/mostly")
    visit.press("New child")
    visit.fill("dialog input.path", "public/password")
    visit.press("Create")
    visit.sees(".review .warning", "/mostly/public has: Everybody (everything)")
    visit.inspect("new-acl")
    visit.client.set_acl("/mostly/public", (23, "world", "anyone"))
    visit.neighbour.sync()
    visit.press("Create with this ACL")
    visit.sees(DIALOG_PROBLEM, "Another client has set the ACL of /mostly/public")
    same(children(visit, "/mostly/public"), [], "what was created")
    visit.press("Create with this ACL")
    visit.arrives("/mostly/public/password")


def editor_warns_of_an_acl_that_was_opened(visit):
    as_superuser(visit)
    visit.edit("/guarded", b"old")
    visit.review("secret")
    visit.client.set_acl("/guarded", (23, "world", "anyone"))
    visit.sees(".conflict", "The znode now has: Everybody")
    visit.press("Review and save")
    visit.sees(".review .danger", "Save anyway")
    visit.client.take_events()
    same(visit.save("/guarded"), b"secret", "the value")


def chosen_encoding_holds_for_bytes_that_are_utf_8_too(visit):
    as_superuser(visit)
    visit.client.create("/ambiguous", "a=状态".encode("gbk"))
    visit.client.set("/ambiguous", "a=系统".encode("gbk"))
    visit.open("/ambiguous")
    visit.press("Show history")
    visit.sees(".comparison", "From version 0")
    visit.press("GBK")
    visit.sees(".comparison", "a=状态")
    visit.press("Edit data")
    visit.client.take_events()
    visit.review("a=系统 b=订单")
    same(visit.save("/ambiguous"), "a=系统 b=订单".encode("gbk"), "the value")


def restore_warns_of_an_acl_that_the_history_does_not_show(visit):
    as_superuser(visit)
    visit.client.create("/widened", b"secret")
    visit.client.set("/widened", b"harmless")
    visit.open("/widened")
    visit.press("Show history")
    visit.press("Restore")
    visit.sees("dialog", "Restore version 0?")
    visit.client.set_acl("/widened", (23, "world", "anyone"))
    visit.neighbour.sync()
    visit.press("Restore")
    visit.sees(DIALOG_PROBLEM, "Another client has set the ACL of /widened")
    cancel(visit)
    visit.press("Restore")
    visit.sees("dialog", "This value may have had another ACL")
    cancel(visit)


def hashes_leave_room_for_the_permissions_on_a_phone(visit):
    as_superuser(visit)
    visit.client.create("/hashed", acl=(31, "digest", "administrator:Bx0TgWqmZk3HcJ8vNpYd5LrUeAs="))
    visit.browser.look(360, 740, "light", True)
    visit.open("/hashed")
    # Firefox has no window that is so narrow.
    beyond = visit.browser.run("""((style) => {
        style.width = '360px';
        const { right } = document.querySelector('[aria-label=ACL] td').getBoundingClientRect();
        style.width = '';
        return right - 360;
    })(document.body.style)""")
    same(beyond <= 0, True, f"the permissions are in view, and not {beyond} pixels beyond it")
    visit.inspect("hashes")


def activity_ranks_load_without_a_path(visit):
    # Another member hears neither of the visitor's login nor of the visitor's address.
    visit.client.create("/stormy", acl=PROTECTED)
    visit.browser.run("location.hash = '#/activity'")
    with reading(visit.port, "/stormy", 0):
        visit.sees(FIRST_PATH, f"server {visit.others[0].id} (127.0.0.1): open its console")
    visit.inspect("activity")


def focus_follows_a_path_to_its_new_rank(visit):
    create(visit, "/tortoise", "/hare")
    visit.neighbour.sync()
    visit.browser.run("location.hash = '#/activity'")
    with reading(visit.server.client_port, "/tortoise", 0.02):
        visit.browser.wait("the path leads", f"(document.querySelector('{FIRST_PATH} a[href$=tortoise]').focus(), true)")
        with reading(visit.server.client_port, "/hare", 0):
            visit.sees(FIRST_PATH, "/hare")
            same(visit.texts(".activity :focus"), ["/tortoise"], "the focus")


def banner_stays_in_view_and_has_a_remedy_for_the_visited_member(visit):
    visit.browser.look(1280, 400)
    visit.browser.run("location.hash = '#/'")
    visit.sees(".members", "leads")
    os.kill(visit.server.process, signal.SIGSTOP)
    try:
        visit.sees("#notice", "No answer")
        visit.browser.wait("the page is scrolled", "(scrollTo(0, 10000), scrollY > 100)")
        remedy = "open the console of another member: server" in visit.texts("#notice")[0]
        same((visit.browser.run(is_in_view("#notice")), remedy), (True, True), "the banner is in view, and has a remedy")
        visit.inspect("banner")
    finally:
        os.kill(visit.server.process, signal.SIGCONT)
    visit.browser.wait("the page is connected again", "!document.querySelector('#notice').textContent.startsWith('No answer')")


CHECKS = [
    second_enter_does_not_confirm_an_acl_that_locks_out,
    refusal_of_edit_access_comes_into_view,
    logout_leaves_no_path,
    double_click_does_not_confirm_the_review_that_it_opens,
    delete_stops_at_a_new_lock_unless_new_znodes_are_accepted,
    move_stops_at_a_new_znode,
    value_from_under_another_acl_is_restored_only_after_a_choice,
    restore_warns_of_an_acl_that_the_history_does_not_show,
    folder_is_not_written_with_an_acl_that_its_parent_has_lost,
    new_child_shows_its_whole_path,
    new_child_gets_no_acl_that_its_dialog_has_not_shown,
    editor_warns_of_an_acl_that_was_opened,
    chosen_encoding_holds_for_bytes_that_are_utf_8_too,
    open_znode_that_lost_its_only_child_shows_new_ones,
    lock_is_shown_anew_after_the_end_of_its_holder,
    search_drops_a_deleted_znode,
    search_for_a_part_of_a_path_says_why_it_finds_nothing,
    editor_tells_the_own_restore_and_move_from_those_of_others,
    session_that_never_existed_has_not_ended,
    encoding_counts_only_for_its_own_znode,
    broken_json_keeps_its_warning,
    bad_entry_of_an_acl_is_named,
    name_with_an_emoji_is_refused_for_that,
    large_value_is_refused_for_its_size,
    znode_of_the_servers_is_refused_as_such,
    folder_has_the_limit_that_its_dialog_states,
    hashes_leave_room_for_the_permissions_on_a_phone,
    focus_follows_a_path_to_its_new_rank,
    activity_ranks_load_without_a_path,
    banner_stays_in_view_and_has_a_remedy_for_the_visited_member,
]
NIGHTLY_CHECKS = [*CHECKS, small_folder_onto_a_large_subtree_is_refused_for_the_subtree]
