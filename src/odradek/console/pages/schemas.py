"""The schema registry: subjects, versions, diffs, and checking and registering a new version.

The registry decides whether it accepts a schema. The console compares the schema with each version to find what it would break.
"""

from __future__ import annotations

import asyncio
import json
import re
from dataclasses import dataclass
from typing import Any, Final

from starlette.responses import Response

from odradek.console.errors import Failure
from odradek.console.http.effects import require_unchanged
from odradek.console.http.page import Change, Page, Routes, command_line, option
from odradek.console.pages.records import registry_option
from odradek.console.view.diffs import LINES_MAX, side_by_side
from odradek.schema.compatibility import CompatibilityLevel, EarlierSchema, Incompatibility, incompatibilities
from odradek.schema.formats import parse, under_policy
from odradek.schema.parsed_schema import InvalidSchema, ParsedSchema
from odradek.serde.registered_schema import Refusal, Schema, registered_schema_of
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.levels import change_level, read_level
from odradek.web.timed_work import TimedWork, WorkTookTooLong

routes: Final = Routes()

EXTENSIONS: Final = {"AVRO": "avsc", "JSON": "json", "PROTOBUF": "proto"}
SUBJECTS_PER_PAGE: Final = 25
# Comparing some schemas takes exponential time.
CHECK_TIMEOUT_S: Final = 10
SHOWN_CHARACTERS_MAX: Final = 256 << 10
NOT_FOUND: Final = 404
# The empty value removes the subject's own level.
LEVELS: Final = {"": "Inherit the registry's level"} | {level.value: level.replace("_", " ").capitalize() for level in CompatibilityLevel}
# TopicNameStrategy, with an optional registry context.
_TOPIC_SUBJECT: Final = re.compile(r"(?::[^:]*:)?([A-Za-z0-9._-]+)-(?:value|key)")


@dataclass(frozen=True, slots=True)
class Version:
    number: int
    id: int
    kind: str
    text: str
    references: list[dict[str, Any]]


def _registry(page: Page) -> RegistryClient:
    registry = page.access.registry if page.request.method == "GET" else page.access.patient_registry
    if registry is None:
        raise Failure("No schema registry is configured", status=404)
    return registry


async def _call(page: Page, method: str, *path: object, query: str = "", body: object = None, is_optional: bool = False) -> Any:
    """With `is_optional`, something that does not exist is None."""
    found = await asyncio.to_thread(_registry(page).ask, method, registry_path(*map(str, path)) + query, body)
    if not isinstance(found, Refusal):
        return found
    if is_optional and found.status == NOT_FOUND:
        return None
    title = "The schema registry denied access" if found.status in (401, 403) else "The schema registry rejected the request"
    raise Failure(title, f"{found.message} [{found.code}]", status=found.status if 401 < found.status < 500 else 502)


async def _version(page: Page, subject: str, number: int | str) -> Version:
    found = await _call(page, "GET", "subjects", subject, "versions", number)
    kind = found.get("schemaType", "AVRO")
    return Version(found["version"], found["id"], kind, _indented(kind, found["schema"]), found.get("references", []))


def _indented(kind: str, text: str) -> str:
    try:
        data = json.loads(text, parse_float=_exact_float) if kind != "PROTOBUF" else None
    except ValueError, RecursionError:
        data = None
    return text if data is None else json.dumps(data, indent=2, ensure_ascii=False)


def _exact_float(text: str) -> float:
    """Raise ValueError if the number would be written differently, because the editor would then register a changed schema."""
    if repr(number := float(text)) != text:
        raise ValueError(text)
    return number


async def _config(page: Page, subject: str) -> tuple[str, str | None]:
    """The subject's compatibility level and policy."""
    found = await _call(page, "GET", "config", subject, query="?defaultToGlobal=true", is_optional=True) or await _call(
        page, "GET", "config"
    )
    return found.get("compatibilityLevel", "BACKWARD"), found.get("compatibilityPolicy")


