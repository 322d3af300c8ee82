"""Connector management: read, create, update, pause and restart (`AbstractHerder.java`, `DistributedHerder.java`).

Only the leader changes configurations, so that two workers never write them concurrently.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.base.json_value import JsonObject, JsonValue
from odradek.connect.access.admission import Admission
from odradek.connect.cdc.common.record_format import CdcSource
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.repair.compaction_warning import compaction_warning, repairing_source
from odradek.connect.cdc.repair.requirements import PLAIN_LOG_CHOICE
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import (
    CONNECTOR,
    Config,
    RestartRequest,
    TargetState,
    TaskId,
    Written,
    connector_record,
    fencing_record,
    restart_record,
    target_record,
    task_records,
)
from odradek.connect.core.owners import OWNER, public
from odradek.connect.core.reconciling import has_catalog
from odradek.connect.core.sink_positions import position_key, stored_positions
from odradek.connect.core.statuses import State, Status
from odradek.connect.core.upgrades import checks_cdc_creation, with_former_defaults
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.error_redaction import ReaderView
from odradek.connect.plugin.catalog import Catalog, ConnectorClass, UnknownConnector
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store.errors import StoreFailed
from odradek.connect.store.state import Kind, Store
from odradek.connect.tasks.transaction_access import check_transactions
from odradek.connect.worker.cdc_creation import database_check, require_topic_acls, source_topics, with_findings
from odradek.connect.worker.membership import Membership
from odradek.connect.worker.refusals import LedElsewhere, invalid, no_leader, not_found, one_address, unknown
from odradek.connect.worker.status_writer import StatusWriter
from odradek.connect.worker.validation import CLASS, Validated, validated
from odradek.security.acl import AclOperation, ResourceKind
from odradek.web.access.caller import Caller, Need
from odradek.web.refusal import HttpRefusal

log = logging.getLogger("odradek.connect")

# Requests wait this long for a rebalance in progress instead of failing immediately.
LEADER_S: Final = 15.0
SETTLING_S: Final = 5.0
_CHECK_S: Final = 0.05
NAME: Final = "name"
REPAIR: Final = "topic.repair"


@final
class Connectors:
    """`restart` restarts a task on this worker, and returns False if the task runs elsewhere."""

    def __init__(
        self,
        catalog: Catalog,
        store: Store,
        membership: Membership,
        statuses: StatusWriter,
        restart: Callable[[str, int], bool],
        defaults: Config,
        providers: ConfigProviders,
        peer_tls: ssl.SSLContext | None,
        admission: Admission,
        settings: WorkerSettings,
    ) -> None:
        """`defaults` is the complete worker configuration."""
        self.defaults = defaults
        self.providers = providers
        self.peer_tls = peer_tls
        self.admission = admission
        self.catalog = catalog
        self.store = store
        self.membership = membership
        self._settings = settings
        self._statuses = statuses
        self._restart = restart
        self._changing = asyncio.Lock()

    # Reading

    def names(self, caller: Caller) -> list[str]:
        return sorted(name for name in self.store.state.configs.connectors if self.admission.may_see(caller, name))

    def config(self, name: str) -> Config:
        """Raises HttpRefusal if there is no such connector."""
        found = self.store.state.configs.connectors.get(name)
        if found is None:
            raise not_found(name)
        return found

    def resolved(self, name: str) -> Config:
        """Return a connector's configuration with its former defaults, and with its secrets resolved.

        Raises:
            HttpRefusal: the connector does not exist, or a secret cannot be resolved.
        """
        try:
            return self.effective(self.config(name))
        except SettingError as error:
            raise HttpRefusal(500, str(error)) from error

    def effective(self, config: Config) -> Config:
        """Return a stored or submitted configuration as the tasks of the connector with its name would read it. Raises SettingError."""
        resolved = self.providers.resolved(config)
        connector = self.catalog.of(config)
        return resolved if connector is None else with_former_defaults(connector, resolved, self._defaults_revision(config))

    async def validated(self, config: Config) -> Validated:
        """Validate a new connector, or an update of the one with its name. Raises HttpRefusal if its class is missing or unknown."""
        return await validated(self.catalog, config, self.defaults, self.providers, self._defaults_revision(config))

    async def validated_change(self, config: Config, caller: Caller, *, checks_acls: bool = True) -> Validated:
        """Also check a new CDC source, and require an explicit `topic.repair` if its default would compact existing topics' history."""
        found = await self.validated(config)
        if not found.problems:
            found = await self._with_cdc_findings(found, config, caller, checks_acls=checks_acls)
        if found.problems or REPAIR in config or has_catalog(config):
            return found
        warning = await self.compaction_warning(found.connector, config, caller)
        problem = f"{warning}. Set {REPAIR}=true to accept that, or {PLAIN_LOG_CHOICE}"
        return replace(found, problems={REPAIR: [problem]}) if warning else found

    async def _with_cdc_findings(self, found: Validated, config: Config, caller: Caller, *, checks_acls: bool) -> Validated:
        """Raises HttpRefusal if an ACL is missing."""
        connector, is_new = found.connector, config.get(NAME, "") not in self.store.state.configs.connectors
        if not (issubclass(connector, CdcSource) and is_new and checks_cdc_creation(self._defaults_revision(config))):
            return found
        effective = self.effective(config)
        settings: CdcSettings = settings_from(connector.settings_class, effective)
        check = await database_check(connector, settings)
        found = with_findings(found, check, partial(self.providers.hidden, config=config))
        if checks_acls and not found.problems:
            await require_topic_acls(self.admission.rights, caller, config, settings, source_topics(settings, effective, check.tables))
        return found

    async def compaction_warning(self, connector: ConnectorClass, config: Config, caller: Caller) -> str:
        """For a valid configuration. Empty unless it would start to compact existing topics."""
        if (source := repairing_source(connector, self.effective(config))) is None:
            return ""
        name, state = config.get(NAME, ""), self.store.state
        old, used = None, set[str]()
        if name in state.configs.connectors and self.admission.may_see(caller, name):
            used = state.statuses.topics.get(name, set())
            with suppress(SettingError):
                old = repairing_source(connector, self.effective(state.configs.connectors[name]))
        is_visible = partial(caller.allows, AclOperation.DESCRIBE, ResourceKind.TOPIC)
        return await compaction_warning(self.admission.rights.client.of_connector(config), source, old, used, is_visible)

    def _defaults_revision(self, config: Config) -> int:
        return self.store.state.configs.defaults_revision(config.get(NAME, ""))

    def view(self, name: str, caller: Caller) -> ReaderView | None:
        """None if the caller may see the connector's secrets."""
        if caller.meets(Need.WRITE):
            return None
        return ReaderView(self.catalog, self.providers, self.store.state.configs.connectors.get(name, {}))

    def info(self, name: str) -> JsonObject:
        config = self.config(name)
        tasks: list[JsonValue] = [{"connector": one.connector, "task": one.task} for one in self.store.state.configs.tasks_of(name)]
        return {"name": name, "config": {**public(config)}, "tasks": tasks, "type": self.kind(config)}

    def kind(self, config: Config) -> str:
        try:
            return "sink" if issubclass(self.catalog.find(config.get(CLASS, "")), SinkConnector) else "source"
        except UnknownConnector:
            return "unknown"

    def status(self, name: str) -> JsonObject:
        statuses = self.store.state.statuses
        own = statuses.by_task.get(TaskId(name, CONNECTOR))
        if own is None:
            raise HttpRefusal(404, f"No status found for connector {name}")
        tasks: list[JsonValue] = [{"id": index, **status.json()} for index, status in statuses.tasks_of(name).items()]
        return {"name": name, "connector": own.json(), "tasks": tasks, "type": self.kind(self.store.state.configs.connectors.get(name, {}))}

    async def first_status(self, name: str) -> JsonObject:
        """Return a connector's status, waiting briefly in case the connector was just created and is not assigned yet."""
        await self.settled([name])
        return self.status(name)

    async def settled(self, names: Collection[str]) -> None:
        """Wait until all these connectors have a status, for at most SETTLING_S."""
        state = self.store.state
        with suppress(TimeoutError):
            async with asyncio.timeout(SETTLING_S):
                while any(one in state.configs.connectors and TaskId(one, CONNECTOR) not in state.statuses.by_task for one in names):
                    await asyncio.sleep(_CHECK_S)

    async def is_applied(self, name: str) -> bool:
        """Whether a worker has confirmed that a database source has no task with an earlier configuration. Raises HttpRefusal."""
        try:
            # Another worker may just have changed the configuration.
            await self.store.catch_up()
        except StoreFailed as error:
            raise HttpRefusal(500, str(error)) from error
        if not has_catalog(self.config(name)):
            raise HttpRefusal(400, f"The request is for a CDC source with table.catalog=true, but {name} is another connector")
        state = self.store.state
        return state.statuses.applied_revisions.get(name) == state.configs.revisions[name]

    def task_status(self, task: TaskId) -> JsonObject:
        status = self.store.state.statuses.by_task.get(task)
        if status is None:
            raise HttpRefusal(404, f"No status found for task {task}")
        return {"id": task.task, **status.json()}

    # Changing

    async def lead(self) -> None:
        """Ensure that this worker is the leader.

        Raises:
            LedElsewhere: another worker is the leader.
            HttpRefusal: no leader was elected in time.
        """
        try:
            async with asyncio.timeout(LEADER_S):
                while not self.membership.place.leader_url:
                    await asyncio.sleep(_CHECK_S)
        except TimeoutError:
            raise no_leader() from None
        if not self.membership.place.is_leading:
            if self.membership.place.leader_url == self.membership.url:
                raise one_address(self.membership.url)
            raise LedElsewhere(self.membership.place.leader_url, self.store.catch_up)

    async def write(self, records: Sequence[Written], kind: Kind = Kind.CONFIG) -> None:
        """Write to an internal topic. Raises HttpRefusal if the write fails."""
        try:
            await self.store.write(kind, records)
        except StoreFailed as error:
            raise HttpRefusal(500, f"Failed to write to Kafka: {error}") from error

    async def put(
        self, name: str, config: Config, caller: Caller | None = None, *, initial: TargetState | None = None, is_new_only: bool = False
    ) -> bool:
        """Create or update a connector. Returns whether it was created. Without a caller, the worker's operator does it."""
        await self.lead()
        config = {**config, NAME: config.get(NAME, name)}
        if config[NAME] != name:
            raise HttpRefusal(400, f"Connector name configuration ({config[NAME]}) doesn't match connector name in the URL ({name})")
        caller = caller or self.admission.rights.access.owner(None)
        await self.admission.refresh_for(caller, config)
        before_validation = self.store.state.configs.connectors.get(name, {})
        config = self.admission.owned(caller, config)
        self.admission.require_place(caller, config)
        await self.admission.require_rights(caller, config)
        found = await self.validated_change(config, caller)
        if name not in self.store.state.configs.connectors and not found.problems:
            await self.require_transactions(config)
        async with self._changing:
            configs = self.store.state.configs
            self.admission.require_place(caller, config)
            if configs.connectors.get(name, {}).get(OWNER) not in (before_validation.get(OWNER), config.get(OWNER)):
                raise HttpRefusal(409, f"The owner of connector {name} changed during the request; retry it")
            is_new = name not in configs.connectors
            if is_new_only and not is_new:
                raise HttpRefusal(409, f"Connector {name} already exists")
            if found.problems:
                raise invalid(found.problems)
            for warning in found.warnings.values():
                log.warning("a connector setting is ignored", extra={"connector": name, "reason": warning})
            previous_owner = configs.connectors.get(name, {}).get(OWNER)
            before = [] if initial is None else [target_record(name, initial)]
            await self.write([*before, connector_record(name, config, defaults_revision=configs.defaults_revision(name))])
        caller.audit("CREATE" if is_new else "ALTER", "CONNECTOR", name)
        if is_new:
            caller.audit_assignment("CONNECTOR", name, config.get(OWNER))
        else:
            caller.audit_transfer("CONNECTOR", name, previous_owner, config.get(OWNER))
        return is_new

    async def require_transactions(self, config: Config) -> None:
        """For a valid configuration of a connector that does not exist yet. Raises HttpRefusal if it is a source that could not write."""
        if not self._settings.is_exactly_once or self.kind(config) != "source":
            return
        try:
            await check_transactions(config[NAME], self.admission.rights.client.of_connector(config), self._settings)
        except ConnectError as error:
            raise HttpRefusal(400, f"Connector {config[NAME]} cannot run: {self.providers.hidden(str(error), config)}") from error

    async def patch(self, name: str, changes: Mapping[str, str | None], caller: Caller) -> None:
        """Change some settings; None removes one."""
        await self.lead()
        merged = {**public(self.config(name)), **changes}
        await self.put(name, {key: text for key, text in merged.items() if text is not None}, caller)

    async def delete(self, name: str) -> None:
        await self.lead()
        async with self._changing:
            config = self.config(name)
            if self.admission.rights.access.has_acls:
                await self.write([self.admission.reservation(name, config)], Kind.OFFSET)
            self._statuses.forget(name)
            await self.write(self.store.state.configs.deletion_records(name))
            # As in Kafka Connect, a later connector with this name starts wherever its group is, which its user may delete meanwhile.
            offsets = self.store.state.offsets
            if positions := stored_positions(offsets.of(name)):
                await self.write([offsets.record(name, position_key(partition), None) for partition in positions], Kind.OFFSET)

    async def target(self, name: str, state: TargetState) -> None:
        """Set a connector's target state. Any worker can pause or resume, but only the leader can stop."""
        if state is TargetState.STOPPED:
            await self.lead()
        if name not in self.store.state.configs.connectors:
            raise unknown(name)
        dropped = task_records(name, []) if state is TargetState.STOPPED else []
        async with self._changing:
            is_copied = state is TargetState.STOPPED and name in self.store.state.configs.copied
            await self.write([*dropped, target_record(name, state, is_copied=is_copied)])

    async def publish(self, name: str, configs: Sequence[Config]) -> None:
        """Write the task configurations generated by the worker that runs the connector."""
        async with self._changing:
            if name in self.store.state.configs.connectors and self.store.state.configs.target(name) is not TargetState.STOPPED:
                await self.write(task_records(name, configs))
                self._statuses.forget_tasks(name, len(configs))

    async def note_fencing(self, name: str, generation: int) -> None:
        """Record that a connector's previous tasks were fenced. Raises HttpRefusal if its tasks have changed in the meantime."""
        async with self._changing:
            configs = self.store.state.configs
            if configs.generations[name] != generation:
                raise HttpRefusal(409, f"The tasks of connector {name} changed while its previous tasks were being fenced")
            await self.write([fencing_record(name, configs.task_counts.get(name, 0))])

    async def restart(self, name: str, *, includes_tasks: bool, only_failed: bool) -> JsonObject | None:
        """Restart a connector, and optionally its tasks. With either option, return the status with those parts as RESTARTING."""
        await self.lead()
        if name not in self.store.state.configs.connectors:
            raise HttpRefusal(404, f"Unknown connector: {name}")
        planned = await self.first_status(name) if includes_tasks or only_failed else None
        await self.write([restart_record(RestartRequest(name, includes_tasks, only_failed))])
        return None if planned is None else _restarting(planned, includes_tasks=includes_tasks, only_failed=only_failed)

    def restart_task(self, task: TaskId) -> None:
        """Raises LedElsewhere when another worker runs it."""
        if task.connector not in self.store.state.configs.connectors:
            raise HttpRefusal(404, f"Unknown connector: {task.connector}")
        if task not in self.store.state.configs.tasks_of(task.connector):
            raise HttpRefusal(404, f"Unknown task: {task}")
        if not self._restart(task.connector, task.task):
            status: Status | None = self.store.state.statuses.by_task.get(task)
            if status is None or status.state is State.UNASSIGNED:
                raise HttpRefusal(409, "Cannot complete request because of a conflicting operation (e.g. worker rebalance)")
            raise LedElsewhere(self.address_of(status.worker), self.store.catch_up)

    def address_of(self, worker: str) -> str:
        """Return another worker's REST URL. Worker IDs have no scheme, so it is known only for the leader, and assumed for the others."""
        if (leader := self.membership.place.leader_url.rstrip("/")).endswith(f"://{worker}"):
            return leader
        return f"{self.membership.url.partition('://')[0]}://{worker}"


def _restarting(status: JsonObject, *, includes_tasks: bool, only_failed: bool) -> JsonObject:
    def marked(one: JsonValue) -> JsonValue:
        assert isinstance(one, dict), "a status is an object"
        return {**one, "state": str(State.RESTARTING)} if not only_failed or one["state"] == State.FAILED else one

    tasks = status["tasks"]
    assert isinstance(tasks, list), "there is a status for each task"
    return {**status, "connector": marked(status["connector"]), "tasks": [marked(one) if includes_tasks else one for one in tasks]}
