"""The checks of check.py for daily work: long files, encodings, copies, plain files, searches. They run in both browsers."""

import base64
import gzip
import io
import json
import time
import urllib.parse
import zipfile

from browser import ANSWER_SECONDS, Failure
from client import EPHEMERAL_SEQUENTIAL, Client
from editing import MARKUP, same

SUPERUSER = "super:secret"
# The client of the checks may use these nodes, and not everybody.
PROTECTED = (31, "ip", "127.0.0.1")
UNREADABLE = (31, "ip", "192.0.2.9")
AREA = "document.querySelector('.editor textarea')"


def node(visit, path):
    return visit.server.read(f"node?path={urllib.parse.quote(path)}", SUPERUSER)


def schemes(visit, *paths):
    return [" ".join(entry["scheme"] for entry in node(visit, path)["acl"]) for path in paths]


def choose(visit, selector, text):
    field = f"document.querySelector({json.dumps(selector)})"
    events = "['input', 'change'].map((name) => field.dispatchEvent(new Event(name, { bubbles: true })))"
    index = f"[...field.options].findIndex((option) => option.text === {json.dumps(text)})"
    visit.browser.wait(f"{text} can be chosen", f"((field) => (field.selectedIndex = {index}) >= 0 && {events})({field})")


def toggle(visit, selector):
    visit.browser.wait(f"there is {selector}", f"(document.querySelector({json.dumps(selector)}).focus(), true)")
    visit.browser.press(" ")


def in_script(content):
    """Returns an expression for bytes. A number stands for so many letters."""
    if isinstance(content, int):
        return f"new Uint8Array({content}).fill(120)"
    return f"Uint8Array.from(atob('{base64.b64encode(content).decode()}'), (letter) => letter.charCodeAt(0))"


def attach(visit, name, content):
    visit.sees("dialog", "ile")
    visit.browser.run(f"""((field, list) => {{
        list.items.add(new File([{in_script(content)}], {json.dumps(name)}));
        field.files = list.files;
        ['input', 'change'].forEach((name) => field.dispatchEvent(new Event(name, {{ bubbles: true }})));
    }})(document.querySelector('dialog [type=file]'), new DataTransfer())""")


def attach_folder(visit, files):
    """Marionette cannot choose a folder, so the files get their paths here."""
    encoded = ", ".join(f"[{json.dumps(path)}, {in_script(content)}]" for path, content in files.items())
    visit.sees("dialog", "folder")
    visit.browser.run(f"""((field) => {{
        const value = [{encoded}].map(([path, raw]) => Object.defineProperty(
            new File([raw], path.split('/').at(-1)),
            'webkitRelativePath', {{ value: path }}));
        Object.defineProperty(field, 'files', {{ value, configurable: true }});
        ['input', 'change'].forEach((name) => field.dispatchEvent(new Event(name, {{ bubbles: true }})));
    }})(document.querySelector('dialog [webkitdirectory]'))""")


def downloaded(folder, name):
    end = time.monotonic() + ANSWER_SECONDS
    # Firefox makes an empty file first, and fills another.
    while [file.name for file in folder.iterdir()] != [name] or not (folder / name).stat().st_size:
        if time.monotonic() > end:
            raise Failure(f"{name} is not downloaded")
        time.sleep(0.05)
    content = (folder / name).read_bytes()
    (folder / name).unlink()
    return content


def replace(visit, old, new):
    select = f"((at) => {AREA}.setSelectionRange(at, at + {len(old)}))({AREA}.value.indexOf({json.dumps(old)}))"
    visit.browser.run(f"({AREA}.focus(), {select})")
    visit.browser.type(new)


def confirm(visit, action):
    visit.press(action)
    visit.press("Close")
    visit.closes()


def search(visit, text, note):
    visit.fill(".side [type=search]", text)
    visit.browser.press("Enter")
    visit.sees(".found p", f"{note} “{text}”")
    return visit.texts(".found li a")


