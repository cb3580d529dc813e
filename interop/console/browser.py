"""Drives a headless Chromium over its DevTools protocol, through two pipes: no port is opened."""

import base64
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

ANSWER_SECONDS = 20
ATTEMPTS = 3
# The time between the two clicks of a double click.
DOUBLE_CLICK_MS = 200
FLAGS = [
    "--headless=new",
    "--remote-debugging-pipe",
    "--no-first-run",
    "--no-default-browser-check",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-domain-reliability",
    "--disable-extensions",
    "--disable-gpu",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--mute-audio",
    # Chromium must not look for anything outside of this machine.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--proxy-server=direct://",
]


class Failure(Exception):
    """A check that does not hold, or a browser that does not answer."""


class Driver:
    """What the drivers of both browsers share."""

    def __enter__(self):
        return self

    def wait(self, what, script, seconds=ANSWER_SECONDS):
        """Waits until an expression is true, and returns its value."""
        end, last = time.monotonic() + seconds, ""
        while True:
            try:
                if value := self.run(f"(() => {{ try {{ const found = {script}; return found instanceof Node || found }} catch {{ return null }} }})()"):
                    return value
            except Failure as failure:
                # The browser refuses scripts while it replaces the page.
                last = f" ({failure})"
            if time.monotonic() > end:
                raise Failure(f"not within {seconds} s: {what}{last}")
            time.sleep(0.05)

    def activate(self, what: str, target: str, aim: str, act: Callable[[object], None]) -> None:
        """Evaluates `aim` for the element `found`, and passes the result to `act`, until that element gets a click.

        The page may move or replace the element between the two steps. A user would then try again too.
        """
        listen = "found.addEventListener('click', () => { window.isMissed = false }, { once: true })"
        for _ in range(ATTEMPTS):
            act(self.wait(what, f"((found) => (window.isMissed = true, {listen}, {aim}))({target})"))
            if self.wait("the page answers", "[window.isMissed ?? false]") == [False]:
                return
        raise Failure(f"missed {ATTEMPTS} times: {what}")


class Browser(Driver):
    """A browser with one page."""

    def __init__(self, program="chromium"):
        self.profile = tempfile.TemporaryDirectory(prefix="zebu-console-", ignore_cleanup_errors=True)
        to_browser, self.output = os.pipe()
        self.input, from_browser = os.pipe()
        # Chromium reads from descriptor 3 and writes to descriptor 4.
        command = 'exec "$@" 3<&%d 4>&%d' % (to_browser, from_browser)
        # The sandbox of Chromium refuses to run as root.
        flags = FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else [])
        self.process = subprocess.Popen(
            ["bash", "-c", command, "bash", program, *flags, f"--user-data-dir={self.profile.name}", "about:blank"],
            pass_fds=[to_browser, from_browser],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(to_browser)
        os.close(from_browser)
        self.received = b""
        self.number = 0
        self.session = None
        self.problems = []
        target = self.send("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.send("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ["Page", "Runtime", "Log"]:
            self.send(f"{domain}.enable")

    def __exit__(self, *_):
        try:
            os.close(self.output)
            self.process.wait(5)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        os.close(self.input)
        self.profile.cleanup()

    def send(self, method, **parameters):
        """Sends a command, and returns its result."""
        self.number += 1
        message = {"id": self.number, "method": method, "params": parameters}
        if self.session:
            message["sessionId"] = self.session
        os.write(self.output, json.dumps(message).encode() + b"\0")
        while True:
            answer = self.receive(method)
            if answer.get("id") == self.number:
                if "error" in answer:
                    raise Failure(f"{method}: {answer['error']['message']}")
                return answer["result"]
            self.note(answer)

    def receive(self, method):
        while b"\0" not in self.received:
            part = os.read(self.input, 1 << 20)
            if not part:
                raise Failure(f"the browser ended during {method}")
            self.received += part
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def note(self, event):
        """Keeps exceptions and errors of the page, such as violations of its security policy."""
        parameters = event.get("params", {})
        if event.get("method") == "Runtime.exceptionThrown":
            details = parameters["exceptionDetails"]
            self.problems.append(details.get("exception", {}).get("description", details["text"]))
        elif event.get("method") == "Page.javascriptDialogOpening":
            # A check that has failed may leave text in an editor. The question whether to discard it would block the next page.
            leave = {"id": 0, "sessionId": self.session, "method": "Page.handleJavaScriptDialog", "params": {"accept": True}}
            os.write(self.output, json.dumps(leave).encode() + b"\0")
        elif event.get("method") == "Log.entryAdded" and parameters["entry"]["level"] == "error":
            if parameters["entry"]["source"] != "network":
                self.problems.append(parameters["entry"]["text"])

    def open(self, address):
        self.send("Page.navigate", url=address)

    def look(self, width, height, scheme="light", is_phone=False):
        """Sets the size of the window and the colour scheme. Nothing moves, so each look is complete at once."""
        self.send("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=is_phone)
        self.send("Emulation.setTouchEmulationEnabled", enabled=is_phone)
        features = {"prefers-color-scheme": scheme, "prefers-reduced-motion": "reduce"}
        self.send("Emulation.setEmulatedMedia", features=[{"name": name, "value": value} for name, value in features.items()])

    def run(self, script):
        """Runs an expression in the page, and returns its value."""
        result = self.send("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in result:
            details = result["exceptionDetails"]
            raise Failure(details.get("exception", {}).get("description", details["text"]))
        return result["result"].get("value")

    def press(self, key, text=None):
        """Presses a key. `key` is its name in JavaScript."""
        codes = {"Tab": 9, "Enter": 13, "Escape": 27, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
        text = text or {"Enter": "\r"}.get(key) or (key if len(key) == 1 else "")
        options = {"key": key, "windowsVirtualKeyCode": codes.get(key, 0)}
        self.send("Input.dispatchKeyEvent", type="keyDown", text=text, **options)
        self.send("Input.dispatchKeyEvent", type="keyUp", **options)

    def type(self, text):
        self.send("Input.insertText", text=text)

    def click(self, selector):
        """Clicks where the element is, as a user does."""

        def click_at(place: list[float]) -> None:
            for kind in ["mousePressed", "mouseReleased"]:
                self.send("Input.dispatchMouseEvent", type=kind, x=place[0], y=place[1], button="left", clickCount=1)

        middle = "((box) => box.width && [box.x + box.width / 2, box.y + box.height / 2])(found.getBoundingClientRect())"
        self.activate(f"{selector} can be clicked", f"document.querySelector({json.dumps(selector)})", middle, click_at)

    def double_click(self, x, y):
        for count in (1, 2):
            for kind in ["mousePressed", "mouseReleased"]:
                self.send("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count)
            time.sleep(DOUBLE_CLICK_MS / 1000)

    def downloads(self):
        """Returns the folder in which the following downloads are saved."""
        folder = Path(self.profile.name, "downloads")
        folder.mkdir(exist_ok=True)
        self.send("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(folder))
        return folder

    def picture(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.send("Page.captureScreenshot")["data"]))
