"""Kafka Connect: connectors, a form generated from each plugin's settings, dry runs, logs and the DLQ. Also the lag of mirrors.

Dry runs, logs, the DLQ and topic repair are Odradek extensions. With another worker, their pages explain that.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

from starlette.responses import Response

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.base.sql_labels import sql_label
from odradek.client import ClientError
from odradek.client.dead_letters.core.queue import connector_queue
from odradek.client.dead_letters.retention import read_expiry
from odradek.config.redaction import HIDDEN, redacted_config, redacted_text, secrets_of
from odradek.console.cluster.connector_secrets import password_settings
from odradek.console.cluster.services import Service
from odradek.console.cluster.visibility import limited_view
from odradek.console.errors import Failure
from odradek.console.http.effects import Effect, fingerprint, require_unchanged
from odradek.console.http.page import Change, Page, Routes, command_line, option
from odradek.console.records.config_topics import reject_config_topics
from odradek.console.redaction import hiding, redacted_value
from odradek.console.view.formats import as_text, counted
from odradek.health.sql_connectors import sql_deletion_warning, sql_noun
from odradek.sql.language.syntax.sql_names import sql_name
from odradek.toolkit.dead_letters.counter import COUNT_WAIT_S
from odradek.web.clients.connect import kept_slot_warning

routes: Final = Routes()

CLASS: Final = "connector.class"
REPAIR: Final = "topic.repair"
CONTROLS: Final = {"pause": ("PUT", "Paused"), "resume": ("PUT", "Resumed"), "restart": ("POST", "Restarted")}
NOT_FOUND: Final = 404
# A new connector starts with these values if it has the settings. The worker's defaults stay those of earlier releases.
RECOMMENDED: Final = {REPAIR: "true"}
SHOWN_KEYS_MAX: Final = 5
_DLQ_EFFECTS: Final = {
    "retry": "They go through the connector again, with its current configuration, after any newer records of the same key.",
    "discard": "They are never delivered. They stay in the DLQ topic until odradek dlq purge or its retention deletes them.",
}
_CDC_CLASS: Final = re.compile(r"(?:^|\.)(?:postgres|mysql|mariadb)(?:[-_]?changes)?(?:connector)?$", re.IGNORECASE)


def _worker(page: Page) -> Service:
    if page.cluster.connect is None:
        raise Failure("No Connect worker is configured", "Start the console with --connect URL.", status=404)
    return page.access.service("Connect", page.cluster.connect)


def _command(page: Page, *words: object) -> str:
    return command_line("connect", *words, "--url", _worker(page).url)


async def _extension(page: Page, method: str, *path: str, body: object = None) -> Any:
    """The response, or None if the worker has no such route."""
    try:
        return await _worker(page).call(method, *path, body=body)
    except Failure as failure:
        if failure.status == NOT_FOUND:
            return None
        raise


async def _shown_config(page: Page, name: str) -> tuple[dict[str, str], dict[str, str]]:
    """A connector's configuration, and the same without its secrets."""
    config = await _worker(page).call("GET", "connectors", name, "config")
    return config, redacted_config(config, await password_settings(_worker(page), config))


def _secrets(config: Mapping[str, str], shown: Mapping[str, str]) -> list[str]:
    return secrets_of(config, {name for name, text in shown.items() if text == HIDDEN})


def _dlq_value(record: Mapping[str, object]) -> str:
    """A sink can read Connect's own topics, so its DLQ can have their records."""
    key, value = (as_text(record.get(part)).encode(errors="replace") for part in ("key", "value"))
    return (redacted_value(key, value) or b"").decode()


@routes.get("/connect")
async def connector_list(page: Page) -> Response:
    if page.cluster.connect is None:
        return page.render("connect/list.html", connectors=None)
    found = await _worker(page).call("GET", "connectors", query="expand=status&expand=info")
    wanted = page.query.text("q").lower()
    rows = [(name, one["status"], one["info"]["config"].get(CLASS, "")) for name, one in sorted(found.items()) if wanted in name.lower()]
    return page.render("connect/list.html", connectors=page.sliced(rows))


