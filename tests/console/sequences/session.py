"""Performs the steps of one sequence, and checks the console's invariants after each.

A step is a tuple such as `("type", "produce", "key", "a")`. One that is not possible is skipped, so any part of a sequence can be replayed.
"""

import time
from contextlib import contextmanager
from pathlib import Path

from tests.console.sequences.forms import FORMS, QUERIES, SECRET, Submission, Violation
from tests.console.sequences.outside import CHANGES
from tests.console.sequences.pages import PAGES
from tests.console.sequences.servers import AREAS
from tests.console.sequences.tabs import Tab, Typed

ACTION_MS_MAX = 30_000
# A page that does not refresh shows its age after a minute.
AGING_MS = 61_000
RESPONSES = "once", "twice", "lost", "slow"


@contextmanager
def session(platform, patience_s, plant=None):
    """`plant` edits a script of the console: it has the file's name, a text and the replacement."""
    with platform.resources() as resources, platform.browser.new_context(base_url=platform.url, reduced_motion="reduce") as context:
        context.set_default_timeout(ACTION_MS_MAX)
        context.add_init_script(path=Path(__file__).with_name("browser.js"))
        if plant is not None:
            name, original, replacement = plant
            text = context.request.get(f"/static/{name}").text()
            assert text.count(original) == 1, f"{name} no longer has the text to replace"
            script = text.replace(original, replacement)
            context.route(f"**/static/{name}", lambda route: route.fulfill(body=script, content_type="text/javascript"))
        yield Session(context, resources, patience_s)