def upload_leaves_acls_alone_and_lists_their_changes_first(visit):
    visit.log_in("super", "secret")
    visit.sees("#account", "(superuser)")
    for root in ("/staging", "/production"):
        visit.client.create(root)
        for number in range(60):
            visit.client.create(f"{root}/key{number:02}", root.encode())
    visit.client.create(f"/staging/z{MARKUP}", b"new")
    visit.client.create(f"/production/z{MARKUP}", b"old", acl=PROTECTED)
    folder = visit.browser.downloads()
    visit.open("/staging")
    visit.press("Download")
    visit.sees("dialog", "Download /staging")
    visit.press("Download")
    visit.closes()
    visit.press("Upload")
    attach(visit, "staging.jsonl", downloaded(folder, "staging.jsonl"))
    visit.fill("dialog .path", "/production")
    toggle(visit, "[name=overwrite]")
    toggle(visit, "[name=keepAcls]")
    visit.press("Preview")
    visit.sees(".review > :first-child", "1 ACL changes. Everybody gains permissions on 1 znode.")
    visit.sees(".review .acls", f"/production/z{MARKUP}Removed: ip: 127.0.0.1 (everything)Added: Everybody (everything)")
    visit.inspect("preview")
    toggle(visit, "[name=keepAcls]")
    visit.press("Preview")
    visit.sees(".review > :first-child", "No ACL of an existing znode changes. 1 znode keeps an ACL")
    confirm(visit, "Import")
    same((visit.client.get(f"/production/z{MARKUP}"), schemes(visit, f"/production/z{MARKUP}")), (b"new", ["ip"]), "the node")


def folder_of_plain_files_is_uploaded_and_downloaded(visit):
    files = {"shop/solrconfig.xml": b"<a>\r\n</a>", "shop/lang/词.txt": bytes(range(256)), "shop/lang/empty": b""}
    visit.client.create("/configs", acl=PROTECTED)
    visit.open("/configs")
    visit.press("Upload")
    attach_folder(visit, files)
    visit.fill("dialog .path", "/configs/new/shop")
    visit.press("Preview")
    visit.sees(".review", "6 to create")
    visit.inspect("upload-folder")
    confirm(visit, "Import")
    visit.arrives("/configs/new/shop")
    same(schemes(visit, "/configs/new", "/configs/new/shop/lang/词.txt"), ["ip", "ip"], "the ACLs")

    # A second upload leaves alone what files cannot express: the value of a folder, and ACLs.
    visit.client.set("/configs/new/shop", b"trusted")
    visit.client.create("/configs/new/shop/open")
    files |= {"shop/solrconfig.xml": b"<b/>", "shop/open/a": b"a", "shop/lang/zknode.data": b"own"}
    visit.open("/configs/new")
    visit.press("Upload")
    attach_folder(visit, files)
    toggle(visit, "[name=overwrite]")
    visit.press("Preview")
    visit.sees(".review", "Znodes of /configs/new/shop: 1 to create; 2 to overwrite; 4 already the same")
    confirm(visit, "Import")
    visit.arrives("/configs/new/shop")
    same(
        (visit.client.get("/configs/new/shop/lang"), schemes(visit, "/configs/new/shop/open/a")), (b"own", ["world"]), "the nodes"
    )

    folder = visit.browser.downloads()
    visit.press("Download")
    choose(visit, "dialog select", "Plain files in a ZIP archive")
    visit.inspect("download-folder")
    visit.press("Download")
    visit.closes()
    with zipfile.ZipFile(io.BytesIO(downloaded(folder, "shop.zip"))) as archive:
        same({name: archive.read(name) for name in archive.namelist()}, files | {"shop/zknode.data": b"trusted"}, "the archive")
    visit.client.create("/configs/new/shop/..\\..\\out")
    visit.sees(".node .stat", "Children4")
    visit.press("Download")
    choose(visit, "dialog select", "Plain files in a ZIP archive")
    visit.press("Download")
    visit.sees("dialog .problem", "does not suit a plain file")
    visit.press("Cancel")


