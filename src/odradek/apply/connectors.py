"""Plans the changes to connectors. A plan never shows a former value, because nothing records whether it was a secret."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any, Final, NamedTuple

from odradek.apply.changes import Change, Plan, transition
from odradek.apply.cluster import Cluster
from odradek.apply.definitions import Connector, Secret, setting_node
from odradek.apply.errors import ApplyError
from odradek.apply.folder import Folder
from odradek.apply.owners import owner_details, owner_principal, transfer_cost
from odradek.base.errors import ExplainedError
from odradek.config.redaction import HIDDEN, reader_config, redacted_text, secrets_of
from odradek.connect.core.owners import ASSIGNED_OWNER
from odradek.security.acl import ROLE_PREFIX
from odradek.security.roles import is_role
from odradek.web.clients.connect import WorkerClient, password_names

_AT_REST: Final = ("PAUSED", "STOPPED")
_ROUTE_BY_STATE: Final = {"RUNNING": "resume", "PAUSED": "pause", "STOPPED": "stop"}
_DATA_TOPICS: Final = ("topics", "topic", "kafka.topic")
_STATE_TOPICS: Final = (
    "offsets.storage.topic",
    "errors.deadletterqueue.topic.name",
    "schema.history.internal.kafka.topic",
    "signal.kafka.topic",
)


@dataclass
class ConnectorTopics:
    """The connectors that name a topic as their input or output, and the topics that connectors create on their own."""

    named: dict[str, list[str]] = field(default_factory=dict)
    created: set[str] = field(default_factory=set)
    prefixes: tuple[str, ...] = ()

    def add(self, name: str, config: Mapping[str, object]) -> None:
        for topic in (one.strip() for key in _DATA_TOPICS if key in config for one in str(config[key]).split(",")):
            self.named.setdefault(topic, []).append(f"connector {name}")
        self.created |= {str(config[key]) for key in (*_STATE_TOPICS, "topic.prefix") if key in config}
        # A JDBC source appends the table to its prefix, and a CDC source a dot first.
        separator = "" if "connection.url" in config else "."
        self.prefixes += tuple(f"{config[key]}{separator}" for key in ("topic.prefix", "topic.heartbeat.prefix") if config.get(key))

    def owns(self, topic: str) -> bool:
        return topic in self.created or topic.startswith(self.prefixes)


def connector_configs(worker: WorkerClient) -> dict[str, dict[str, Any]]:
    """The configurations without the setting that once selected an owner. `WorkerClient.owner` returns the current one."""
    configs = {name: one["info"]["config"] for name, one in sorted(worker.ask("GET", "connectors", query="expand=info").items())}
    for config in configs.values():
        config.pop(ASSIGNED_OWNER, None)
    return configs


class Status(NamedTuple):
    """The states of a connector and its tasks, such as RUNNING."""

    connector: str
    tasks: tuple[str, ...] = ()


# A listing omits a connector that no worker has started yet.
UNASSIGNED: Final = Status("UNASSIGNED")


def connector_statuses(worker: WorkerClient) -> dict[str, Status]:
    statuses = {name: found["status"] for name, found in worker.ask("GET", "connectors", query="expand=status").items()}
    return {name: Status(found["connector"]["state"], tuple(task["state"] for task in found["tasks"])) for name, found in statuses.items()}


def plan_connectors(plan: Plan, cluster: Cluster, folder: Folder, of_sql: Collection[str]) -> ConnectorTopics:
    """Return the topics of the connectors that remain. `of_sql` are the connectors that SQL sources and sinks create and delete."""
    worker, topics = cluster.connect, ConnectorTopics()
    existing = {name: config for name, config in connector_configs(worker).items() if name not in of_sql}
    statuses = connector_statuses(worker)
    principal_of_owner = cache(lambda name: cluster.run(owner_principal(cluster, folder.roles, name)))
    for name, connector in folder.connectors.items():
        cluster.progress.show(f"planning connector {name}")
        topics.add(name, connector.config)
        with plan.checking():
            if name in of_sql:
                raise connector.node.error(f"connector {name} belongs to a SQL source or sink", "remove it here, or give it another name")
            owner = None if plan.ignores_owners else connector.owner or folder.owner
            owner = owner and principal_of_owner(owner)
            change = _configuration_change(plan, worker, name, connector, existing.get(name, {}), owner)
            if name in existing:
                status = statuses.get(name, UNASSIGNED)
                plan.changes += _with_state(worker, name, connector, status, change)
                _report_failure(plan, name, connector, status)
            elif change is not None:
                plan.changes.append(change)
    for name in plan.pruned("connector", [one for one in existing if one not in folder.connectors and folder.covers("connectors", one)]):
        costs = ["its offsets and any replication slot remain, and a later connector of this name resumes from them"]
        plan.changes.append(Change("delete", "connector", name, partial(worker.ask, "DELETE", "connectors", name), (), costs))
        del existing[name]
    for name, config in existing.items():
        if name not in folder.connectors:
            topics.add(name, config)
        # Only the worker knows where transformations and templates send the records.
        if plan.prune and (config.get("transforms") or any("${" in config.get(key, "") for key in _DATA_TOPICS)):
            topics.created.update(worker.ask("GET", "connectors", name, "topics")[name]["topics"])
    return topics


def _with_state(worker: WorkerClient, name: str, connector: Connector, status: Status, change: Change | None) -> list[Change]:
    """A connector is paused before it gets its new configuration, and resumed afterwards."""
    changes = [] if change is None else [change]
    wanted = connector.state
    is_reached = status.connector not in _AT_REST if wanted == "RUNNING" else status.connector == wanted
    if wanted is None or is_reached:
        return changes
    run = partial(worker.ask, "PUT", "connectors", name, _ROUTE_BY_STATE[wanted])
    state_change = Change("update", "connector", name, run, [transition("state", status.connector.lower(), wanted.lower())])
    return [*changes, state_change] if wanted == "RUNNING" else [state_change, *changes]


def _report_failure(plan: Plan, name: str, connector: Connector, status: Status) -> None:
    states = {status.connector, *status.tasks} - {"RUNNING", connector.state}
    if connector.state is not None and status.connector != connector.state and status.connector != "FAILED":
        # The plan changes the state, or the worker has not started the connector yet.
        states -= {*_AT_REST}
    if not plan.requires_running:
        states &= {"FAILED", *_AT_REST}
    if states:
        plan.report_failure(f"connector {name} is {min(states)}; see `odradek connect status`")
    elif plan.requires_running and status.connector == "RUNNING" and not status.tasks:
        plan.report_failure(f"connector {name} has no tasks; see `odradek connect status`")


def _configuration_change(
    plan: Plan, worker: WorkerClient, name: str, connector: Connector, old: Mapping[str, str], owner: str | None
) -> Change | None:
    """Without a stated `owner`, an existing connector keeps its owner, and a new one belongs to the caller."""
    new = {key: _value(connector, key, old) for key in connector.config}
    if owner is not None and not worker.is_odradek:
        raise connector.node.error(f"connector {name} has an owner, but only Odradek's workers enforce one", "remove the owner")
    previous_owner = worker.owner(name) if old and owner is not None else None
    if owner is not None and previous_owner == ROLE_PREFIX + owner:
        owner = previous_owner
    if new == old and owner == previous_owner:
        return None
    submitted = new if owner is None else new | {ASSIGNED_OWNER: owner}
    if any(HIDDEN in (value or "") for value in old.values()):
        raise connector.node.error(f"cannot compare connector {name}, because the worker hides its secrets from a read-only user")
    changed = {key: value for key, value in new.items() if old.get(key) != value and key != "name"}
    secret_names = {key for key, value in connector.config.items() if isinstance(value, Secret)}
    # The worker rejects a role that this plan has yet to create.
    validated = new if not plan.checks_permissions and is_role(owner or "") else submitted
    with _hiding(secrets_of(new, secret_names), f"{connector.node.location}: "):
        result = worker.validate(new["connector.class"], validated, with_permissions=plan.checks_permissions)
    secret_names |= password_names([one["definition"] for one in result["configs"] if one["definition"]])
    secrets = secrets_of(new, secret_names)
    errors = [(one["value"]["name"], text) for one in result["configs"] if one["value"] for text in one["value"]["errors"]]
    losses = []
    for warning in result.get("warnings", ()):
        if warning.get("needs_confirmation"):
            losses.append(redacted_text(warning["message"], secrets))
        elif warning["name"] in changed and warning.get("is_unknown"):
            errors.append((warning["name"], warning["message"]))
        else:
            plan.notes.append(f"connector {name}: {redacted_text(warning['message'], secrets)}")
    plan.problems += [setting_node(connector, key).error(f"connector {name}: {redacted_text(text, secrets)}") for key, text in errors]

    starts_at_rest = not old and connector.state in _AT_REST

    def put() -> None:
        with _hiding(secrets):
            if starts_at_rest:
                worker.ask("POST", "connectors", body={"name": name, "config": submitted, "initial_state": connector.state})
            else:
                worker.ask("PUT", "connectors", name, "config", body=submitted)

    details = [f"{key}: {value}" for key, value in reader_config(changed, secret_names).items()]
    details += [f"{key}: removed" for key in reader_config({key: "" for key in old if key not in new}, ())]
    costs = ["its tasks restart from their offsets, so earlier records are not copied again"] if old else []
    details += owner_details(previous_owner, owner, is_new=not old)
    details += [f"state: {str(connector.state).lower()}"] if starts_at_rest else []
    is_transfer = bool(old) and owner != previous_owner
    if is_transfer:
        costs.append(transfer_cost(owner))
    return Change("update" if old else "create", "connector", name, put, details, [*costs, *losses], is_transfer=is_transfer)


def _value(connector: Connector, key: str, old: Mapping[str, str]) -> str:
    value = connector.config[key]
    if not isinstance(value, Secret):
        return value
    if value.value is None and key not in old:
        raise setting_node(connector, key).error(f"{value.source} is missing, and the connector has no value to keep")
    return value.value or old[key]


@contextmanager
def _hiding(secrets: list[str], prefix: str = "") -> Iterator[None]:
    try:
        yield
    except ExplainedError as failure:
        what, why = (redacted_text(text or "", secrets) for text in (failure.what, failure.why))
        raise ApplyError(prefix + what, why=why, help_line=failure.help_line) from None