@routes.get("/connector")
async def connector_page(page: Page) -> Response:
    name, tab = page.query.required("name"), page.query.choice("tab", ("status", "logs", "dlq", "tables"))
    status, (config, shown) = await _worker(page).call("GET", "connectors", name, "status"), await _shown_config(page, name)
    secrets = _secrets(config, shown)
    values: dict[str, Any] = {"config": shown, "hide": lambda text: redacted_text(text, secrets)}
    values["is_cdc"] = bool(_CDC_CLASS.search(config.get(CLASS, "")))
    if tab == "status" and values["is_cdc"]:
        # MySQL has no slot, and another worker has no such route.
        slot = await page.panel("the replication slot", _worker(page).call("GET", "connectors", name, "slot"))
        if not isinstance(slot, Failure) or slot.status in (HTTPStatus.ACCEPTED, HTTPStatus.SERVICE_UNAVAILABLE):
            values["slot"] = slot
    elif tab == "tables":
        with hiding(secrets):
            found = await _extension(page, "GET", "connectors", name, "tables")
        values |= {"found": found, "tables": page.sliced(found["tables"] if found else []), "keys_max": SHOWN_KEYS_MAX}
    elif tab == "logs":
        values["lines"] = await _extension(page, "GET", "connectors", name, "logs")
    elif tab == "dlq":
        has_dlq = bool(config.get("errors.deadletterqueue.topic.name"))
        with hiding(secrets):
            records = await _extension(page, "GET", "connectors", name, "dlq") if has_dlq else []
        values |= {"has_dlq": has_dlq, "value_of": _dlq_value, "records": None if records is None else page.sliced(records)}
        values |= {"count": None, "expiry": None}
        if records:
            # Workers of earlier releases do not report their state, and the list is useful without the counts.
            with suppress(Failure, ClientError):
                values |= await _dlq_summary(page, name)
    return page.render(f"connect/{tab}.html", name=name, connector=status, **values)


async def _dlq_summary(page: Page, name: str) -> dict[str, object]:
    state = await _worker(page).call("GET", "connectors", name, "dlq", "state")
    queue = connector_queue(name, state)
    topic = (await page.admin.describe_topics([queue.topic])).topics[queue.topic]
    if str(topic.topic_id) != state["topic_id"]:
        return {}
    count = await page.access.dead_letters.counter.count(page.admin, topic, queue, wait_s=COUNT_WAIT_S)
    return {"count": count, "expiry": await read_expiry(page.admin, topic.name)}


@routes.get("/connect/edit")
async def connector_form(page: Page) -> Response:
    name, plugin = page.query.exact("name"), page.query.text("plugin")
    stored, values = await _shown_config(page, name) if name else ({}, {})
    plugin = values.get(CLASS, plugin)
    if not plugin:
        return page.render("connect/plugins.html", plugins=await _worker(page).call("GET", "connector-plugins"))
    definitions = {one["name"]: one for one in await _worker(page).call("GET", "connector-plugins", plugin, "config")}
    if not name:
        values = {key: value for key, value in RECOMMENDED.items() if key in definitions}
    groups: dict[str, list[Any]] = {"": [], "Connector": []}
    for one in definitions.values():
        if one["name"] not in ("name", CLASS):
            is_basic = one["name"] in values or one["name"] == "topics" or (one["required"] and one["default_value"] is None)
            groups.setdefault("" if is_basic else one["group"] or "Connector", []).append(one)
    others = {key: value for key, value in values.items() if key not in definitions and key not in ("name", CLASS)}
    lines = "\n".join(f"{key}={value}".replace("\n", "\\n") for key, value in others.items())
    return page.render(
        "connect/form.html",
        name=name,
        plugin=plugin,
        groups=groups,
        values=values,
        others=lines,
        version=fingerprint(stored) if name else "",
        can_repair=REPAIR in definitions,
    )


def _form_name(page: Page) -> str:
    return page.form.required("name") if page.form.flag("exists") else page.form.name("name")


async def _submitted_config(page: Page) -> dict[str, str]:
    """The form's configuration. A field of an existing connector that the user did not edit keeps its value, which may be a secret."""
    form = page.form
    name = _form_name(page)
    given = form.with_prefix("set.") | form.assignments("other_settings")
    config = {key: value for key, value in given.items() if value}
    if form.flag("exists"):
        stored, shown = await _shown_config(page, name)
        require_unchanged(form, stored, f"The connector {name}")
        for key, text in shown.items():
            # One-line fields drop or escape line breaks.
            if given.get(key) in (text, text.replace("\n", "").replace("\r", ""), text.replace("\n", "\\n").strip()):
                config[key] = stored[key]
    if unedited := [key for key, value in config.items() if value and HIDDEN in value]:
        raise Failure(f"Enter the secret in {unedited[0]} again", f"The value has changed but still contains {HIDDEN}.")
    return config | {"name": name, CLASS: form.required("plugin")}


@routes.post("/connect/try")
async def dry_run(page: Page) -> Response:
    """Validate the form and preview its first records. This runs the connector's code, so a read-only console does not offer it."""
    page.check_writable()
    config = await _submitted_config(page)
    secrets = secrets_of(config, await password_settings(_worker(page), config))
    path = ("connector-plugins", config[CLASS], "config")
    with hiding(secrets):
        infos = await _worker(page).call("PUT", *path, "validate", query="warnings=true", body=config)
        errors = [f"{one['value']['name']}: {text}" for one in infos["configs"] if one["value"] for text in one["value"]["errors"]]
        rows = None if errors else await _extension(page, "POST", *path, "try", body=config)
    # A sink's row is from TOPIC-PARTITION@OFFSET.
    await reject_config_topics(page.access, {row["from"].rpartition("-")[0] for row in rows or () if isinstance(row["from"], str)})
    return page.render(
        "connect/dry_run.html",
        errors=errors,
        warnings=[one["message"] for one in infos.get("warnings", ())],
        rows=rows,
        hide=lambda text: redacted_text(text, secrets),
        command=page.command("connect", "try", "connector.json"),
    )


