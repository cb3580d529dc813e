"""Drives a headless Firefox over its remote control, Marionette."""

import json
import socket

from waiting import until

from site_of_test import Site


class Firefox:
    def __init__(self, site: Site, port: int) -> None:
        """Start Firefox, which resolves every name to 127.0.0.1."""
        profile = site.folder / "firefox"
        profile.mkdir()
        preferences = {
            "marionette.port": port,
            "network.dns.forceResolve": "127.0.0.1",
            "network.auth.confirmAuth.enabled": False,
            "dom.security.https_first": False,
        }
        lines = (f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in preferences.items())
        (profile / "user.js").write_text("".join(lines))
        site.start("firefox-esr", "--headless", "--marionette", "--profile", str(profile), HOME=str(site.folder))
        until("Firefox listens", lambda: self._connect(port))
        self._receive()
        self._send("NewSession")

    def _connect(self, port: int) -> bool:
        try:
            self._stream = socket.create_connection(("127.0.0.1", port), 120).makefile("rwb")
        except ConnectionRefusedError:
            return False
        return True

    def _receive(self) -> bytes:
        length = b""
        while (byte := self._stream.read(1)) not in b":":
            length += byte
        return self._stream.read(int(length))

    def _send(self, command: str, **parameters: object) -> object:
        text = json.dumps([0, 1, f"WebDriver:{command}", parameters]).encode()
        self._stream.write(b"%d:%s" % (len(text), text))
        self._stream.flush()
        _, _, error, result = json.loads(self._receive())
        assert error is None, error["message"]
        return result.get("value")

    def open(self, address: str) -> None:
        self._send("Navigate", url=address)

    def run(self, expression: str) -> object:
        return self._send("ExecuteScript", script=f"return {expression}", args=[])