def newest_child_is_reached_and_only_children_are_deleted(visit):
    visit.client.create("/log", b"kept")
    for _ in range(120):
        visit.client.create("/log/log-", flags=2)
    visit.open("/log")
    visit.sees(".children .detail", "1 to 50 of 120")
    visit.press("Last")
    visit.sees(".children tbody tr:last-child", "log-0000000119")
    visit.inspect("last-children")
    visit.press("First")
    visit.sees(".children tbody tr:first-child", "log-0000000000")
    visit.press("Delete children")
    visit.sees("dialog", "This deletes 120 znodes")
    visit.inspect("delete-children")
    visit.press("Delete")
    visit.closes()
    same((visit.client.get("/log"), node(visit, "/log")["stat"]["numChildren"]), (b"kept", 0), "the parent")


def url_becomes_one_encoded_name(visit):
    encoded = "override%3A%2F%2F0.0.0.0%2Fshop.Orders%3Fa%3D1%26b%3D*%7E"
    visit.client.create("/dubbo")
    for above in ("", "shop.Orders/configurators/"):
        visit.open("/dubbo")
        visit.press("New child")
        visit.fill("dialog input.path", f" {above}override://0.0.0.0/shop.Orders?a=1&b=*~ ")
        visit.sees("dialog .detail", encoded)
        visit.inspect("new-url")
        visit.press("Create")
        visit.arrives(f"/dubbo/{above}{encoded}")


def new_child_takes_a_file_and_the_acl_of_its_parent(visit):
    content = bytes(range(256)) + b"\r\n"
    visit.client.create("/vault", acl=PROTECTED)
    visit.open("/vault")
    visit.press("New child")
    visit.sees("dialog", "/vault has: ip: 127.0.0.1 (everything)")
    attach(visit, "key.bin", content)
    visit.inspect("new-child")
    visit.press("Create")
    visit.arrives("/vault/key.bin")
    same((visit.client.get("/vault/key.bin"), schemes(visit, "/vault/key.bin")), (content, ["ip"]), "the child")


def value_is_downloaded_and_uploaded_as_a_plain_file(visit):
    before = b"\xef\xbb\xbf<a>\r\n<b/>\r\n</a>\n"
    visit.client.create("/schema.xml", before)
    folder = visit.browser.downloads()
    visit.open("/schema.xml")
    visit.press("Download value")
    same(downloaded(folder, "schema.xml"), before, "the file")
    visit.press("Upload value")
    attach(visit, "schema.xml", before.replace(b"<b/>", b"<b>"))
    visit.press("Preview")
    visit.sees("dialog .warning", "valid XML, and the new one is not")
    visit.inspect("upload-value")
    visit.client.set("/schema.xml", b"<other/>")
    visit.press("Save anyway")
    visit.sees("dialog .problem", "changed in the meantime")
    attach(visit, "schema.xml", before)
    visit.press("Preview")
    visit.sees("dialog .removed", "other")
    visit.press("Save")
    visit.closes()
    same(visit.client.get("/schema.xml"), before, "the value")


def editor_numbers_a_thousand_lines_and_jumps_to_a_mistake(visit):
    lines = [f"\t<n{n}>{'wrapped 字 words-' * (30 if n % 50 == 0 else 0)}</n{n}>" for n in range(998)]
    text = "\n".join(["<config>", *lines, "</config>"])
    visit.edit("/long.xml", text.encode())
    same(visit.browser.run(f"{AREA}.clientHeight > innerHeight / 2"), True, "the editor fills the pane")
    replace(visit, "</n700>", "</n70>")
    replace(visit, "<n3>", "\n\n<n3>")
    visit.press("Review and save")
    visit.press("Go to the mistake")
    visit.sees(".editor .place", "Line 704,")
    facts = f"""((lines, mistake) => [lines.children.length, [...lines.children].indexOf(mistake) + 1,
        Math.abs(lines.scrollHeight - {AREA}.scrollHeight) < 10 && Math.abs(lines.scrollTop - {AREA}.scrollTop) < 10,
        mistake.getBoundingClientRect().bottom > lines.getBoundingClientRect().top
            && mistake.getBoundingClientRect().bottom < Math.min(innerHeight, lines.getBoundingClientRect().bottom),
    ])(document.querySelector('.lines'), document.querySelector('.mistake'))"""
    visit.browser.wait("the marked line is in view, beside its text", f"{facts}.join() === '1002,704,true,true'")
    visit.inspect("long-file")
    replace(visit, "</n70>\n\t<n701>", "</n700>\n\t<n701>")
    replace(visit, "\n\n<n3>", "<n3>x")
    visit.press("Review and save")
    same(visit.save("/long.xml"), text.replace("<n3>", "<n3>x").encode(), "the value")