async def _reject_compaction(page: Page, config: Mapping[str, str]) -> None:
    """Raises Failure if the configuration would compact existing topics."""
    if REPAIR not in config:
        return
    infos = await _worker(page).call("PUT", "connector-plugins", config[CLASS], "config", "validate", query="warnings=true", body=config)
    for warning in infos.get("warnings", ()):
        if warning.get("needs_confirmation"):
            detail = f'{warning["message"]}. To accept this, select "Compact existing topics" and save again.'
            raise Failure("Confirm the compaction", detail, status=409)


async def _change_text(page: Page, name: str, config: Mapping[str, str]) -> str:
    """It has no values, which can be secrets."""
    stored = await _worker(page).call("GET", "connectors", name, "config")
    changed = sorted(key for key in stored.keys() | config.keys() if stored.get(key) != config.get(key))
    return f"Saved the connector {name}, and changed {', '.join(changed) or 'nothing'}."


@routes.action("/connect/save")
def save(page: Page) -> Change:
    name = _form_name(page)

    async def run() -> str:
        config = await _submitted_config(page)
        message = await _change_text(page, name, config) if page.form.flag("exists") else f"Created the connector {name}."
        secrets = secrets_of(config, await password_settings(_worker(page), config))
        with hiding(secrets):
            if not page.form.flag("compact"):
                await _reject_compaction(page, config)
            if page.form.flag("exists"):
                await _worker(page).call("PUT", "connectors", name, "config", body=config)
            else:
                await _worker(page).call("POST", "connectors", body={"name": name, "config": config})
        # A new connector has no status until a worker has started it.
        for _ in range(20):
            if await _extension(page, "GET", "connectors", name, "status"):
                break
            await asyncio.sleep(0.25)
        return message

    return Change(
        command=_command(page, "create", "connector.json", *(["--yes"] if page.form.flag("compact") else [])),
        audit=("ALTER" if page.form.flag("exists") else "CREATE", "CONNECTOR", name),
        run=run,
        next_url=page.url("connector", name=name),
    )


@routes.action("/connector/control")
def control(page: Page) -> Change:
    name, verb = page.query.required("name"), page.query.choice("verb", CONTROLS)

    async def run() -> str:
        method, done = CONTROLS[verb]
        with hiding(_secrets(*await _shown_config(page, name))):
            await _worker(page).call(method, "connectors", name, verb, query="includeTasks=true" if verb == "restart" else "")
        return f"{done} {name}."

    return Change(command=_command(page, verb, name), audit=(verb.upper(), "CONNECTOR", name), run=run)


@routes.action("/connector/delete")
def delete(page: Page) -> Change:
    name = page.query.required("name")
    warning = ""

    async def plan() -> Effect:
        nonlocal warning
        config = await _worker(page).call("GET", "connectors", name, "config")
        await _reject_part_of_sql(page, name, sql_noun(name, config))
        with suppress(Failure):
            warning = kept_slot_warning(name, await _worker(page).call("GET", "connectors", name, "slot"))
        warnings = [f"Warning: {text}" for text in (sql_deletion_warning(name, config), warning) if text]
        return Effect(
            title=f"This stops the tasks of {name}, and deletes its configuration",
            lines=["Its topics and offsets stay.", *warnings],
            verb="Delete connector",
            basis=config,
            confirm=name,
        )

    async def run() -> str:
        await _worker(page).call("DELETE", "connectors", name)
        return f"Deleted the connector {name}." + (f" Warning: {warning}" if warning else "")

    command = _command(page, "delete", name)
    return Change(command=command, audit=("DELETE", "CONNECTOR", name), plan=plan, run=run, next_url=page.url("connect"))


async def _reject_part_of_sql(page: Page, name: str, noun: str | None) -> None:
    """Raises Failure if the SQL server has the connector's sink or source, and if it does not respond."""
    if noun is None or page.cluster.sql is None:
        return
    server = page.access.service("The SQL server", page.cluster.sql)
    body = {"ksql": f"SHOW {noun.upper()}S;"}
    # ksqlDB lacks the statement.
    found = await server.call("POST", "ksql", body=body, headers=OWN_CLIENT_HEADERS, accepted=(400,), is_quick=True)
    for entry in found[0][f"{noun}s"] if isinstance(found, list) else ():
        if entry["connector"] == name:
            statement = f"DROP {noun.upper()} {sql_name(entry['name'])};"
            detail = f"Nothing was deleted, because the {noun} would be incomplete. To delete both, run {statement}"
            command = command_line("sql", "--server", server.url, "-e", statement)
            raise Failure(f"This connector belongs to the {noun} {sql_label(entry['name'])}", detail, status=409, command=command)


