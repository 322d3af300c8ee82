"""Runs `odradek` servers and a browser for the console's tests, which act as a user does."""

import html
import os
import re
import secrets
import select
import shlex
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import expect, sync_playwright

from odradek.cli.main import argument_parser

SOURCE = Path(__file__).parents[2] / "src"
WAIT_S = 30
HOSTILE = "<img src=x onerror=alert(1)>\"'/../?#&{{7*7}}"
QUIET = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-pings",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)

# A refresh can reload the page, which removes the message of a change. A hidden page does not refresh, and `done` reveals it again.
HIDE_PAGE_WITH_MESSAGE = """
if (location.protocol.startsWith("http") && sessionStorage.done)
  Object.defineProperty(document, "hidden", {value: true, configurable: true})
"""

expect.set_options(timeout=WAIT_S * 1_000)


@contextmanager
def started(home, *words, ready=r"https?://\S+", forbidden="Traceback"):
    """Run a server command, and yield the part of its output that matches `ready`. With an empty `ready` it does not wait.

    Its log must not contain `forbidden`.
    """
    environment = {**os.environ, "XDG_CONFIG_HOME": str(home), "XDG_DATA_HOME": str(home), "PYTHONPATH": str(SOURCE)}
    environment.pop("ODRADEK_CONTEXT", None)
    log = home / f"{words[0]}-{len(list(home.iterdir()))}.log"
    with log.open("w") as errors:
        process = subprocess.Popen([sys.executable, "-m", "odradek", *words], stdout=subprocess.PIPE, stderr=errors, env=environment)
    try:
        output = ""
        while not (found := re.search(f"({ready})\\s" if ready else "()", output)):
            chunk = os.read(process.stdout.fileno(), 4096) if select.select([process.stdout], [], [], 2 * WAIT_S)[0] else b""
            assert chunk, output + log.read_text()
            output += chunk.decode()
        yield found[1].replace("localhost", "127.0.0.1")
    finally:
        process.terminate()
        try:
            process.wait(WAIT_S)
        finally:
            process.kill()
            process.stdout.close()
    assert forbidden not in log.read_text(), log.read_text()


def console(home, *words):
    return started(home, "console", "--host", "127.0.0.1", "--port", "0", *words)


@contextmanager
def chromium():
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    if program is None:
        pytest.skip("Chromium is not installed")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=QUIET, chromium_sandbox=os.geteuid() != 0)
        yield browser
        browser.close()


@contextmanager
def tab(browser, base_url):
    """A page in a new session. A script error, an alert or a violation of the content security policy fails the test."""
    context = browser.new_context(base_url=base_url, reduced_motion="reduce")
    context.add_init_script(HIDE_PAGE_WITH_MESSAGE)
    page = context.new_page()
    page.set_default_timeout(WAIT_S * 1_000)
    problems = []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("dialog", lambda dialog: (problems.append(f"alert: {dialog.message}"), dialog.dismiss()))
    page.on("console", lambda message: "Content Security Policy" in message.text and problems.append(message.text))
    yield page
    context.close()
    assert problems == []


def click(page, name, role="button"):
    """Click in the open dialog, or else on the page."""
    scope = page.locator("dialog[open]") if page.locator("dialog[open]").count() else page
    scope.get_by_role(role, name=name, exact=True).first.click()


def fill(page, values):
    """Fill in the visible fields with these labels. The label `confirm` stands for the confirmation."""
    for label, value in values.items():
        scope = page.locator("dialog[open]") if page.locator("dialog[open]").count() else page.locator("main")
        field = scope.locator("[name=confirm]") if label == "confirm" else scope.get_by_label(label, exact=True)
        field = field.and_(page.locator("input, select, textarea")).locator("visible=true")
        field.select_option(value) if field.evaluate("one => one.tagName") == "SELECT" else field.fill(value)


def done(page, message):
    """Wait for the message of a change. Returns its equivalent command line, which the real parser must accept."""
    toast = page.locator("#toast").filter(has=page.locator("strong", has_text=re.compile(re.escape(message))))
    command = toast.evaluate("one => [one.querySelector('code').textContent, one.querySelector('[aria-label=Dismiss]').click()][0]")
    page.evaluate("delete document.hidden")
    check_command(command)
    return command


def check_command(command):
    words = shlex.split(command)
    words = words[words.index("odradek") + 1 :]
    if words[0] == "sql":
        words.insert(1, "shell")
    argument_parser(words[0]).parse_args(words)


class Session:
    """An HTTP client with a session and its CSRF token, for requests that the pages do not offer."""

    def __init__(self, base_url):
        self.client = httpx.Client(base_url=base_url, timeout=WAIT_S, trust_env=False, headers={"x-refresh": "1"})
        self.reload()

    def reload(self):
        self.token = re.search(r'"csrf-token" content="(\w+)"', self.client.get("missing").text)[1]

    def post(self, path, fields=(), **headers):
        headers = {"x-csrf-token": self.token, "x-submission": secrets.token_hex(8), **headers}
        return self.client.post(path, json=list(dict(fields).items()), headers=headers)

    def agree(self, path, fields=()):
        """Submit a form, and agree to the effect that it shows."""
        effect = self.post(path, fields)
        assert effect.status_code == 428, effect.text
        return self.post(path, dict(fields) | agreement(effect.text))


def agreement(effect):
    """The fields that a browser adds when the user agrees to the effect in this HTML."""
    fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', effect))
    if name := re.search(r"<code>(.*)</code> to confirm", effect):
        fields["confirm"] = name[1]
    return {name: html.unescape(value) for name, value in fields.items()}