def _topic_of(subject: str) -> str | None:
    found = _TOPIC_SUBJECT.fullmatch(subject)
    return found[1] if found else None


@routes.get("/schemas")
async def subject_list(page: Page) -> Response:
    if page.access.registry is None:
        detail = "A schema registry stores the Avro, Protobuf and JSON schemas of topics. With one, the console also decodes records."
        return page.render(
            "unconfigured.html",
            title="No schema registry is configured",
            detail=detail,
            line=page.command("console", "--registry", "http://127.0.0.1:8081"),
        )
    wanted = page.query.text("q").lower()
    subjects = page.sliced(sorted(one for one in await _call(page, "GET", "subjects") if wanted in one.lower()), SUBJECTS_PER_PAGE)
    latest = await asyncio.gather(*(_call(page, "GET", "subjects", one, "versions", "latest", is_optional=True) for one in subjects.rows))
    return page.render("schemas/list.html", subjects=subjects, latest=latest, topic_of=_topic_of)


@routes.get("/schema")
async def subject_page(page: Page) -> Response:
    subject = page.query.required("subject")
    numbers = sorted(await _call(page, "GET", "subjects", subject, "versions"))
    version = await _version(page, subject, page.query.integer("version", 1) or "latest")
    command = command_line("schema", "show", subject, "--version", version.number, *registry_option(page))
    compared = page.query.integer("compare", 1)
    old = None if compared is None else await _version(page, subject, compared)
    return page.render(
        "schemas/subject.html",
        subject=subject,
        numbers=numbers,
        command=command,
        version=version,
        old=old,
        diff=None if old is None else await asyncio.to_thread(list, side_by_side(old.text, version.text)),
        lines_max=LINES_MAX,
        characters_max=SHOWN_CHARACTERS_MAX,
        level=await asyncio.to_thread(read_level, _registry(page), subject),
        levels=LEVELS,
        topic=_topic_of(subject),
    )


@routes.get("/schema/new")
async def new_version(page: Page) -> Response:
    subject = page.query.exact("subject")
    return page.render(
        "schemas/new.html", subject=subject, latest=await _version(page, subject, "latest") if subject else None, kinds=list(EXTENSIONS)
    )


def _schema_body(page: Page) -> dict[str, object]:
    try:
        references = json.loads(page.form.text("references", "[]"))
    except ValueError, RecursionError:
        raise Failure("The references are not valid JSON") from None
    return {"schemaType": page.form.choice("type", EXTENSIONS), "schema": page.form.required("schema"), "references": references}


@routes.post("/schema/check")
async def check(page: Page) -> Response:
    """Check a schema as the subject's next version and against each version, and list the groups that read the subject's topic."""
    subject, body = page.form.name("subject"), _schema_body(page)
    numbers = sorted(await _call(page, "GET", "subjects", subject, "versions", is_optional=True) or ())
    path = ("compatibility", "subjects", subject, "versions")
    verdict = await _call(page, "POST", *path, query="?verbose=true", body=body) if numbers else {"is_compatible": True}
    level, policy = await _config(page, subject)
    unfit = await _breaks(page, subject, body, numbers, policy)
    topic, sample = _topic_of(subject), await page.access.monitor.current()
    words = [f"schema.{EXTENSIONS[str(body['schemaType'])]}", *option("--subject", subject), *registry_option(page)]
    return page.render(
        "schemas/check.html",
        subject=subject,
        is_new=not numbers,
        verdict=verdict,
        level=level,
        unfit=unfit,
        topic=topic,
        groups=[group for group in sample.groups.values() if topic in group.lag_by_topic],
        command=page.command("schema", "breaks", *words) if topic else command_line("schema", "check", *words),
    )