def json_is_edited_indented_and_saved_on_one_line(visit):
    compact = r'{"z":12345678901234567890,"2":1.0,"1":[1E+2,-0,{},[]],"z":"a, b: \u00e4\/\"\\","port":80}'
    for name, text in {"compact": compact, "spaced": '{"b": [1, 2], "a": "x,y", "port": 80}\r\n'}.items():
        visit.edit(f"/{name}.json", text.encode())
        toggle(visit, ".editor [type=checkbox]")
        shown = visit.browser.wait("the JSON is indented", f"{AREA}.value.includes('\\n  \"port\": 80\\n') && {AREA}.value")
        visit.review(shown.replace(": 80", ": 80,"))
        visit.press("Go to the mistake")
        visit.sees(".editor .place", f"Line {shown.count(chr(10)) + 1}, column 1")
        visit.review(shown.replace(": 80", ": 81"))
        same(visit.texts(".review mark"), ["80", "81"], "the marked words")
        visit.inspect(f"json-{name}")
        same("uneven" in visit.texts(".editor")[0], False, "a note about the spacing")
        same(visit.save(f"/{name}.json"), text.replace("80}", "81}").encode(), "the value")
    visit.edit("/uneven.json", b'{ "a" : 1,"b": 2}')
    toggle(visit, ".editor [type=checkbox]")
    visit.sees(".editor .detail", "Its spacing is uneven, and saving makes it even.")
    visit.press("Review and save")
    same(visit.save("/uneven.json"), b'{"a": 1,"b": 2}', "the value")


def text_is_edited_in_gbk_and_latin_1(visit):
    pairs = (bytes([lead, trail]) for lead in range(0x81, 0xFF) for trail in range(0x40, 0xFF))
    gbk = "".join(text for pair in pairs if len(text := pair.decode("gbk", "replace")) == 1 and text != "\ufffd")
    latin = bytes(range(0xA0, 0x100)).decode("latin-1")
    for name, before, everything, lacking in [("GBK", "名称=订单\n", gbk, "€😀\ue000"), ("Latin-1", "name=Käse\n", latin, "€字")]:
        visit.edit(f"/{name}", before.replace("\n", "\r\n").encode(name))
        choose(visit, ".editor select", name)
        same(visit.browser.run(f"{AREA}.value"), before, "the text")
        for character in lacking:
            visit.fill(".editor textarea", f"{before}a{character}")
            visit.press("Review and save")
            visit.sees(".editor .problem", f"{name} has no character “{character}”")
            visit.sees(".editor .place", "Line 2, column 2")
        visit.inspect(f"encoding-{name}")
        visit.review(before + everything)
        same(visit.save(f"/{name}"), (before.replace("\n", "\r\n") + everything).encode(name), "the value")
        visit.sees(".node pre", before)
    # GB 18030 has this code, and the editor could not write it again.
    # In Latin-1, 0x80 is a control character, though browsers would decode it as the euro sign.
    for name, value in {"GBK": b"\x81\x30\x81\x30\x81\x30\x84\x36", "Latin-1": b"5 \x80"}.items():
        visit.edit(f"/not-{name}", value)
        choose(visit, ".editor select", name)
        visit.sees(".editor .problem", f"not plain text in {name}")
        same(visit.browser.run(f"{AREA}.value"), value.hex(" "), "the bytes")
        visit.press("Cancel")