@routes.action("/connector/dlq")
def resolve(page: Page) -> Change:
    """Retry or discard one DLQ record, or all that the effect has listed."""
    name, verb, record_id = page.query.required("name"), page.query.choice("verb", _DLQ_EFFECTS), page.form.text("record")
    ids: list[str] = []
    secrets: list[str] = []

    async def plan() -> Effect:
        secrets[:] = _secrets(*await _shown_config(page, name))
        with hiding(secrets):
            records = await _worker(page).call("GET", "connectors", name, "dlq", is_slow=True)
        shown_ids = page.form.text("ids") if "reviewed" in page.form else ""
        if wanted := set(filter(None, (record_id or shown_ids).split(","))):
            records = [record for record in records if record["id"] in wanted]
        if not records:
            raise Failure("The list of dead letters has changed", "Nothing was done. Reload the page.", status=409)
        ids[:] = [record["id"] for record in records]
        lines = [_DLQ_EFFECTS[verb]]
        if unclear_count := sum(bool(record.get("being_tried")) for record in records):
            lines.append(f"{counted(unclear_count, 'record')} may have been delivered, because a worker stopped during a retry.")
        return Effect(
            title=f"This {'retries' if verb == 'retry' else 'discards'} {counted(len(ids), 'dead letter')} of {name}",
            lines=lines,
            rows=[f"{record['id']}: {redacted_text(record.get('reason') or 'no reason', secrets)}" for record in records],
            verb=verb.capitalize(),
            basis=ids,
            confirm=name if verb == "discard" else None,
            fields={"ids": ",".join(ids)},
        )

    async def run() -> str:
        with hiding(secrets):
            done = await _worker(page).call("POST", "connectors", name, "dlq", verb, body={"ids": ids})
        if verb == "discard":
            return f"Discarded {done['discarded']} of {len(ids)} records."
        if done["failed"]:
            reason = redacted_text(next(iter(done["failed"].values())), secrets)
            raise Failure(f"{done['written']} written, {len(done['failed'])} failed again", reason)
        return f"Delivered {done['written']} of {len(ids)} records." + (" Retry again for the rest." if done["untried"] else "")

    topic = page.form.text("topic") or "TOPIC"
    command = page.command("dlq", verb, topic, record_id or "--all", *option("--owner", name), "--connect", _worker(page).url)
    return Change(command=command, audit=(verb.upper(), "CONNECTOR", name), plan=plan, run=run)


@routes.action("/connector/tables")
def compare_or_repair(page: Page) -> Change:
    """Compare all tables, or repair one."""
    name, verb = page.query.required("name"), page.query.choice("verb", ("compare", "repair"))
    tables = [page.form.required("table")] if verb == "repair" else []

    async def run() -> str:
        with hiding(_secrets(*await _shown_config(page, name))):
            await _worker(page).call("POST", "connectors", name, "tables", verb, body={"tables": tables})
        return f"Requested a repair of {tables[0]}." if tables else "Requested a comparison."

    command = _command(page, "compare", name, *tables, *(["--repair", "--force"] if tables else ()))
    return Change(command=command, audit=(verb.upper(), "CONNECTOR", name), run=run)


@routes.get("/connect/mirrors")
async def mirrors(page: Page) -> Response:
    services = [page.access.service("The mirror", url) for url in page.cluster.mirrors]
    view = await limited_view(page.access)
    failures, flows, failed_over = [], {}, set()
    totals: defaultdict[tuple[str, str], Counter[str]] = defaultdict(Counter)
    for found in await asyncio.gather(*(one.metrics() for one in services), return_exceptions=True):
        if isinstance(found, Failure):
            failures.append(found)
            continue
        if isinstance(found, BaseException):
            raise found
        for name, labels, value in found if view is None else view.mirror_metrics(found):
            if name == "odradek_mirror_flow_up":
                flows[labels["flow"]] = bool(value)
            elif name == "odradek_mirror_flow_failed_over" and value:
                failed_over.add(labels["flow"])
            elif name.startswith("odradek_mirror_") and "topic" in labels:
                totals[labels["flow"], labels["topic"]][name.removeprefix("odradek_mirror_")] += int(value)
    rows = page.sliced(sorted(totals.items(), key=lambda row: row[0]))
    return page.render("connect/mirrors.html", failures=failures, flows=flows, failed_over=failed_over, rows=rows)
