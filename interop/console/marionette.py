"""Drives a headless Firefox over its remote control, Marionette, with the methods of `browser.Browser`."""

import base64
import json
import os
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from browser import DOUBLE_CLICK_MS, Driver, Failure

START_SECONDS = 120
KEYS = {"Backspace": "\ue003", "Tab": "\ue004", "Enter": "\ue006", "Escape": "\ue00c"}
LISTEN = """window.problems ??= (addEventListener('error', ({ message }) => problems.push(message)),
    addEventListener('unhandledrejection', ({ reason }) => problems.push(String(reason))), [])"""


class Firefox(Driver):
    """A browser with one page. It resolves no names, so it reaches only addresses that a check gives it."""

    def __init__(self) -> None:
        self.profile = tempfile.TemporaryDirectory(prefix="zebu-console-", ignore_cleanup_errors=True)
        folder = Path(self.profile.name)
        preferences = {
            "marionette.port": 0,
            "network.dns.disabled": True,
            "network.proxy.type": 0,
            "network.trr.mode": 5,
            "network.connectivity-service.enabled": False,
            "browser.download.folderList": 2,
            "browser.download.dir": str(folder / "downloads"),
            "browser.download.alwaysOpenPanel": False,
            "ui.prefersReducedMotion": 1,
        }
        lines = (f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in preferences.items())
        (folder / "user.js").write_text("".join(lines))
        (folder / "downloads").mkdir()
        command = ["firefox-esr", "--headless", "--marionette", "--no-remote", "--profile", str(folder)]
        quiet = subprocess.DEVNULL
        self.process = subprocess.Popen(command, env={**os.environ, "HOME": str(folder)}, stdout=quiet, stderr=quiet)
        self.problems: list[str] = []
        try:
            self.connect(folder / "MarionetteActivePort")
        except BaseException:
            self.__exit__()
            raise

    def connect(self, port: Path) -> None:
        end = time.monotonic() + START_SECONDS
        while not (port.exists() and port.read_text()):
            if time.monotonic() > end:
                raise Failure("Firefox does not start")
            time.sleep(0.1)
        self.stream = socket.create_connection(("127.0.0.1", int(port.read_text())), START_SECONDS).makefile("rwb")
        self.receive()
        self.send("NewSession")

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        self.profile.cleanup()

    def receive(self) -> bytes:
        length = b""
        while (byte := self.stream.read(1)) not in b":":
            length += byte
        return self.stream.read(int(length))

    def send(self, command: str, **parameters: object):
        text = json.dumps([0, 1, f"WebDriver:{command}", parameters]).encode()
        self.stream.write(b"%d:%s" % (len(text), text))
        self.stream.flush()
        _, _, error, result = json.loads(self.receive())
        if error:
            raise Failure(f"{command}: {error['message']}")
        return result.get("value")

    def open(self, address: str) -> None:
        self.send("Navigate", url=address)

    def look(self, width: int, height: int, _scheme: str = "light", _is_phone: bool = False) -> None:
        """Sets the size of the window, which Firefox keeps somewhat wider than a phone."""
        self.send("SetWindowRect", width=width, height=height)

    def run(self, script: str):
        whole = f"{LISTEN}; return Promise.resolve({script}).then((value) => [value, problems.splice(0)])"
        # Firefox answers null if the page is reloaded meanwhile, as after a logout.
        value, problems = self.send("ExecuteScript", script=whole, args=[]) or (None, [])
        self.problems += problems
        return value

    def press(self, key: str) -> None:
        strokes = [{"type": kind, "value": KEYS.get(key, key)} for kind in ("keyDown", "keyUp")]
        self.send("PerformActions", actions=[{"type": "key", "id": "keyboard", "actions": strokes}])

    def double_click(self, x: int, y: int) -> None:
        click = [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]
        steps = [{"type": "pointerMove", "x": x, "y": y}, *click, {"type": "pause", "duration": DOUBLE_CLICK_MS}, *click]
        self.send("PerformActions", actions=[{"type": "pointer", "id": "mouse", "actions": steps}])

    def type(self, text: str) -> None:
        self.run(f"document.execCommand('insertText', false, {json.dumps(text)})")

    def downloads(self) -> Path:
        return Path(self.profile.name, "downloads")

    def picture(self, path: str) -> None:
        Path(path).write_bytes(base64.b64decode(self.send("TakeScreenshot", full=False)))