class Session:
    def __init__(self, context, resources, patience_s):
        self._context, self._resources, self._patience_s = context, resources, patience_s
        self._messages, self._problems = [], []
        # The forms and values of all submissions whose success the user never saw.
        self._unseen = []
        context.expose_function("reportChange", lambda message: self._messages.append(resources.contract(message)))
        context.expose_function("reportProblem", lambda problem: self._problems.append(problem))
        context.on("weberror", lambda error: self._problems.append(str(error.error)))
        self._tabs = [Tab(context.new_page(), resources) for _ in range(2)]
        self._facts = {area: self._read(area) for area in AREAS}

    @property
    def _tab(self):
        return self._tabs[0]

    @property
    def area(self):
        return PAGES[self._tab.page_name].area if self._tab.page_name else None

    def _read(self, area):
        return {fact: value for fact, value in self._resources.facts(area).items() if value is not None}

    def possible_steps(self):
        tab, sight = self._tab, self._tab.sight
        steps = [("outside", name) for name, change in CHANGES.items() if change.is_possible(self._facts[change.area].get(change.fact))]
        if not (sight and sight["isHeld"]):
            steps += [("switch",), *(("open", name) for name in PAGES if name != tab.page_name)]
        if sight is None:
            return steps
        steps += [("reload",), *[("back",)] * sight["canGoBack"], *[("forward",)] * sight["canGoForward"]]
        for name in tab.usable_forms:
            steps += [("type", name, field, text) for field, texts in FORMS[name].fields.items() for text in texts]
            if sight["forms"][name]["hasButton"] and not sight["isHeld"]:
                steps += [("submit", name, response) for response in RESPONSES]
        if sight["isHeld"]:
            return [*steps, ("release",)]
        if sight["isRefreshed"]:
            steps.append(("online",) if sight["isOffline"] else ("offline",))
        if sight["hasDialog"] or sight["canDiscard"]:
            steps.append(("cancel",))
        if not sight["hasDialog"]:
            steps += [("dialog", name) for name in tab.form_names if name in sight["openers"]]
        return steps

    def perform(self, step):
        """Raises Violation."""
        getattr(self, f"_{step[0]}")(*step[1:])
        if self._tab.page.url == "about:blank":
            return
        self._tab.look()
        if self.area is not None:
            self._expect(self.area, {}, "only a submission changes the cluster")
            self._eventually(self._check_typed_text)
            self._eventually(self._check_page)
        self._check_secrets()
        if self._problems:
            raise Violation("no script or request fails", self._problems)

    def finish(self):
        for area in AREAS:
            self._expect(area, {}, "only a submission changes the cluster")

    def _eventually(self, check):
        deadline_s = time.monotonic() + self._patience_s
        while True:
            try:
                return check()
            except Violation:
                if time.monotonic() > deadline_s:
                    raise
            self._tab.page.wait_for_timeout(100)
            if self._tab.sight is not None:
                self._tab.look()

    # Steps

    def _open(self, name):
        self._tab.page.goto(self._resources.expand(PAGES[name].path))

    def _reload(self):
        self._tab.page.reload()

    def _back(self):
        self._tab.page.go_back()

    def _forward(self):
        self._tab.page.go_forward()

    def _offline(self):
        self._tab.page.evaluate("probe.isOffline = true")

    def _online(self):
        self._tab.page.evaluate("probe.isOffline = false")

    def _switch(self):
        self._tabs.reverse()
        self._tab.page.bring_to_front()

    def _dialog(self, name):
        opener = self._tab.page.locator(FORMS[name].opener)
        if not opener.is_visible():
            self._tab.page.get_by_text("Manage", exact=True).click()
        opener.click()

    def _cancel(self):
        tab = self._tab
        for name in tab.usable_forms:
            tab.forget(name)
        if tab.sight["hasDialog"]:
            tab.page.locator("dialog[open] [data-close]:visible").first.click()
            return
        with tab.page.expect_navigation():
            tab.page.locator("button[data-discard]").click()

    def _type(self, form, name, text):
        tab = self._tab
        field = tab.page.locator(FORMS[form].selector).locator(f'[name="{name}"]')
        if field.evaluate("field => field.matches('select')"):
            field.select_option(text)
        else:
            field.evaluate("field => field.closest('details')?.toggleAttribute('open', true)")
            field.fill(self._resources.expand(text))
        typed = tab.typed(form)
        if text != tab.sight["forms"][form]["values"][name] or typed.values:
            tab.remember(form, typed._replace(values=typed.values | {name: text}))

    def _outside(self, name):
        change = CHANGES[name]
        before = self._facts[change.area].get(change.fact)
        change.make(self._resources)

        def read_change():
            self._facts[change.area] = self._read(change.area)
            if self._facts[change.area].get(change.fact) == before:
                raise Violation("a command has its effect", name)

        self._eventually(read_change)

    def _submit(self, form, response):
        tab, area = self._tab, self.area
        shown = tab.sight["forms"][form]
        typed = tab.typed(form)
        self._messages.clear()
        self._click_submit(form, shown["confirmation"], response)
        has_succeeded = bool(self._messages)
        if has_succeeded and response in ("lost", "slow"):
            tab.remember(form, typed._replace(unseen=shown["values"]))
        elif has_succeeded and form != "sql":
            tab.forget(form)
        elif typed.unseen not in (None, shown["values"]):
            tab.remember(form, typed._replace(unseen=None))
        tab.held = (form, shown["values"], has_succeeded) if response == "slow" else None
        tab.look()
        if has_succeeded:
            self._check_change(area, form, Submission(shown["values"], shown["review"], self._messages[0]), typed)
        if has_succeeded and response in ("lost", "slow"):
            self._unseen.append((form, shown["values"]))
        if form == "sql" and shown["values"]["sql"] in QUERIES and response == "once":
            self._check_result(shown["values"]["sql"])

    def _click_submit(self, form, confirmation, response):
        """It leaves the tab's sight as it was, because the model of the typed text belongs to the page of the click."""
        tab, sight = self._tab, self._tab.sight
        if confirmation:
            tab.page.locator("[name=confirm]:visible").fill(self._resources.expand(confirmation))
        script = """([selector, response]) => {
            const button = probe.buttonOf(document.querySelector(selector));
            Object.assign(probe, {nextResponse: response, afterResponse: () => button.click()});
            return button;
        }"""
        button = tab.page.evaluate_handle(script, [FORMS[form].selector, response]).as_element()
        button.click(click_count=2 if response == "twice" and not sight["hasDialog"] else 1)
        tab.look()
        # The browser does not submit an invalid form.
        tab.page.evaluate("probe.nextResponse = ''")
        tab.sight = sight

    def _release(self):
        tab = self._tab
        form, values, has_succeeded = tab.held
        shown = tab.sight["forms"][form]
        if has_succeeded and form != "sql" and (shown is None or shown["values"] == values):
            tab.forget(form)
        elif has_succeeded:
            tab.remember(form, Typed(tab.typed(form).values))
        tab.page.evaluate("() => { const { release } = probe; probe.release = null; release(); }")

    # Invariants

    def _check_change(self, area, form, submission, typed):
        if typed.unseen == submission.values and form == "produce":
            self._expect(area, {}, "a second submission does nothing")
        elif (form, submission.values) not in self._unseen or self._read(area) != self._facts[area]:
            self._expect(area, FORMS[form].effect(submission, self._facts[area]), "what is shown is what runs")

    def _expect(self, area, changes, invariant):
        """A change can be `...` for any value, or a predicate."""

        def check():
            found = self._read(area)
            expected = self._facts[area] | changes
            differences = {}
            for fact in found.keys() | expected.keys():
                value, wanted = found.get(fact), expected.get(fact)
                if not (wanted is ... or (wanted(value) if callable(wanted) else value == wanted)):
                    differences[fact] = f"{value}, expected {wanted}"
            if differences:
                raise Violation(invariant, differences)
            self._facts[area] = found

        self._eventually(check)

    def _check_result(self, query):
        shown = [row[0] for row in self._tab.sight["tables"].get("Rows", ())]
        expected = [line.partition(":")[2].strip("} ") for line in self._resources.run("sql", "-e", query, "-o", "json").splitlines()]
        if shown != expected:
            raise Violation("what is shown is what runs", f"the page has {shown}, and the command line {expected}")

    def _check_typed_text(self):
        tab, sight = self._tab, self._tab.sight
        for form in () if sight["isError"] else tab.form_names:
            typed, shown = tab.typed(form).values, sight["forms"][form]
            if typed and (shown is None or not typed.items() <= shown["values"].items()):
                raise Violation("typed text is kept", f"{form} should have {typed}, and has {shown and shown['values']}")
        if tab.page_name == "sql" and sight["highlighted"] != sight["forms"]["sql"]["values"]["sql"]:
            raise Violation("what is shown is what runs", f"the editor is drawn as {sight['highlighted']!r}")

    def _check_page(self):
        tab, sight, facts = self._tab, self._tab.sight, self._facts[self.area]
        page = PAGES[tab.page_name]
        if page.compare is None:
            return
        is_gone = page.subject is not None and page.subject not in facts
        shown, expected = (sight["isError"], is_gone) if is_gone or sight["isError"] else page.compare(sight, facts)
        if shown == expected:
            tab.matched_document = sight["documentId"]
            return
        cannot_refresh = not sight["isRefreshed"] or sight["isOffline"] or is_gone
        if tab.matched_document == sight["documentId"] and cannot_refresh and sight["saysOutdated"]:
            return
        # Waiting for the page's timers would take most of a search's time.
        shift_ms = 0 if sight["isRefreshed"] else AGING_MS
        tab.page.evaluate("shiftMs => { probe.clockShiftMs += shiftMs; document.dispatchEvent(new Event('visibilitychange')); }", shift_ms)
        raise Violation("a page is current or says that it is not", f"{tab.page_name} shows {shown}, and the command line {expected}")

    def _check_secrets(self):
        kept = f"{self._tab.sight['stored']} {self._context.cookies()}"
        if SECRET in kept:
            raise Violation("the browser keeps no secret", kept)