def subtree_is_copied_compared_renamed_and_protected(visit):
    visit.client.create("/solr")
    visit.client.create("/solr/a", b"x=1\ny=2\n", acl=PROTECTED)
    visit.client.set("/solr/a", b"x=1\ny=3\n")
    visit.open("/solr")
    visit.press("Copy")
    visit.fill("dialog .path", "/staging")
    visit.press("Preview")
    visit.sees("dialog .problem", "/staging exists already")
    visit.fill("dialog .path", "/solr2")
    visit.client.take_events()
    visit.press("Preview")
    visit.sees(".review", "Znodes of /solr2: 2 to create")
    visit.sees(".review", "added to the source before you confirm are included")
    same(visit.client.take_events(), [], "the events of a preview")
    visit.inspect("copy")
    confirm(visit, "Copy")
    visit.arrives("/solr2")
    visit.press("Move or rename")
    visit.fill("dialog .path", "/solr3")
    visit.press("Preview")
    confirm(visit, "Move")
    visit.arrives("/solr3")
    same([child["name"] for child in visit.server.read("children?path=/&at=solr&count=2")["children"]], ["solr", "solr3"], "/")
    same((node(visit, "/solr3/a")["stat"]["version"], schemes(visit, "/solr3", "/solr3/a")), (1, ["world", "ip"]), "the copy")

    visit.press("Edit access")
    choose(visit, ".grants select", "My login")
    toggle(visit, "[name=below]")
    visit.press("Save")
    visit.sees(".review", "2 ACLs change.")
    visit.inspect("subtree-acl")
    visit.press("Set on all")
    visit.closes()
    same(schemes(visit, "/solr3", "/solr3/a", "/solr"), ["digest", "digest", "world"], "the ACLs")

    visit.client.set("/solr/a", f"x=1\n{MARKUP}\n".encode())
    visit.open("/solr/a")
    visit.sees(".node pre", MARKUP)
    visit.press("Compare with")
    visit.fill("dialog .path", "/solr3/a")
    visit.press("Compare")
    visit.sees("dialog .removed", MARKUP)
    visit.sees("dialog .added", "y=3")
    visit.inspect("compare")
    visit.press("Close")
    visit.closes()


def deleted_node_is_restored_with_its_acl_and_version(visit):
    visit.client.create("/lost", b"first", acl=PROTECTED)
    # The creation, which has the ACL, is not on the first page of the history.
    for number in range(55):
        visit.client.set("/lost", b"\xff%d" % number)
    visit.client.delete("/lost")
    visit.client.delete(visit.client.create("/lost-lock", flags=1))
    for path in ("/lost-lock", "/lost"):
        visit.open(path)
        visit.sees(".node", "If this znode was deleted")
        visit.press("Show history")
        visit.press("Restore")
        if path == "/lost-lock":
            visit.sees("dialog", "was ephemeral")
            visit.press("Close")
            visit.closes()
    visit.sees("dialog", "It had: ip: 127.0.0.1 (everything)")
    visit.inspect("revive")
    visit.press("Restore")
    visit.closes()
    found = (visit.client.get("/lost"), node(visit, "/lost")["stat"]["version"], schemes(visit, "/lost"))
    same(found, (b"\xff54", 55, ["ip"]), "the node")


def history_of_a_member_that_got_the_whole_tree_names_the_others(visit):
    members, leader = [visit.server, *visit.others], visit.server.read("status")["leader"]
    late = next(server for server in visit.others if server.id != leader)
    visit.browser.open(late.page)
    try:
        visit.sees("#here", f"Server {late.id}")
        visit.log_in("super", "secret")
        visit.sees("#account", "(superuser)")
        visit.open("/early")
        visit.press("Show history")
        names = ", ".join(f"server {id} (127.0.0.1)" for id in sorted(server.id for server in members if server is not late))
        visit.sees(".versions .detail", "when it receives the whole tree")
        visit.sees(".versions .detail", names)
        visit.inspect("history-elsewhere")
    finally:
        visit.browser.open(visit.server.page)
        visit.sees("#here", f"Server {visit.server.id}")


def visitor_without_the_history_undoes_a_delete(visit):
    visit.log_in("alice", "secret")
    visit.sees("#account", "alice")
    visit.client.create("/slip", b"\0kept", acl=PROTECTED)
    visit.open("/slip")
    visit.press("Delete")
    visit.sees("dialog", "Delete this znode?")
    visit.press("Delete")
    visit.closes()
    visit.arrives("/")
    visit.open("/slip")
    visit.press("Show history")
    visit.press("Restore")
    visit.sees("dialog", "It had: ip")
    visit.press("Restore")
    visit.closes()
    same((visit.client.get("/slip"), schemes(visit, "/slip")), (b"\0kept", ["ip"]), "the node")


