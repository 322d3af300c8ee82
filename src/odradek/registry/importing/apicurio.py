"""Reads and writes the export ZIP files of Apicurio Registry versions 2 and 3.

An artifact maps to a subject, and its content ID to the schema ID that Confluent's clients read from records. Groups do not map to
contexts, so two artifacts with the same name in different groups cannot both be imported.
"""

from __future__ import annotations

import io
import json
import zipfile
from hashlib import sha256
from pathlib import Path
from typing import Final
from urllib.parse import quote

from odradek.base.json_value import JsonObject, JsonValue
from odradek.base.utf8 import decoded_text
from odradek.registry.importing.saved_schemas import SavedSchemas, SavedVersion

ENTRY_BYTES_MAX: Final = 64 << 20
TYPES: Final = ("AVRO", "JSON", "PROTOBUF")
_ENABLED, _DISABLED = "ENABLED", "DISABLED"
_COMPATIBILITY: Final = "COMPATIBILITY"
# The earliest ZIP timestamp, fixed so that the same schemas always produce the same file.
_NO_TIME: Final = (1980, 1, 1, 0, 0, 0)


def schemas_in_zip(path: Path) -> SavedSchemas:
    """Raises ValueError if the file is not an Apicurio export, or has two artifacts with the same name."""
    try:
        with zipfile.ZipFile(path) as archive:
            names = archive.namelist()
            contents = {
                _number(one, "contentId"): (name, one) for name in names if name.endswith(".Content.json") for one in [_json(archive, name)]
            }
            versions = [_json(archive, name) for name in names if name.endswith(".ArtifactVersion.json")]
            rules = [_json(archive, name) for name in names if name.endswith(".ArtifactRule.json")]
            artifacts = {_key(one): one for name in names if name.endswith(".Artifact.json") for one in [_json(archive, name)]}
            texts = {key: decoded_text(_read(archive, name.removesuffix("json") + "data")) for key, (name, _) in contents.items()}
    except zipfile.BadZipFile as error:
        raise ValueError(str(error)) from error
    if not versions:
        raise ValueError("the ZIP file is not an Apicurio export")
    group_by_name: dict[str, str] = {}
    found, skipped = [], []
    for version in sorted(versions, key=lambda one: (_key(one), _place(one))):
        group, name = _key(version)
        if group_by_name.setdefault(name, group) != group:
            raise ValueError(f"the groups {group_by_name[name]} and {group} both have {name}; export one of them at a time")
        content_id = _number(version, "contentId")
        _, content = contents[content_id]
        kind = version.get("artifactType") or artifacts.get((group, name), {}).get("artifactType") or content.get("artifactType")
        if kind not in TYPES:
            skipped.append(f"{name} is {kind}, which is not a record schema")
            continue
        body: JsonObject = {"schemaType": kind, "schema": texts[content_id]}
        references = _references(content)
        if references:
            body["references"] = references
        is_deleted = version.get("state") == _DISABLED
        found.append(SavedVersion(subject=name, version=_place(version), id=content_id, body=body, is_deleted=is_deleted))
    configs: dict[str | None, JsonObject] = {
        _key(rule)[1]: {"compatibilityLevel": rule["configuration"]} for rule in rules if rule.get("type") == _COMPATIBILITY
    }
    return SavedSchemas(found, configs, skipped)


def zip_of_schemas(schemas: SavedSchemas) -> bytes:
    """Write a version 2 export, which later releases also accept. Schema metadata and rules are omitted."""
    files: dict[str, JsonObject | str] = {"manifest.Manifest.json": {"exportVersion": "1.0", "systemName": "Odradek", "exportedOn": 0}}
    content_by_id: dict[int, str] = {}
    newest = {one.subject: one.version for one in sorted(schemas.versions, key=lambda one: one.version) if not one.is_deleted}
    for number, one in enumerate(schemas.versions, 1):
        assert one.id is not None, "an export has ids"
        text, kind = str(one.body["schema"]), one.body.get("schemaType") or "AVRO"
        if one.id not in content_by_id:
            references = _serialized_references(one)
            digest = sha256((text + (references or "")).encode()).hexdigest()
            # Two schemas that differ only in their metadata would otherwise have the same content hash.
            digest = digest if digest not in content_by_id.values() else sha256(f"{text}{one.id}".encode()).hexdigest()
            content_by_id[one.id] = digest
            file = f"content/{digest}.Content"
            about: JsonObject = {"contentId": one.id, "canonicalHash": digest, "contentHash": digest, "artifactType": kind}
            files |= {f"{file}.json": about | {"serializedReferences": references}, f"{file}.data": text}
        files[f"{_folder(one.subject)}/versions/{one.version}.ArtifactVersion.json"] = {
            "globalId": number,
            "groupId": None,
            "artifactId": one.subject,
            "version": str(one.version),
            "versionId": one.version,
            "artifactType": kind,
            "state": _DISABLED if one.is_deleted else _ENABLED,
            "createdOn": 0,
            "isLatest": newest.get(one.subject) == one.version,
            "contentId": one.id,
        }
    for subject, config in schemas.configs.items():
        rule: JsonObject = {"configuration": config.get("compatibilityLevel")}
        if subject is None:
            files[f"rules/{_COMPATIBILITY}.GlobalRule.json"] = rule | {"ruleType": _COMPATIBILITY}
        else:
            rule |= {"groupId": None, "artifactId": subject, "type": _COMPATIBILITY}
            files[f"{_folder(subject)}/rules/{_COMPATIBILITY}.ArtifactRule.json"] = rule
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writing:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, _NO_TIME)
            entry.compress_type = zipfile.ZIP_DEFLATED
            writing.writestr(entry, content if isinstance(content, str) else json.dumps(content, ensure_ascii=False))
    return archive.getvalue()


def _folder(subject: str) -> str:
    return f"groups/default/artifacts/{quote(subject, safe='')}"


def _serialized_references(version: SavedVersion) -> str | None:
    rows = version.body.get("references")
    if not isinstance(rows, list) or not rows:
        return None
    found = [
        {"groupId": None, "artifactId": one["subject"], "version": str(one["version"]), "name": one["name"]}
        for one in rows
        if isinstance(one, dict)
    ]
    return json.dumps(found, ensure_ascii=False)


def _references(content: JsonObject) -> list[JsonValue]:
    rows = json.loads(str(content.get("serializedReferences") or "[]"))
    return [{"name": one["name"], "subject": one["artifactId"], "version": int(one["version"])} for one in rows]


def _key(row: JsonObject) -> tuple[str, str]:
    """An artifact's group and name."""
    return str(row.get("groupId") or "default"), str(row["artifactId"])


def _place(version: JsonObject) -> int:
    """A version's number: its name if that is numeric, and otherwise its position."""
    name = str(version.get("version"))
    return (
        int(name) if name.isascii() and name.isdigit() else _number(version, "versionOrder" if "versionOrder" in version else "versionId")
    )


def _number(row: JsonObject, name: str) -> int:
    value = row[name]
    if not isinstance(value, int):
        raise TypeError(f"{name} is not a number")
    return value


def _json(archive: zipfile.ZipFile, name: str) -> JsonObject:
    value = json.loads(_read(archive, name))
    if not isinstance(value, dict):
        raise TypeError(f"{name} is not a JSON object")
    return value


def _read(archive: zipfile.ZipFile, name: str) -> bytes:
    if archive.getinfo(name).file_size > ENTRY_BYTES_MAX:
        raise ValueError(f"{name} is larger than {ENTRY_BYTES_MAX >> 20} MiB")
    return archive.read(name)
