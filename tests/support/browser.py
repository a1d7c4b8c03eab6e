"""Drives headless Chromium over the DevTools protocol. The browser can reach only 127.0.0.1."""

import base64
import itertools
import json
import os
import signal
import socket
import subprocess

from support.wait import SLOW, until

# With CAP_SYS_NICE, Chromium raises its own priority and starves the other tests.
CHROMIUM = [*(["setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice"] if os.geteuid() == 0 else []), "chromium"]
FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--no-first-run", "--disable-dev-shm-usage", "--lang=en-US",
         "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--ignore-certificate-errors",
         "--remote-debugging-pipe"]


class Browser:
    def __init__(self, folder, *flags):
        self.socket, child = socket.socketpair()
        self.socket.settimeout(120 * SLOW)
        with child:  # Chromium reads descriptor 3 and writes descriptor 4.
            self.process = subprocess.Popen(
                ["sh", "-c", 'exec "$@" 3<&0 4<&0 </dev/null', "sh", *CHROMIUM, *FLAGS, *flags,
                 f"--user-data-dir={folder}", "about:blank"],
                stdin=child, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)
        self.ids, self.unread, self.events, self.session, self.tab = itertools.count(1), b"", [], {}, None

    def close(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        self.socket.close()

    def call(self, method, **params):
        number = next(self.ids)
        request = {"id": number, "method": method, "params": params, **self.session}
        self.socket.sendall(json.dumps(request).encode() + b"\0")
        while True:
            while b"\0" not in self.unread:
                data = self.socket.recv(1 << 20)
                assert data, "Chromium has exited"
                self.unread += data
            text, _, self.unread = self.unread.partition(b"\0")
            message = json.loads(text)
            if message.get("id") == number:
                assert "result" in message, message
                return message["result"]
            self.events.append(message)

    def open(self, url, viewport=None):
        """Replaces the tab with a new one, which has an empty session storage."""
        self.session = {}
        if self.tab:
            self.call("Target.closeTarget", **self.tab)
        self.tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **self.tab)
        for domain in ("Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        if viewport:
            self.call("Emulation.setScrollbarsHidden", hidden=True)
            self.call("Emulation.setDeviceMetricsOverride", width=viewport[0], height=viewport[1], deviceScaleFactor=1,
                      mobile=False)
        self.call("Page.navigate", url=url)

    def screenshot(self, path):
        """Saves the whole page as PNG, or only the viewport while a dialog is open."""
        whole = self.run("!document.querySelector('dialog[open]')")
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot", captureBeyondViewport=whole)["data"]))

    def seen(self, method):
        return [event["params"] for event in self.events if event.get("method") == method]

    def faults(self):
        """Uncaught exceptions and violations of the Content-Security-Policy."""
        return self.seen("Runtime.exceptionThrown") + [
            event for event in self.seen("Log.entryAdded")
            if event["entry"]["level"] == "error" and event["entry"]["source"] != "network"]

    def run(self, script):
        response = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in response, response
        return response["result"].get("value")

    def on(self, selector, script):
        """Waits until an element `e` is visible and enabled, and returns the value of the script."""
        return until(lambda: self.run(f"(e => e?.checkVisibility() && !e.disabled && [({script})])"
                                      f"(document.querySelector({json.dumps(selector)}))"),
                     f"{selector} is usable", 60, pause=0.05)[0]

    def click(self, selector):
        self.on(selector, "e.click()")

    def type(self, selector, text):
        self.on(selector, "e.focus(), e.select()")
        self.call("Input.insertText", text=text)

    def press(self, key, code):
        """Presses a key, such as ("Escape", 27), as the keyboard would."""
        for kind in ("keyDown", "keyUp"):
            self.call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=code,
                      text="\r" if key == "Enter" and kind == "keyDown" else "")

    def drag(self, start, end):
        """Presses the mouse button at one point (x, y) of the viewport, and releases it at another."""
        for kind, (x, y) in (("mousePressed", start), ("mouseMoved", end), ("mouseReleased", end)):
            self.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def wait_text(self, selector, *parts):
        def check():
            text = self.on(selector, "e.innerText")
            assert all(part in text for part in parts), text
            return text

        return until(check, f"{selector} shows {parts}", 60, pause=0.05)
