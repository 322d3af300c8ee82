"""The forms that a sequence fills in, and what each must change when the console reports success.

An effect gets the `Submission` and the facts before it, and returns the facts that change. None removes a fact.
It raises `Violation` if the page has not shown what is destroyed.
"""

import re
from collections.abc import Callable
from typing import NamedTuple

from tests.console.sequences.servers import CREATE_TOTAL, field_names, schema_text

SECRET = "hunter2"
RETENTIONS = {"7d": ("604800000", "7 days"), "2h": ("7200000", "2 hours"), "7": ("7", "7 milliseconds")}
QUERIES = "SELECT n FROM $numbers WHERE n > 0 ORDER BY n;", "SELECT n * 1.10 AS n FROM $numbers WHERE n > 1 ORDER BY n;"
SCRIPTS = (
    *QUERIES,
    CREATE_TOTAL,
    "CREATE VIEW $low AS SELECT n FROM $numbers WHERE n < 2;",
    "CREATE VIEW $high AS SELECT n FROM $numbers WHERE n > 2;",
    "DROP VIEW $twice;",
    "DROP MATERIALIZED VIEW $total CASCADE;",
    f"CREATE SINK $copy FROM $total INTO 'postgresql://app:{SECRET}@127.0.0.1:$port/shop';",
    f"SELECT 1; -- password={SECRET}",
)


class Violation(Exception):
    def __init__(self, invariant, detail):
        super().__init__(f"{invariant}: {detail}")
        self.invariant = invariant


class Submission(NamedTuple):
    """What the user saw at the click, and the console's message. `review` is the text around the button, if that has an effect."""

    values: dict
    review: str
    message: str = ""


class Form(NamedTuple):
    """`fields` has the candidates for each field name. A dialog has the selector of its `opener`."""

    selector: str
    fields: dict
    effect: Callable
    opener: str = ""


def dialog(dialog_id, fields, effect, about=""):
    return Form(f"#{dialog_id} > form", fields, effect, f'[data-open="{dialog_id}"]{about}')


def require_shown(submission, *texts):
    if not submission.review or not all(text in submission.review for text in texts):
        raise Violation("effect is shown", f"{texts} should be in the review {submission.review!r}")


def removal(name, *texts):
    def effect(submission, facts):
        require_shown(submission, name, *(text(facts) for text in texts))
        return {fact: None for fact in facts if fact[1] == name}

    return effect


def create_topic(submission, _):
    name, values = submission.values["name"].strip(), submission.values
    return {
        ("partitions", name): int(values["partitions"] or 1),
        ("records", name): [],
        ("setting", name, "cleanup.policy"): "delete",
        ("setting", name, "retention.ms"): values["set.retention.ms"] or ...,
    }


def grow(submission, _):
    return {("partitions", "$t1"): int(submission.values["partitions"])}


def truncate(submission, facts):
    require_shown(submission, "$t1")
    shown_count = int(re.search(r"up to (\d+) record", submission.review)[1])
    kept_count = max(len(facts["records", "$t1"]) - shown_count, 0)
    return {("records", "$t1"): lambda records: len(records) == kept_count}


def produce(submission, facts):
    record = submission.values["key"] or "null", submission.values["value"]
    return {("records", "$t1"): sorted([*facts["records", "$t1"], record])}


def set_retention(submission, _):
    typed = submission.values["value"]
    stored, words = RETENTIONS.get(typed, (typed, ""))
    require_shown(submission, "$t1", f"to {words}")
    return {("setting", "$t1", "retention.ms"): stored}


def reset_offsets(submission, facts):
    offset = {"earliest": 0, "latest": 4}[submission.values["target"]]
    require_shown(submission, "$group", f"\t{facts['offset', '$group']}\t{offset}\t")
    return {("offset", "$group"): offset}


def register(submission, _):
    if "already" in submission.message:
        return {}
    version = int(re.search(r"as version (\d+)", submission.message)[1])
    return {
        ("latest version", "$subject"): version,
        ("fields", "$subject"): field_names(submission.values["schema"]),
        ("level", "$subject"): ...,
    }


def execute(submission, facts):
    verb, name = re.match(r"(\w+) [A-Z ]+ (\$\w+)", submission.values["sql"]).groups()
    if verb == "CREATE":
        return {("view", name): True}
    dropped = [name, "$twice"] if ("view", "$twice") in facts else [name]
    require_shown(submission, *dropped)
    return {("view", name): None for name in dropped}


PAGE_FORM = "main form[data-draft]"
FORMS = {
    "create topic": dialog(
        "create", {"name": ("$t3", "$t4 ", "$t1"), "partitions": ("2", "3"), "set.retention.ms": ("3600000",)}, create_topic
    ),
    "add partitions": dialog("grow", {"partitions": ("3", "4")}, grow),
    "truncate": dialog("truncate", {"partition": ("0", "1", "")}, truncate),
    "delete topic": dialog("delete", {}, removal("$t1")),
    "produce": Form(PAGE_FORM, {"key": ("a", "é b"), "value": ("red  wine", "tea", f"password={SECRET}")}, produce),
    "retention": dialog("configure", {"value": (*RETENTIONS, "7 apples")}, set_retention, '[aria-label="Edit retention.ms"]'),
    "reset offsets": dialog("reset", {"target": ("earliest", "latest")}, reset_offsets),
    "delete group": dialog("delete", {}, removal("$group", lambda facts: f"at offset {facts['offset', '$group']}")),
    "edit connector": Form(
        PAGE_FORM,
        {"set.file": ("$home/second", "$home/third"), "other_settings": (f"db.password={SECRET}", "")},
        lambda submission, _: {("file", "$out"): submission.values["set.file"]},
    ),
    "pause": Form('form[action$="verb=pause"]', {}, lambda *_: {("is paused", "$out"): True}),
    "resume": Form('form[action$="verb=resume"]', {}, lambda *_: {("is paused", "$out"): False}),
    "delete connector": dialog("delete", {}, removal("$out")),
    "register": Form(PAGE_FORM, {"schema": (schema_text("a", "b"), schema_text("a", "c"), schema_text("a"), "{")}, register),
    "level": dialog(
        "level",
        {"level": ("FULL", "NONE", "")},
        lambda submission, _: {("level", "$subject"): submission.values["level"] or "BACKWARD"},
    ),
    "delete subject": dialog("delete", {}, removal("$subject")),
    "sql": Form(PAGE_FORM, {"sql": SCRIPTS}, execute),
    "create sink": dialog(
        "sink",
        {"name": ("$copy",), "relation": ("$total",), "url": (f"postgresql://app:{SECRET}@127.0.0.1:$port/shop",)},
        lambda *_: {},
    ),
}