async def _breaks(page: Page, subject: str, body: dict[str, Any], numbers: list[int], policy: str | None) -> list[Incompatibility]:
    """The versions that cannot read the new schema's records or the reverse, whatever the subject's compatibility level."""
    registry = page.access.registry
    assert registry is not None

    def load() -> list[tuple[Schema, dict[str, Schema]]]:
        schemas = [registered_schema_of(body).schema, *(registry.version(subject, one).schema for one in numbers)]
        return [(schema, registry.referenced(schema)) for schema in schemas]

    def parsed(schema: Schema, referenced: dict[str, Schema], *, is_new: bool = False) -> ParsedSchema:
        texts = {name: one.text for name, one in referenced.items()}
        return under_policy(parse(schema.schema_type, schema.text, texts, is_new=is_new), policy)

    def compare() -> list[Incompatibility]:
        earlier = [EarlierSchema(version=number, schema=parsed(*one)) for number, one in zip(numbers, old, strict=True)]
        return list(incompatibilities(parsed(*new, is_new=True), earlier, CompatibilityLevel.FULL_TRANSITIVE))

    work = TimedWork(CHECK_TIMEOUT_S, threads=1)
    try:
        new, *old = await asyncio.to_thread(load)
        return await work.run(compare)
    except (InvalidSchema, KeyError, TypeError) as error:
        raise Failure("The schema or its references are invalid", str(error)) from None
    except WorkTookTooLong:
        raise Failure(f"The comparison took more than {CHECK_TIMEOUT_S} seconds") from None
    finally:
        work.close()


@routes.action("/schema/register")
def register(page: Page) -> Change:
    subject = page.form.name("subject")

    async def run() -> str:
        body = _schema_body(page)
        before = await _call(page, "GET", "subjects", subject, "versions", is_optional=True) or []
        found = await _call(page, "POST", "subjects", subject, "versions", body=body)
        # Karapace and Confluent's registry before 8.0 return only the id.
        version = found.get("version") or (await _call(page, "POST", "subjects", subject, body=body))["version"]
        if version in before:
            return f"This is already version {version} of {subject}, so nothing changed. The latest version is {max(before)}."
        return f"Registered schema {found['id']} as version {version} of {subject}."

    file = f"schema.{EXTENSIONS[page.form.choice('type', EXTENSIONS)]}"
    command = command_line("schema", "register", file, *option("--subject", subject), *registry_option(page))
    return Change(command=command, audit=("WRITE", "SUBJECT", subject), run=run, next_url=page.url("schema", subject=subject))


@routes.action("/schema/compatibility")
def change_compatibility(page: Page) -> Change:
    subject, level = page.query.required("subject"), page.form.choice("level", LEVELS)

    async def run() -> str:
        # A registry would also store the level of a deleted subject, and apply it to the next one with that name.
        if await _call(page, "GET", "subjects", subject, "versions", is_optional=True) is None:
            raise Failure(f"The subject {subject} does not exist", "It may have been deleted. Nothing was changed.", status=NOT_FOUND)
        require_unchanged(page.form, await asyncio.to_thread(read_level, _registry(page), subject), "The compatibility level")
        before, after = await asyncio.to_thread(change_level, _registry(page), subject, level or None)
        if before == after:
            return f"The compatibility level of {subject} is already {after}."
        return f"Changed the compatibility level of {subject} from {before} to {after}."

    command = command_line("schema", "compatibility", subject, *(option("--level", level) or ["--inherit"]), *registry_option(page))
    return Change(command=command, audit=("ALTER_CONFIGS", "SUBJECT", subject), run=run)


@routes.action("/schema/delete")
def delete(page: Page) -> Change:
    subject = page.query.required("subject")

    async def run() -> str:
        await _call(page, "DELETE", "subjects", subject)
        return f"Deleted the subject {subject}."

    command = command_line("schema", "delete", subject, *registry_option(page))
    return Change(command=command, audit=("DELETE", "SUBJECT", subject), run=run, confirm=subject, next_url=page.url("schemas"))
