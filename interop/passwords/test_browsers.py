"""A known user edits a znode in both browsers, directly and behind nginx.

The pages have host names, because browsers treat 127.0.0.1 like HTTPS, and then send more headers.
"""

import json
import re
import socket

import browser as chromium
import pytest
from waiting import until

from firefox import Firefox
from site_of_test import HERE, LOGIN, REQUIRED, SPARE_PORT

ADMIN, PLAIN, AS_IN_MANUAL, WITH_LOGIN, MARIONETTE = range(SPARE_PORT, SPARE_PORT + 5)
NAME = "zk.example.org"


def start_nginx(site):
    (manual,) = re.findall("```nginx\n(.*?)```", (HERE / "../../docs/console.md").read_text(), re.DOTALL)
    manual, folder = manual.replace("8080", str(ADMIN)), site.folder
    (folder / "visitors").write_text("ann:{PLAIN}door\n")
    places = {
        PLAIN: f"location / {{ proxy_pass http://127.0.0.1:{ADMIN}; }}",
        AS_IN_MANUAL: manual,
        WITH_LOGIN: f"auth_basic zebu; auth_basic_user_file {folder}/visitors; {manual}",
    }
    servers = "".join(f"server {{ listen 127.0.0.1:{port}; {text} }}" for port, text in places.items())
    paths = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    text = f"user root; daemon off; master_process off; pid {folder}/nginx.pid;"
    text += f"events {{}} http {{ access_log off; {paths} {servers} }}"
    (folder / "nginx.conf").write_text(text)
    site.start("/usr/sbin/nginx", "-e", "stderr", "-c", str(folder / "nginx.conf"))

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", WITH_LOGIN)) == 0

    until("nginx listens", listens)


@pytest.fixture(params=["chromium", "firefox"])
def browser(request, site, monkeypatch):
    admin = f"admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={ADMIN}\nconsole.hostNames={NAME}\n"
    # Visitors from elsewhere get only as far as a client would, so the client port must not be on loopback alone.
    site.configure(REQUIRED, admin + "clientPortAddress=0.0.0.0\n")
    start_nginx(site)
    if request.param == "firefox":
        yield Firefox(site, MARIONETTE)
    else:
        monkeypatch.setattr(chromium, "FLAGS", [*chromium.FLAGS, "--host-resolver-rules=MAP * 127.0.0.1"])
        with chromium.Browser() as opened:
            yield opened


def shows(browser, text):
    until(f"the page shows {text!r}", lambda: text in (browser.run("document.body?.innerText") or ""))


def click(browser, text):
    button = f"[...document.querySelectorAll('button')].findLast((one) => one.textContent === {json.dumps(text)})"
    until(f"the page has {text!r}", lambda: browser.run(f"((one) => !!one && !one.closest('[inert]') && !one.click())({button})"))


def fill(browser, selector, text):
    field = f"document.querySelector({json.dumps(selector)})"
    until(f"the page has {selector}", lambda: browser.run(f"!!{field}"))
    browser.run(f"({field}.value = {json.dumps(text)}, {field}.dispatchEvent(new Event('input', {{bubbles: true}})))")


def log_in(browser, login):
    for field, text in zip(("username", "password"), login.split(":"), strict=True):
        fill(browser, f"[name={field}]", text)
    click(browser, "Log in")


def test_known_user_edits_and_strangers_see_nothing(site, browser):
    site.zebu("shell", "create", "/settings", "first-value")
    value = "first-value"
    for port in ADMIN, PLAIN, AS_IN_MANUAL, WITH_LOGIN:
        if port == WITH_LOGIN:
            browser.open(f"http://ann:door@{NAME}:{port}/console/icon.svg")
        browser.open(f"http://{NAME}:{port}/console/#/nodes/settings")
        shows(browser, "Only known users get in")
        click(browser, "Log in")
        log_in(browser, "shop:guess")
        shows(browser, "The password is wrong")
        assert value not in browser.run("document.body.innerText")
        log_in(browser, LOGIN)
        shows(browser, value)
        value = f"through-{port}"
        click(browser, "Edit data")
        fill(browser, ".editor textarea", value)
        click(browser, "Review and save")
        click(browser, "Save")
        until("the value is saved", lambda value=value: site.zebu("get", "/settings").strip() == value)

    site.zebu("shell", "setAcl", "/settings", "world:anyone:r")
    until("the page has the ACL", lambda: "everything" not in browser.run("document.querySelector('.node').innerText"))
    click(browser, "Edit data")
    shows(browser, "does not allow you to do this. Log in as")
    assert not browser.run("!!document.querySelector('.editor')")

    for port in ADMIN, AS_IN_MANUAL:
        browser.open(f"http://evil.example:{port}/console/")
        shows(browser, "add it to console.hostNames")
