"""Exports the resources of the services: SQL definitions, subjects and connectors."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, Final, final

from odradek.apply.cluster import Cluster
from odradek.apply.connectors import UNASSIGNED, connector_configs, connector_statuses
from odradek.apply.errors import ApplyError
from odradek.apply.exported_folder import ExportedFolder
from odradek.apply.folder import SCHEMAS
from odradek.apply.planning import topic_of
from odradek.apply.schemas import call, is_registration_denied
from odradek.apply.variables import escaped
from odradek.config.redaction import HIDDEN, reader_config
from odradek.registry.core.contracts import VERSION_PROPERTY
from odradek.security.acl import AclOperation
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.schema_folder import texts_of
from odradek.serde.subjects.versions import LATEST, versions_of
from odradek.sql.libraries import require_sql_libraries
from odradek.web.clients.connect import WorkerClient, password_names
from odradek.web.service_topics import has_internal_name

_WHOLE_REGISTRY: Final = "`odradek schema export` has them"
_DEFAULTS: Final = {"compatibilityLevel": "BACKWARD", "mode": "READWRITE"}


@final
@dataclass(frozen=True)
class SqlResources:
    """What SQL creates. `sinks` are the topics of all queries, and `own_sinks` those of the exported ones."""

    owns: Callable[[str], bool] = lambda topic: False
    sinks: Collection[str] = ()
    own_sinks: Collection[str] = ()
    connectors: Collection[str] = ()

    def is_generated_topic(self, topic: str) -> bool:
        """A sink can have settings that its statement lacks, so it is exported as a topic too."""
        return self.owns(topic) and topic not in self.sinks

    def registers_subjects_of(self, topic: str) -> bool:
        return self.is_generated_topic(topic) or topic in self.own_sinks


def export_sql(folder: ExportedFolder, cluster: Cluster) -> SqlResources:
    require_sql_libraries("exporting SQL")
    exported = cluster.sql.backend.export_folder()
    folder.notes += exported.notes
    folder.files |= {name: escaped(text) for name, text in exported.files.items()}
    folder.counts["sql"] = len(exported.files)
    footprint = exported.footprint
    own_sinks = footprint.sinks if exported.own_sinks is None else exported.own_sinks
    folder.omit("the queries that write topics", "they are other users'", footprint.sinks - own_sinks)
    return SqlResources(footprint.owns, footprint.sinks, own_sinks, footprint.connectors)


def export_subjects(folder: ExportedFolder, cluster: Cluster, sql: SqlResources) -> None:
    registry = cluster.registry
    listed = [subject for subject in sorted(call(registry, "GET", "subjects")) if not sql.registers_subjects_of(topic_of(subject))]
    internal = {subject for subject in listed if has_internal_name(topic_of(subject))}
    folder.omit("subjects", "their topics look internal", internal)
    subjects = [subject for subject in listed if subject not in internal]
    foreign = _subjects_of_other_teams(cluster, subjects)
    folder.omit("subjects", "you may only read them", foreign)
    versions = {subject: versions_of(registry, subject) for subject in subjects if subject not in foreign}
    latest = {subject: numbers[-1] for subject, numbers in versions.items() if numbers}

    levels: dict[str, object] = {}
    for subject in latest:
        cluster.progress.show(f"reading subject {subject}")
        if level := _export_subject(folder, registry, subject, latest):
            levels[subject] = {"compatibility": level}
    folder.add_section("subjects", levels)
    folder.counts["subjects"] = len(latest)
    with_history = [subject for subject, numbers in versions.items() if len(numbers) > 1]
    folder.omit("the earlier versions of subjects", f"a folder has only the latest ({_WHOLE_REGISTRY})", with_history)

    defaults = _settings(folder, registry, "config") | _settings(folder, registry, "mode")
    for name, value in defaults.items():
        # A switch is off by default.
        if value not in (_DEFAULTS.get(name), False):
            what = "compatibility level" if name == "compatibilityLevel" else name
            folder.notes.append(f"a folder cannot define the registry's default {what}, which is {value}")


def _subjects_of_other_teams(cluster: Cluster, subjects: Collection[str]) -> set[str]:
    """An administrator who applied a team's folder with these would revert their owners' later changes."""
    if cluster.allows(AclOperation.DESCRIBE_CONFIGS):
        # This user exports the whole cluster, and may well have no permission to write.
        return set()
    return {subject for subject in subjects if is_registration_denied(cluster.registry, subject)}


def _export_subject(folder: ExportedFolder, registry: RegistryClient, subject: str, latest: Mapping[str, int]) -> str | None:
    """Add the subject's files, and return its own compatibility level."""
    found = registry.version(subject, latest[subject])
    references = []
    for reference in found.schema.references:
        if latest.get(reference.subject) == reference.version:
            # Another registry gives the versions other numbers.
            references.append(replace(reference, version=LATEST))
            continue
        references.append(reference)
        if reference.subject in latest:
            folder.notes.append(f"subject {subject} needs an earlier version of {reference.subject}; `odradek schema export` has it")
        else:
            folder.notes.append(f"subject {subject} needs version {reference.version} of {reference.subject}, which is not in this export")
    schema = replace(found.schema, references=tuple(references))
    folder.files |= {f"{SCHEMAS}/{name}": text for name, text in texts_of(subject, schema).items()}

    settings = _settings(folder, registry, "config", subject) | _settings(folder, registry, "mode", subject)
    level = settings.pop("compatibilityLevel", None)
    if settings.get("mode") == _DEFAULTS["mode"]:
        del settings["mode"]
    version = call(registry, "GET", "subjects", subject, "versions", str(latest[subject]))
    omitted = list(settings)
    if version.get("ruleSet"):
        omitted.append("rules")
    if _has_users_metadata(version):
        omitted.append("metadata")
    if omitted:
        folder.notes.append(f"subject {subject} has settings that a folder cannot define: {', '.join(omitted)}")
    return None if level is None else str(level)


