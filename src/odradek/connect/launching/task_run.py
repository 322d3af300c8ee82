"""Assembles a task from its configuration and runs it."""

from __future__ import annotations

import logging
import random
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any

from odradek.changes.catalog import CatalogProgress, CatalogSource, SourcePhase
from odradek.changes.copy_config import COPY_ID
from odradek.client import Admin
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.errors import ClientError, Fenced
from odradek.connect.cdc.common.record_format import CdcSource
from odradek.connect.cdc.common.transactions import transaction_topic
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.cdc.repair.state import TABLE, TableState
from odradek.connect.cdc.repair.table_records import repaired_tables
from odradek.connect.core.connector_settings import SinkSettings, SourceSettings
from odradek.connect.core.error_handling import ErrorRules
from odradek.connect.core.offset_entries import entries
from odradek.connect.core.override_policy import check_overrides
from odradek.connect.core.owners import OWNER
from odradek.connect.core.setting_findings import findings_of
from odradek.connect.data.losses import counting_losses
from odradek.connect.error_redaction import error_redactor
from odradek.connect.plugin.connector import SinkConnector, SourceConnector
from odradek.connect.plugin.errors import PreviousTaskActive
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store.own_offsets import OwnOffsets
from odradek.connect.tasks.conversion import SourceOutlet, intake_of, outlet_of
from odradek.connect.tasks.dead_letters import DeadLetters
from odradek.connect.tasks.exact_writing import ExactWriting
from odradek.connect.tasks.handover import Handover
from odradek.connect.tasks.host import Host, Signals, TaskPlan
from odradek.connect.tasks.own_offsets_host import OwnOffsetsHost
from odradek.connect.tasks.record_errors import RecordErrors
from odradek.connect.tasks.sink_task import SinkTask
from odradek.connect.tasks.source_task import Companion, SourceTask
from odradek.connect.tasks.source_writing import Places, RepeatingWriting, SourceWriting
from odradek.connect.tasks.topic_creation import TopicCreation, TopicRules
from odradek.connect.tasks.transaction_access import transaction_denial
from odradek.connect.tasks.uncommitted_letters import UncommittedLetters
from odradek.security.acl import AclOperation
from odradek.services.fencing import is_fenced_by_restore
from odradek.services.upstream.source_groups.writer import GroupWriter

log = logging.getLogger("odradek.connect")


async def run_task(plan: TaskPlan, host: Host, signals: Signals, rng: random.Random) -> None:
    """Run until stopped. Raises the error that fails the task."""
    with counting_losses(host.on_dropped):
        await _run_task(plan, host, signals, rng)


async def _run_task(plan: TaskPlan, host: Host, signals: Signals, rng: random.Random) -> None:
    connector = plan.connector
    check_overrides(plan.defaults, plan.config)
    # An earlier release may have stored a configuration that no longer passes validation. An upgrade must not stop that connector.
    for error in findings_of(connector, plan.config, ()).errors.values():
        log.warning("a connector setting is ignored", extra={"task": str(plan.id), "reason": error})
    if issubclass(connector, SinkConnector) and COPY_ID in plan.config:
        from odradek.connect.copying.task import CopyTask

        await CopyTask(plan, host, signals).run()
    elif issubclass(connector, SinkConnector):
        own: Any = settings_from(connector.settings_class, plan.config)
        settings = settings_from(SinkSettings, plan.config)
        if OWNER in plan.config and settings.letters_topic:
            await host.authorize(AclOperation.WRITE, settings.letters_topic)
        uncommitted = UncommittedLetters(plan.id.connector, settings.letters_topic, plan.client, host)
        letters = DeadLetters(settings, plan.client, error_redactor(connector, plan.config, plan.providers), uncommitted)
        try:
            errors = RecordErrors(ErrorRules.of(settings), letters, rng, signals.pause_s, host.on_dropped, _confirmation(plan, host))
            task = SinkTask(plan, settings, intake_of(plan.config, plan.defaults), errors, host, signals, uncommitted)
            await task.run(connector(own, task))
        finally:
            await letters.close()
    else:
        await _run_source_with_retries(plan, connector, host, signals, rng)


async def _run_source_with_retries(
    plan: TaskPlan, connector: type[SourceConnector[Any]], host: Host, signals: Signals, rng: random.Random
) -> None:
    handover = Handover(host, signals)
    while not signals.stop.is_set():
        try:
            await _run_source(plan, connector, host, signals, rng, handover)
            return
        except PreviousTaskActive as obstacle:
            plan = await handover.next_attempt(plan, obstacle)
        except Fenced as fenced:
            async with Admin(settings=plan.client.admin()) as admin:
                if not await is_fenced_by_restore(admin, fenced):
                    raise
            log.info("restarting a source because Kafka was restored", extra={"task": str(plan.id)})
        except ClientError as error:
            if denial := transaction_denial(error, plan.client, plan.worker):
                raise denial from error
            raise