def visitor_without_the_history_undoes_an_edit_at_a_pasted_path(visit):
    visit.log_in("alice", "secret")
    visit.sees("#account", "alice")
    visit.client.create("/typo", b"right")
    visit.open("/typo")
    visit.open("/")
    visit.fill(".side [type=search]", " /typo ")
    visit.browser.press("Enter")
    visit.arrives("/typo")
    visit.sees(".node pre", "right")
    visit.press("Edit data")
    visit.sees(".editor", "Review and save")
    replace(visit, "right", "wrong")
    visit.press("Review and save")
    visit.press("Save")
    visit.closes()
    visit.sees(".node pre", "wrong")
    visit.press("Show history")
    visit.press("Restore")
    visit.sees("dialog", "Restore version 0?")
    visit.press("Restore")
    visit.closes()
    same(visit.client.get("/typo"), b"right", "the value")


def search_finds_decoded_names_and_readable_values(visit):
    provider = "/found/" + urllib.parse.quote("dubbo://192.0.2.4:20880/shop.Orders", safe="")
    visit.client.create("/found")
    visit.client.create(provider)
    text = f"url=jdbc://DB-7/库存 {MARKUP}"
    forms = {"gbk": text.encode("gbk"), "gzip": gzip.compress(text.encode()), "utf-16": text.encode("utf-16")}
    for name, value in forms.items():
        visit.client.create(f"/found/{name}", value)
    visit.client.create("/found/secret", text.encode(), acl=UNREADABLE)
    visit.open("/found")
    visit.sees(".children", "192.0.2.4")
    visit.browser.run("location.hash = '#/nodes'")
    same(search(visit, "192.0.2.4:20880/shop", "1 name contains"), [provider], "the names")
    same(search(visit, "db-7", "No name that you can list contains"), [], "the names")
    toggle(visit, ".side [type=checkbox]")
    for wanted in ("jdbc://db-7", "库存"):
        same(search(visit, wanted, "3 names or values contain"), [f"/found/{name}" for name in forms], "the values")
    visit.sees(".found li .detail", "<img src=x")
    visit.inspect("search")
    search(visit, "/staging", "At least 100 names or values contain")
    visit.press("Find more")
    visit.sees(".found p", "120 names or values contain")
    same(len(set(visit.texts(".found li a"))), 120, "the different paths")
    toggle(visit, ".side [type=checkbox]")


def holder_of_a_lock_is_marked_only_where_it_is_certain(visit):
    owner = Client(visit.port)
    for name, first in {"unreadable": {"flags": EPHEMERAL_SEQUENTIAL, "acl": UNREADABLE}, "persistent": {"flags": 2}}.items():
        visit.client.create(f"/{name}")
        holder = owner.create(f"/{name}/lock-", **first)
        owner.create(f"/{name}/lock-", flags=EPHEMERAL_SEQUENTIAL)
        visit.open(f"/{name}")
        visit.sees(".children tbody tr:nth-child(2)", owner.session)
        same(visit.texts(".children .badge"), [], "the marks")
        visit.sees(".children .detail", "Nobody is marked")
        owner.delete(holder)
        visit.sees(".children tbody tr:only-child", "first in line")
    owner.close()


CHECKS = [
    upload_leaves_acls_alone_and_lists_their_changes_first,
    folder_of_plain_files_is_uploaded_and_downloaded,
    newest_child_is_reached_and_only_children_are_deleted,
    url_becomes_one_encoded_name,
    new_child_takes_a_file_and_the_acl_of_its_parent,
    value_is_downloaded_and_uploaded_as_a_plain_file,
    editor_numbers_a_thousand_lines_and_jumps_to_a_mistake,
    json_is_edited_indented_and_saved_on_one_line,
    text_is_edited_in_gbk_and_latin_1,
    subtree_is_copied_compared_renamed_and_protected,
    deleted_node_is_restored_with_its_acl_and_version,
    history_of_a_member_that_got_the_whole_tree_names_the_others,
    visitor_without_the_history_undoes_a_delete,
    visitor_without_the_history_undoes_an_edit_at_a_pasted_path,
    search_finds_decoded_names_and_readable_values,
    holder_of_a_lock_is_marked_only_where_it_is_certain,
]