def _has_users_metadata(version: Mapping[str, Any]) -> bool:
    """The registry adds a property with the version's number to a reverted schema."""
    metadata = dict(version.get("metadata") or {})
    properties = metadata.pop("properties", None) or {}
    return any(metadata.values()) or any(name != VERSION_PROPERTY for name in properties)


def _settings(folder: ExportedFolder, registry: RegistryClient, kind: str, *subject: str) -> dict[str, Any]:
    """The `config` or `mode` of a subject or the registry."""
    response = registry.ask("GET", registry_path(kind, *subject))
    if not isinstance(response, Refusal):
        return {name: value for name, value in response.items() if value is not None}
    scope = f"subject {subject[0]}" if subject else "the registry"
    if response.status == HTTPStatus.FORBIDDEN:
        folder.notes.append(f"omitted the {kind} of {scope}, because you may not read it")
    elif response.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
        raise ApplyError(f"cannot read the {kind} of {scope}: {response}")
    return {}


def export_connectors(folder: ExportedFolder, cluster: Cluster, sql: SqlResources) -> None:
    worker = cluster.connect
    statuses = connector_statuses(worker)
    section: dict[str, object] = {}
    for name, config in connector_configs(worker).items():
        if name in sql.connectors:
            continue
        settings = _connector_settings(folder, worker, name, config)
        if settings is None:
            continue
        fields: dict[str, object] = {}
        if owner := worker.owner(name):
            fields["owner"] = owner
        elif worker.is_odradek and cluster.has_authorizer:
            folder.notes.append(f"connector {name} has no owner, so elsewhere it will belong to the user who applies it")
        state = statuses.get(name, UNASSIGNED).connector
        if state in ("PAUSED", "STOPPED"):
            fields["state"] = state.lower()
        elif state != "RUNNING":
            folder.notes.append(f"connector {name} is {state}, so it is not known whether it is paused; elsewhere it will run")
        section[name] = fields | {"config": settings}
    folder.add_section("connectors", section)


def _connector_settings(folder: ExportedFolder, worker: WorkerClient, name: str, config: Mapping[str, Any]) -> dict[str, object] | None:
    """Return None if the connector cannot be exported without revealing a secret."""
    definitions = worker.find("connector-plugins", config["connector.class"], "config")
    if definitions is None:
        folder.notes.append(f"connector {name} is omitted, because the worker lacks its plugin, which declares the secret settings")
        return None
    shown = reader_config(config, password_names(definitions))
    if shown.keys() != config.keys():
        folder.notes.append(f"connector {name} is omitted, because the name of a setting contains a secret salt")
        return None
    folder.omit(f"settings of connector {name}", "they are null", [key for key, value in config.items() if value is None])
    settings: dict[str, object] = {}
    for key, value in config.items():
        if key == "name" or value is None:
            continue
        # A worker hides secrets from a read-only user.
        is_secret = shown[key] != value or HIDDEN in value
        settings[key] = folder.secret(name, key) if is_secret else value
    return settings