async def _run_source(
    plan: TaskPlan, connector: type[SourceConnector[Any]], host: Host, signals: Signals, rng: random.Random, handover: Handover
) -> None:
    settings = settings_from(SourceSettings, plan.config)
    own = OwnOffsets.of(plan.client, plan.worker)
    own_host = None if own is None else OwnOffsetsHost(host, plan, own)
    if own is not None and own_host is not None:
        for operation in (AclOperation.READ, AclOperation.WRITE) if OWNER in plan.config else ():
            await host.authorize(operation, own.topic)
        # Transactions write offsets to the worker's offset topic, so substitute the dedicated topic in the worker settings.
        worker = replace(plan.worker, offset_storage_topic=own.topic)
        plan, host = replace(plan, worker=worker, offsets=await own_host.first_offsets(), has_offsets_in_kafka=True), own_host
    errors = RecordErrors(ErrorRules.of(settings), None, rng, signals.pause_s, host.on_dropped, _confirmation(plan, host))
    rules = TopicRules.read(plan.config) if plan.worker.topic_creation_enable else TopicRules()
    creation = TopicCreation(rules, plan.client)
    own_settings: Any = settings_from(connector.settings_class, plan.config)
    defaults = connector.producer_defaults(own_settings)
    writing: SourceWriting
    if plan.worker.is_exactly_once:
        writing = ExactWriting(plan, settings, errors, host, signals, defaults)
    else:
        writing = RepeatingWriting(plan, errors, host, defaults)
    outlet = outlet_of(plan.config, plan.defaults)
    source = SourceTask(plan, outlet, errors, creation, writing, host, signals)
    instance = connector(own_settings, source)
    try:
        if isinstance(instance, CdcSource):
            instance.confirm_offsets = partial(handover.confirm_offsets, plan, host)
            instance.standby_status = host.standby_status
            async with Admin(settings=plan.client.admin()) as admin:
                groups = GroupWriter(admin, str(plan.id), partial(host.topic_problem, AclOperation.WRITE))
                await _run_cdc_source(plan, instance, source, outlet, creation, writing, host, signals, groups)
        else:
            if hasattr(instance, "read_published"):
                from odradek.connect.launching.published_values import PublishedValues

                instance.read_published = PublishedValues(plan, source, creation, host).read
            await source.run(instance, lambda *_: None)
    finally:
        if own_host is not None:
            await own_host.leave(list(source.stored.values()))


async def _run_cdc_source(
    plan: TaskPlan,
    instance: CdcSource[Any],
    task: SourceTask,
    outlet: SourceOutlet,
    creation: TopicCreation,
    writing: SourceWriting,
    host: Host,
    signals: Signals,
    groups: GroupWriter,
) -> None:
    progress: Progress | None = None
    has_failed = False

    def companion_of(_: SourceConnector[Any], offsets: Places) -> Companion:
        nonlocal progress
        from odradek.connect.cdc.repair.repairs import Repairs

        settings = instance.capture.settings
        transactions = outlet.routed(transaction_topic(settings)) if settings.provide_transaction_metadata else ""
        source = CatalogSource(plan.id.connector, settings.database_kind, transactions)
        progress = Progress(plan, task, writing, instance.capture, source, groups)
        return Repairs(plan, instance.capture, outlet, creation, host, task, offsets, progress)

    try:
        await task.run(instance, companion_of)
    except PreviousTaskActive:
        # The readers of the topics are served by that task.
        raise
    except Exception:
        has_failed = not signals.stop.is_set()
        if instance.settings.topic_repair and has_failed:
            # The task may have failed before it had a state. An error can quote another table's data, so the records get none.
            stored = entries([*plan.offsets, *task.stored.values()], TABLE)
            tables = repaired_tables({name: TableState.of(fields) for name, fields in stored.items()}, {}, lambda problem: "")
            source = CatalogSource(plan.id.connector, instance.settings.database_kind, transaction_topic="")
            await groups.report_tables(source, CatalogProgress(SourcePhase.FAILED, wall_clock_ms()), list(tables.values()))
        raise
    finally:
        if progress is not None:
            await progress.close(has_failed=has_failed)


def _confirmation(plan: TaskPlan, host: Host) -> Callable[[], Awaitable[None]] | None:
    return host.confirm_rights if OWNER in plan.config else None
