"""The pages that a sequence visits. Each compares what it shows with the command line's facts.

A comparison gets the `sight`, which `browser.js` collects, and returns what is shown and what is expected.
"""

from collections.abc import Callable
from typing import NamedTuple


class Page(NamedTuple):
    """It is an error page while the fact `subject` is missing."""

    path: str
    area: str
    forms: tuple
    compare: Callable | None = None
    subject: tuple | None = None


def column(sight, table, index):
    return {row[0]: row[index] for row in sight["tables"].get(table, ()) if len(row) > index}


def topic_list(sight, facts):
    shown = {row[0]: (row[1], row[4]) for row in sight["tables"].get("Topics", ()) if row[0][2:].isdigit()}
    names = [fact[1] for fact in facts if fact[0] == "partitions"]
    return shown, {name: (str(facts["partitions", name]), str(len(facts["records", name]))) for name in names}


def records(text):
    def compare(sight, facts):
        shown = sorted((row[3], row[4]) for row in sight["tables"].get("Records", ()))
        return shown, sorted((key, value or "empty") for key, value in facts["records", "$t1"] if text in value)

    return compare


def partitions(sight, facts):
    rows = sight["tables"].get("Partitions", ())
    shown = len(rows), sum(int(row[6]) - int(row[5]) for row in rows if row[5].isdigit() and row[6].isdigit())
    return shown, (facts["partitions", "$t1"], len(facts["records", "$t1"]))


def configuration(sight, facts):
    shown = {name.split()[0]: value.partition(" ")[0] for name, value in column(sight, "Configuration", 1).items()}
    return shown.get("retention.ms"), facts["setting", "$t1", "retention.ms"]


def group_list(sight, facts):
    offset = facts.get(("offset", "$group"))
    return column(sight, "Groups", 5), {} if offset is None else {"$group": str(4 - offset)}


def group(sight, facts):
    return column(sight, "Offsets", 2), {"$numbers": str(facts["offset", "$group"])}


def connector_list(sight, facts):
    shown = {name: state.startswith("Paused") for name, state in column(sight, "Connectors", 3).items()}
    return shown, {name: is_paused for (kind, name, *_), is_paused in facts.items() if kind == "is paused"}


def connector(sight, facts):
    config = column(sight, "Configuration", 1)
    shown = "Paused" in sight["heading"], config.get("file"), config.get("errors.retry.timeout")
    return shown, (facts["is paused", "$out"], facts["file", "$out"], facts.get(("retry timeout", "$out")))


def subject_list(sight, facts):
    return column(sight, "Subjects", 3), {name: str(version) for (kind, name, *_), version in facts.items() if kind == "latest version"}


def subject(sight, facts):
    shown = sight["stats"].get("Compatibility", "").split(" ")[0].upper(), sight["schemaFields"]
    return shown, (facts["level", "$subject"], list(facts["fields", "$subject"]))


def catalog(sight, facts):
    return {name for name in sight["catalog"] if name.startswith("$")}, {fact[1] for fact in facts if fact[0] == "view"}


def materialized_views(sight, facts):
    return set(column(sight, "Materialized views", 0)), {"$total"} if ("view", "$total") in facts else set()


TOPIC = "partitions", "$t1"
MANAGE = "add partitions", "truncate", "delete topic"
PAGES = {
    "topics": Page("topics?q=$t", "topics", ("create topic",), topic_list),
    "records": Page("topic/$t1/records", "topics", MANAGE, records(""), TOPIC),
    "search": Page("topic/$t1/records?q=red", "topics", (), records("red"), TOPIC),
    "partitions": Page("topic/$t1/partitions", "topics", MANAGE, partitions, TOPIC),
    "produce": Page("topic/$t1/produce", "topics", ("produce",)),
    "configuration": Page("topic/$t1/configuration", "topics", ("retention",), configuration, TOPIC),
    "groups": Page("groups?q=$group", "groups", (), group_list),
    "group": Page("group?id=$group", "groups", ("reset offsets", "delete group"), group, ("offset", "$group")),
    "connectors": Page("connect", "connectors", (), connector_list),
    "connector": Page("connector?name=$out", "connectors", ("pause", "resume", "delete connector"), connector, ("file", "$out")),
    "edit connector": Page("connect/edit?name=$out", "connectors", ("edit connector",)),
    "subjects": Page("schemas?q=$subject", "schemas", (), subject_list),
    "subject": Page("schema?subject=$subject", "schemas", ("level", "delete subject"), subject, ("level", "$subject")),
    "new version": Page("schema/new?subject=$subject", "schemas", ("register",)),
    "sql": Page("sql", "views", ("sql",), catalog),
    "sources": Page("sources", "views", ("create sink",), materialized_views),
}


def page_at(path):
    """The name of the page, or None for one that is only passed through."""
    if path.startswith("sql?"):
        return "sql"
    return next((name for name, page in PAGES.items() if page.path == path), None)
