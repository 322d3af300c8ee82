"""One browser tab, and a model of the text that it has to keep."""

import json
import time
from contextlib import suppress
from typing import NamedTuple

from playwright.sync_api import Error as BrowserError

from tests.console.sequences.forms import FORMS
from tests.console.sequences.pages import PAGES, page_at

SETTLE_S_MAX = 60
SELECTORS = {name: form.selector for name, form in FORMS.items()}
OPENERS = {name: form.opener for name, form in FORMS.items() if form.opener}


class Typed(NamedTuple):
    """`unseen` has the values of a submission that succeeded, although the page never got the response."""

    values: dict
    unseen: dict | None = None


class Tab:
    def __init__(self, page, resources):
        self.page = page
        self.sight = None
        # The submission whose response is delayed: its form, its values, and whether it has succeeded.
        self.held = None
        self.matched_document = None
        self._resources = resources
        # A page's form belongs to its history entry, and a new entry continues the latest. A dialog belongs to its address.
        self._typed, self._latest = {}, {}

    @property
    def page_name(self):
        return self.sight and page_at(self.sight["path"])

    @property
    def form_names(self):
        return PAGES[self.page_name].forms if self.page_name else ()

    @property
    def usable_forms(self):
        return [name for name in self.form_names if self.sight["forms"][name]]

    def look(self):
        """Wait until no request is running, and collect what the page shows."""
        deadline_s = time.monotonic() + SETTLE_S_MAX
        while time.monotonic() < deadline_s:
            # A navigation interrupts the script.
            with suppress(BrowserError):
                if sight := self.page.evaluate("names => probe.isSettled() && probe.sight(...names)", [SELECTORS, OPENERS]):
                    self.sight = json.loads(self._resources.contract(json.dumps(sight)))
                    return
            self.page.wait_for_timeout(30)
        raise TimeoutError(f"{self.page.url} is still busy after {SETTLE_S_MAX} s")

    def _key(self, form):
        return form, self.sight["path" if FORMS[form].opener else "entry"]

    def typed(self, form):
        inherited = Typed({}) if FORMS[form].opener else self._latest.get(form, Typed({}))
        return self._typed.setdefault(self._key(form), inherited)

    def remember(self, form, typed):
        self._typed[self._key(form)] = self._latest[form] = typed

    def forget(self, form):
        for key in [key for key in self._typed if key[0] == form]:
            self._typed[key] = Typed({})
        self._latest[form] = Typed({})
