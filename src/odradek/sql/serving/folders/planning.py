"""Finds the statements that make the catalog match a folder. Each has succeeded in a trial, and its result was compared with the folder."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import Final, final

from odradek.security.acl import ROLE_PREFIX, AclOperation
from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import NeedsOtherStatement, SqlError
from odradek.sql.language.catalog.catalog import PersistentQuery
from odradek.sql.language.catalog.references import map_references
from odradek.sql.language.catalog.shown_names import ShownNames
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.language.syntax.formatting import format_watermark, quoted_if_needed, string_literal
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.syntax.queries import SourceRef
from odradek.sql.language.types.sql_types import BOOLEAN
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.ddl.deleted_records import DeletedRecords
from odradek.sql.runtime.ddl.replacing import check_input
from odradek.sql.runtime.ddl.topics import topic_to_create
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.errors import Forbidden, Unavailable
from odradek.sql.runtime.server.ownership import OwnerLacksAcl
from odradek.sql.runtime.server.settings import OFFSET_RESET, OWNER
from odradek.sql.runtime.server.state import transition
from odradek.sql.serving.folders.comparison import difference
from odradek.sql.serving.folders.connectors import connector_owner
from odradek.sql.serving.folders.database_sources import note_deletion, plan_source
from odradek.sql.serving.folders.definitions import (
    QUERY_STATE,
    Conflict,
    Definition,
    InvalidDefinition,
    Key,
    Relation,
    located,
    read_catalog,
    read_files,
    text_of,
)
from odradek.sql.serving.folders.messages import FolderPlan, Step
from odradek.sql.serving.folders.sinks import UNCHECKED, plan_sink, sink_step
from odradek.sql.serving.folders.trial import Trial
from odradek.web.access.caller import principal_of

_POLICY: Final = "cleanup.policy"
_NEW_NAME_HINT: Final = "If it cannot change in place, give it a new name and topic. Or remove it, apply with --prune, and add it again."


def plan_folder(trial: Trial) -> FolderPlan:
    return _Planner(trial).plan()


@final
class _Planner:
    def __init__(self, trial: Trial) -> None:
        self._trial, self._folder, self._server = trial, trial.folder, trial.services.settings
        self._steps: list[Step] = []
        self._notes: list[str] = []
        self._owner_lacks_acls = False
        # The sources that are planned, and the definitions that cannot be tried because they read one of the `_future_names`.
        self._settled: set[Key] = set()
        self._future_names: set[str] = set()
        self._existing = read_catalog(trial.visible, self._server)
        types = {name: one for name, one in trial.visible.catalog.types.items() if not (self._folder.prune and self._has_prefix(name))}
        self._wanted, self._errors = read_files(self._folder.files, self._server, types, self._existing)
        self._queries = {
            existing.query_id: self._wanted[key].query_state
            for key, existing in self._existing.items()
            if key in self._wanted and existing.query_id is not None
        }
        self._undeclared = [one for key, one in reversed(self._existing.items()) if key not in self._wanted]
        statements = (one.statement for one in self._wanted.values())
        declarations = [one.properties for one in statements if isinstance(one, s.CreateSource) and "KAFKA_TOPIC" in one.properties]
        self._declared_topics = {*self._folder.topics, *(str(one["KAFKA_TOPIC"].value) for one in declarations)}
        self._created_topics = {str(one["KAFKA_TOPIC"].value) for one in declarations if "PARTITIONS" in one}

    def _has_prefix(self, *names: str) -> bool:
        return any(name.upper().startswith(prefix.upper()) for name in names for prefix in self._folder.prefixes)

    def plan(self) -> FolderPlan:
        extra = [one for one in self._undeclared if self._has_prefix(one.name, getattr(one.statement, "view", one.name))]
        errors = self._errors or self._converge(extra if self._folder.prune else []) or list(self._broken_by_growth())
        errors = errors or self._pause_queries()
        notes = [f"the {one.kind} {one.name} is not in the folder; --prune drops it" for one in extra if not (self._folder.prune or errors)]
        terminated = [
            one.name
            for key, one in self._existing.items()
            if key in self._wanted and isinstance(one.statement, s.CreateAsSelect) and one.query_id is None
        ]
        notes += [f"the query of {name} was terminated, or is another user's; apply does not start it" for name in terminated]
        footprint = self._trial.footprint()
        footprint.owned |= self._created_topics
        statements = [one.statement for one in (*self._wanted.values(), *self._existing.values())]
        names = ShownNames(lambda: self._trial.visible.catalog, statements, "\n".join(self._folder.files.values()))
        for error in errors:
            names.in_error(error)
        for step in self._steps:
            step.costs = list(map(names.in_text, step.costs))
        problems = [(one.message, one.hint, isinstance(one, InvalidDefinition)) for one in errors]
        return FolderPlan(
            steps=[] if errors else self._steps,
            problems=problems,
            notes=list(map(names.in_text, [*self._notes, *notes])),
            footprint=footprint,
            owner_lacks_acls=bool(errors) and self._owner_lacks_acls,
            queries=self._queries,
            terminated=terminated,
            sources=[existing.name for key, existing in self._existing.items() if key[0] == "source" and key in self._wanted],
            sinks=[existing.name for key, existing in self._existing.items() if key[0] == "sink" and key in self._wanted],
        )

    def _pause_queries(self) -> list[SqlError]:
        """This comes last, because a view cannot be replaced while a query that feeds it is paused."""
        problems = [(wanted, self._set_query_state(wanted, "paused")) for wanted in self._wanted.values()]
        return [located(problem, wanted.file, wanted.line) for wanted, problem in problems if problem is not None]

    def _define_and_resume(self, wanted: Definition) -> SqlError | None:
        """A view must run to be replaced. Another query resumes only with its new definition, which earlier records never get."""
        if isinstance(wanted.statement, s.CreateView):
            return self._set_query_state(wanted, "running") or self._define(wanted)
        return self._define(wanted) or self._set_query_state(wanted, "running")

    def _set_query_state(self, wanted: Definition, state: str) -> SqlError | None:
        if wanted.query_state != state or not isinstance(wanted.statement, s.CreateAsSelect | s.CreateView | s.InsertSelect):
            return None
        step = Step("update", wanted.kind, wanted.name, query_state=state)
        should_pause = state == "paused"
        existing = self._existing.get(wanted.key)
        if existing is None and should_pause:
            # It reads a source's new table, so its creation was not tried either.
            self._steps.append(step)
        if existing is None or existing.query_id is None:
            return None
        pending = self._trial.visible.catalog.replacement(wanted.name)
        query_ids = [existing.query_id] if pending is None else [existing.query_id, pending.id]
        differing = [query_id for query_id in query_ids if self._trial.state.deployments[query_id].is_paused != should_pause]
        verb = "PAUSE" if should_pause else "RESUME"
        statements = [parse_statement(f"{verb} {quoted_if_needed(query_id)};") for query_id in differing]
        if statements and (problem := self._attempt(step, statements)):
            return Conflict(problem.message, hint=problem.hint)
        return None

    def _require_running(self, view: str) -> None:
        state = self._trial.state
        unvisited, visited = [view], {view}
        while unvisited:
            name = unvisited.pop()
            for query in (*state.catalog.writers(name), *filter(None, [state.catalog.materializing(name)])):
                if state.deployments[query.id].is_paused:
                    hint = f"Resume it first, or state SET '{QUERY_STATE}' = 'running'; in the folder."
                    raise Conflict("It cannot backfill while it, or a query that feeds it, is paused.", hint=hint)
                unvisited += set(query.sources) - visited
                visited.update(query.sources)

    def _broken_by_growth(self) -> Iterator[SqlError]:
        """A view reads new partitions, but the state of another query is partitioned like its sources."""
        trial = self._trial
        for query_id, one in trial.state.deployments.items():
            if one.query.plan.has_state and one.query.kind not in ("VIEW", "REPLACEMENT") and query_id in trial.services.state.deployments:
                name = query_id if query_id in trial.visible.deployments else "another user's query"
                hint = "Use `odradek topic grow`, run REPARTITION for the queries that it lists, and then apply the folder."
                for topic in filter(trial.grows, one.query.plan.topics):
                    yield SqlError(f"The topic {topic} cannot gain partitions, because {name} keeps state for its keys.", hint=hint)

    def _converge(self, unwanted: list[Definition]) -> list[SqlError]:
        """A drop can need an earlier update and the reverse, and topics link definitions too. So rounds repeat until one has no step."""
        needs = {key: [one for one in _references(wanted) if one in self._wanted and one != key] for key, wanted in self._wanted.items()}
        sources = [key for key in self._wanted if key[0] == "source"]
        for key, wanted in self._wanted.items():
            schemas = {name.upper().partition(".")[0] for _, name in _references(wanted) if "." in name}
            needs[key] += [source for source in sources if any(f"{schema}_".startswith(f"{source[1]}_") for schema in schemas)]
        try:
            order = sorted(TopologicalSorter(needs).static_order(), key=lambda key: key[0] != "type")
        except CycleError as error:
            cycle = [self._wanted[key] for key in error.args[1]]
            return [
                InvalidDefinition(
                    "These definitions read each other: " + ", ".join(f"{one.name} ({one.file}:{one.line})" for one in cycle[1:])
                )
            ]
        for _ in range(len(order) + len(unwanted) + 2):
            step_count, errors, failed = len(self._steps), list[SqlError](), set[Key]()
            for one in list(unwanted):
                if problem := self._attempt(Step("delete", one.kind, one.name, query_id=one.query_id), [self._drop(one)]):
                    errors.append(SqlError(f"The {one.kind} {one.name} is not in the folder, but cannot be pruned: {problem.message}"))
                else:
                    unwanted.remove(one)
            for key in order:
                if not failed.isdisjoint(needs[key]):
                    failed.add(key)
                elif problem := self._define_and_resume(wanted := self._wanted[key]):
                    failed.add(key)
                    errors.append(located(problem, wanted.file, wanted.line))
            if len(self._steps) == step_count:
                return errors
        return [SqlError(f"The columns of {self._steps[-1].name} depend on themselves.", hint="List them in its statement.")]

    def _define(self, wanted: Definition) -> SqlError | None:
        # Otherwise the results would depend on how soon after its connector a query is created.
        is_query = isinstance(wanted.statement, s.CreateAsSelect | s.InsertSelect)
        settings = ({OFFSET_RESET: "earliest"} if is_query and OFFSET_RESET not in self._server.given else {}) | wanted.settings
        owner = self._stated_owner(wanted)
        if wanted.key in self._settled:
            return None
        if isinstance(wanted.statement, s.CreateDatabaseSource):
            return self._define_source(wanted, wanted.statement, owner)
        if isinstance(wanted.statement, s.CreateSink):
            return self._define_sink(wanted, wanted.statement, owner)
        if any(name.upper() in self._future_names for _, name in _references(wanted)):
            return self._define_untried(wanted, settings, owner)
        if (existing := self._existing.get(wanted.key)) is None:
            return self._attempt(Step("create", wanted.kind, wanted.name, settings | self._creating_for(owner)), [wanted.statement], wanted)
        # If the new owner may run only the new query, the transfer succeeds in the round after the update.
        transfer_problem = self._transfer(existing, owner) if owner not in (None, existing.owner) else None
        return self._update(wanted, self._existing[wanted.key], settings) or transfer_problem

    def _define_source(self, wanted: Definition, statement: s.CreateDatabaseSource, owner: str | None) -> SqlError | None:
        existing = self._existing.get(wanted.key)
        try:
            if existing is not None and (problem := self._transfer_with_connector(existing, owner)):
                return problem
            with self._trial.undoing_on_error():
                step, new_tables = plan_source(statement, wanted.settings | ({} if existing else self._creating_for(owner)), self._trial)
        except Unavailable:
            raise
        except SqlError as error:
            # The database or the catalog is the cause, and not the file's syntax.
            return error if isinstance(error, Forbidden) else Conflict(error.message, hint=error.hint)
        self._settled.add(wanted.key)
        self._future_names |= new_tables
        if step is not None:
            step.owner = None if existing else principal_of(self._trial.state.database_owners[wanted.name])
            self._steps.append(step)
        return None

    def _define_sink(self, wanted: Definition, statement: s.CreateSink, owner: str | None) -> SqlError | None:
        existing = self._existing.get(wanted.key)
        settings = wanted.settings | ({} if existing else self._creating_for(owner))
        try:
            step: Step | None = sink_step(statement, settings, is_new=existing is None)
        except SqlError as error:
            return error
        try:
            if existing is not None and (problem := self._transfer_with_connector(existing, owner)):
                return problem
            if step is not None and existing is None and statement.relation.full_name.upper() in self._future_names:
                step.owner = owner or principal_of(self._trial.permissions.caller.owner)
                step.costs.append(UNCHECKED)
            else:
                with self._trial.undoing_on_error():
                    step = plan_sink(statement, settings, self._trial)
        except Unavailable:
            raise
        except SqlError as error:
            # The target or the catalog is the cause, and not the file's syntax.
            return error if isinstance(error, Forbidden) else Conflict(error.message, hint=error.hint)
        self._settled.add(wanted.key)
        if step is not None:
            self._steps.append(step)
        return None

    def _transfer_with_connector(self, existing: Definition, owner: str | None) -> SqlError | None:
        """The statement transfers a source or sink and its connector, either of which can have another owner than the stated one."""
        if owner not in (None, existing.owner):
            return self._transfer(existing, owner)
        actual_owner = None if existing.owner is None else connector_owner(existing, self._trial)
        if actual_owner in (None, existing.owner):
            return None
        if owner is not None:
            return self._transfer(replace(existing, owner=actual_owner), owner)
        self._notes.append(
            f"the {existing.kind} {existing.name} belongs to {existing.owner}, but its connector has the ACLs of {actual_owner}"
        )
        return None

    def _define_untried(self, wanted: Definition, settings: dict[str, str], owner: str | None) -> SqlError | None:
        """The columns of a source's new table are unknown until its connector runs."""
        existing, statement = self._existing.get(wanted.key), wanted.statement
        if existing is None:
            step = Step("create", wanted.kind, wanted.name, settings | self._creating_for(owner))
            if wanted.kind != "index":
                step.owner = owner or principal_of(self._trial.permissions.caller.owner)
        elif isinstance(statement, s.CreateView | s.CreatePlainView):
            if owner not in (None, existing.owner) and (problem := self._transfer(existing, owner)):
                return problem
            step, statement = Step("update", wanted.kind, wanted.name, settings), replace(statement, or_replace=True)
        else:
            return Conflict(f"The {wanted.kind} {wanted.name} cannot change together with its source.", hint="Apply the source first.")
        step.statements.append(text_of(statement, self._trial.settings(settings).dialect))
        if existing is not None and isinstance(statement, s.CreateView):
            step.statements.append(f"REFRESH MATERIALIZED VIEW {quoted_if_needed(step.name)} TIMEOUT 365 DAYS;")
        step.costs.append("is checked only when it runs, because its source's tables do not exist yet")
        self._settled.add(wanted.key)
        if existing is None:
            self._future_names.add(wanted.name.upper())
        self._steps.append(step)
        return None

    def _stated_owner(self, wanted: Definition) -> str | None:
        """An index belongs to its view."""
        name = None if self._folder.ignores_owners or wanted.kind == "index" else wanted.owner or self._folder.owner
        if name and ROLE_PREFIX + name in self._folder.roles:
            return ROLE_PREFIX + name
        return name and self._trial.permissions.access.principal_named(name)

    def _creating_for(self, owner: str | None) -> dict[str, str]:
        return {} if owner in (None, self._trial.permissions.caller.principal) else {OWNER.name: str(owner)}

    def _transfer(self, existing: Definition, owner: str | None) -> SqlError | None:
        name = quoted_if_needed(str(existing.query_id) if existing.kind == "query" else existing.name)
        statement = parse_statement(f"ALTER {existing.kind.upper()} {name} OWNER TO {string_literal(str(owner))};")
        step = Step("update", existing.kind, existing.name, owner=owner, previous_owner=existing.owner, query_id=existing.query_id)
        if problem := self._attempt(step, [statement]):
            return Conflict(f"The {existing.kind} {existing.name} cannot be transferred to {owner}: {problem.message}", hint=problem.hint)
        self._existing[existing.key] = replace(existing, owner=owner)
        return None

    def _update(self, wanted: Definition, existing: Definition, settings: dict[str, str]) -> SqlError | None:
        try:
            with self._trial.undoing_on_error():
                ways = list(self._ways_to_change(wanted, existing))
                if isinstance(wanted.statement, s.CreateAsSelect | s.CreateView) and type(existing.statement) is type(wanted.statement):
                    self._check_existing_sink(wanted.statement)
        except SqlError as error:
            return error
        errors = []
        for statements in ways:
            # A definition that is dropped and created again keeps its owner.
            kept = self._creating_for(existing.owner) if len(statements) > 1 else {}
            if (problem := self._attempt(Step("update", wanted.kind, wanted.name, settings | kept), statements, wanted)) is None:
                return None
            errors.append(problem)
        for first in errors[:1]:
            if isinstance(first, OwnerLacksAcl):
                return Forbidden(f"The {existing.kind} {existing.name} cannot be changed: {first.message}", hint=first.hint)
            hint = _NEW_NAME_HINT if first.hint is None or isinstance(first, NeedsOtherStatement) else first.hint
            kind = Forbidden if isinstance(first, Forbidden) else SqlError
            return kind(f"The {existing.kind} {existing.name} cannot be changed: {first.message}", first.position, hint)
        return None

    def _ways_to_change(self, wanted: Definition, existing: Definition) -> Iterator[list[s.Statement]]:
        """Yield nothing if there is nothing to do. A definition with state or records is never dropped."""
        new, trial, catalog = wanted.statement, self._trial, self._trial.visible.catalog
        if (part := difference(wanted, existing, trial)) is None:
            if isinstance(new, s.CreateView) and catalog.replacement(new.name):
                yield []
            return
        is_stateless = not isinstance(existing.statement, s.CreateAsSelect | s.CreateView | s.InsertSelect)
        if isinstance(new, Relation) and part != "kind":
            yield [replace(new, or_replace=True)]
        elif not is_stateless:
            raise SqlError(f"The {existing.kind} {existing.name} cannot change its {part}.", hint=_NEW_NAME_HINT)
        if isinstance(new, s.CreateView) and part != "kind":
            # The engine skips a view's statement if only its settings or its sources have changed.
            yield [replace(new, or_replace=True, properties={"FORCE": Literal(False, BOOLEAN), **new.properties})]
        if isinstance(new, s.CreateSource) and part != "kind":
            fresh = plan_command(new, "", catalog.without_source(new.name), trial.environment(trial.settings(wanted.settings)), 0).catalog
            alter, changes = f"ALTER {new.kind} {quoted_if_needed(new.name)}", []
            if added := fresh.sources[new.name].schema.values[len(catalog.sources[new.name].schema.values) :]:
                columns = ", ".join(f"ADD COLUMN {quoted_if_needed(one.name)} {one.type.format(quoted_if_needed)}" for one in added)
                changes.append(columns)
            if (watermark := fresh.sources[new.name].watermark) != catalog.sources[new.name].watermark:
                changes.append("DROP WATERMARK" if watermark is None else f"ADD {format_watermark(watermark.clause, quoted_if_needed)}")
            if changes:
                yield [parse_statement(f"{alter} {change};") for change in changes]
        if is_stateless:
            yield [self._drop(existing), new]

    def _drop(self, existing: Definition) -> s.Statement:
        """A sink's topic is deleted with it, unless the folder or another query needs that topic."""
        if existing.kind == "query":
            return parse_statement(f"TERMINATE {quoted_if_needed(str(existing.query_id))};")
        text = f"DROP {existing.kind.upper()} {quoted_if_needed(existing.name)}"
        if isinstance(existing.statement, s.CreateAsSelect):
            topic = self._trial.state.catalog.sources[existing.name].topic
            text += " DELETE TOPIC" * (topic not in self._declared_topics and self._sinks(topic) == [existing.name])
        return parse_statement(text)

    def _sinks(self, topic: str) -> list[str]:
        return [name for name, one in self._trial.state.catalog.sources.items() if one.is_derived and one.topic == topic]

    def _attempt(self, step: Step, statements: Sequence[s.Statement], wanted: Definition | None = None) -> SqlError | None:
        """Add the step if its statements succeed and give the `wanted` definition."""
        trial = self._trial
        try:
            with trial.undoing_on_error():
                for statement in statements:
                    self._run(step, statement)
                if (
                    step.kind == "materialized view"
                    and step.query_state is None
                    and (pending := trial.visible.catalog.replacement(step.name))
                ):
                    trial.permissions.require(AclOperation.READ, view_plan_of(pending).sink.topic)
                    self._require_running(step.name)
                    step.statements.append(f"REFRESH MATERIALIZED VIEW {quoted_if_needed(step.name)} TIMEOUT 365 DAYS;")
                    step.costs.append("apply waits for the replacement; readers see the previous result until then")
                    trial.state = transition(trial.state, pending.id, "LIVE", None).state
                existing = read_catalog(trial.visible, self._server, wanted.statement.name) if wanted else {}
                if wanted and (part := difference(wanted, existing[wanted.key], trial) if wanted.key in existing else "definition"):
                    raise SqlError(f"{wanted.name} would keep its current {part}.")
        except Unavailable:
            raise
        except SqlError as error:
            self._owner_lacks_acls |= isinstance(error, OwnerLacksAcl)
            return error
        if wanted is not None:
            previous, owner = self._existing.get(wanted.key), existing[wanted.key].owner
            if previous is None or previous.owner != owner:
                step.owner, step.previous_owner = owner, previous.owner if previous else None
        self._existing |= existing
        self._steps.append(step)
        return None

    def _run(self, step: Step, statement: s.Statement) -> None:
        trial, before = self._trial, self._trial.visible.catalog
        if isinstance(statement, s.DropSource) and (statement.delete_topic or statement.is_view):
            if (topic := before.sources[statement.name].topic) in self._declared_topics:
                raise SqlError(f"Its topic {topic} would be deleted, but the folder still declares that topic.")
            count = trial.record_count([topic])
            step.deleted_topic = topic
            step.costs.append(f"deletes the topic {topic} with up to {count:,} records")
            step.loses_records = count > 0
        if isinstance(statement, s.DropDatabaseSource):
            note_deletion(step, trial)
        if isinstance(statement, s.DropSink):
            step.costs.append(f"deletes its connector; its data stays in {before.sinks[statement.name].url}")
        command = trial.run(statement, step.settings)
        step.costs += trial.reader_costs()
        step.statements.append(text_of(statement, trial.settings(step.settings).dialect))
        if command is None or (query := command.start) is None:
            return
        if query.id in before.queries:
            step.costs.append("applies to new records only; earlier results are not recomputed")
            return
        self._check_sink(query, step)
        trial.check_start(query, step.settings)
        if count := trial.record_count(query.plan.topics):
            skips = query.kind in ("CREATE_AS", "INSERT") and trial.settings(step.settings).persistent_start == "latest"
            step.costs.append(f"{'may skip' if skips else 'backfills from'} up to {count:,} records of {', '.join(query.plan.topics)}")
        if query.kind == "REPLACEMENT" and not self._can_recompute(query, step):
            step.costs.append("loses the results of the records that its sources no longer have")
            step.loses_records = True

    def _can_recompute(self, view: PersistentQuery, step: Step) -> bool:
        trial, unforced = self._trial, replace(view, plan=replace(view_plan_of(view), is_forced=False))
        histories = trial.histories(view.plan.topics)
        environment = trial.environment(trial.settings(step.settings))
        deleted = DeletedRecords(environment.view_health, environment.functions.with_settings(environment.settings))
        try:
            check_input(unforced, trial.state.catalog, histories, deleted)
        except SqlError:
            return False
        return True

    def _check_sink(self, query: PersistentQuery, step: Step) -> None:
        """The results of a new query must not mix with those of a predecessor."""
        if query.sink is None or query.kind == "REPLACEMENT":
            return
        trial, topic = self._trial, self._trial.state.catalog.sources[query.sink].topic
        count, others = trial.record_count([topic]), [name for name in self._sinks(topic) if name != query.sink]
        if query.kind == "INSERT":
            for old in self._undeclared:
                if old.kind == "query" and old.statement.name == query.sink:
                    hint = "If this query replaces it, remove both and apply with --prune first. Otherwise add it to the folder."
                    raise SqlError(f"{old.query_id} also writes to {query.sink}, so records could be written twice.", hint=hint)
        elif any(("relation", name) not in self._wanted for name in others) or (count and not others):
            hint = "Delete that topic, or set another KAFKA_TOPIC."
            raise Conflict(f"The topic {topic} already has records or another writer, which would mix with the results.", hint=hint)
        if count:
            step.costs.append(f"adds its results to up to {count:,} records in {topic}")

    def _check_existing_sink(self, statement: s.CreateAsSelect | s.CreateView) -> None:
        """The next round also calls this for a sink that the plan creates."""
        trial, sink = self._trial, self._trial.state.catalog.sources[statement.name]
        is_new = any(step.action == "create" and step.name == sink.name for step in self._steps)
        if not (is_new or trial.is_real(sink.topic) or trial.topics.get(sink.topic)):
            hint = "To compute it again, remove the statement, apply with --prune, and add it again."
            raise Conflict(f"The topic {sink.topic} of {sink.name} was deleted.", hint=hint)
        clause = WithClause(statement.properties, frozenset(statement.properties))
        try:
            topic_to_create(sink, clause, Facts(trial.environment(self._server)))
        except SqlError as error:
            raise Conflict(error.message, error.position, error.hint) from error
        policy: str | None = "compact"
        if sink.view and sink.topic in self._folder.topics:
            policy = self._folder.configs.get(sink.topic, {}).get(_POLICY)
        elif sink.view and trial.is_real(sink.topic):
            policy = trial.services.blocking(trial.services.cluster.retention_settings(sink.topic, [_POLICY])).get(_POLICY, policy)
        if policy != "compact":
            raise Conflict(f"The view's topic {sink.topic} needs {_POLICY}=compact.", hint="Declare it with that setting under `topics`.")


def _references(definition: Definition) -> list[Key]:
    statement, names = definition.statement, []

    def note(reference: SourceRef) -> SourceRef:
        names.append(reference.full_name)
        return reference

    if isinstance(statement, s.CreateSink):
        name = statement.relation.full_name
        return [("relation", name), ("source", name.upper())]
    if isinstance(statement, s.CreateIndex | s.InsertSelect):
        names.append(statement.view if isinstance(statement, s.CreateIndex) else statement.name)
    if query := getattr(statement, "query", None):
        map_references(query, note)
    return [("relation", name) for name in names]
