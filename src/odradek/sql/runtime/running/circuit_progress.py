"""How far a circuit view has come. Its rows are on this server, and the positions of its publication tell how far its topic is."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Final, final

from odradek.base.clock_steps import CLOCK_STEPS
from odradek.client import TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.sql.engines.views.problems import FAILED, UNWRITABLE, error_counts, warnings_of
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.circuits.circuit import Circuit, ReturnDeadline
from odradek.sql.runtime.circuits.publication import Publication
from odradek.sql.runtime.circuits.view_output import Result, ViewOutput
from odradek.sql.runtime.running.view_progress import BEHIND_S
from odradek.sql.runtime.server.cluster import Cluster

_POLL_S: Final = 0.1


@final
class CircuitProgress:
    """See `RunningView`."""

    def __init__(self, cluster: Cluster, database: DatabaseSource, circuit: Circuit, publication: Publication, output: ViewOutput) -> None:
        self._cluster, self._database, self._circuit, self._publication, self._output = cluster, database, circuit, publication, output
        self._view = output.view
        self._started_ms = wall_clock_ms()

    @property
    def name(self) -> str:
        return self._view.name

    @property
    def delay(self) -> CircuitProgress:
        return self

    @property
    def seconds(self) -> float:
        """The time that its last change has taken, or for which it has been behind its circuit."""
        view = self._view
        is_attached = view.frame is not None and self._circuit.is_attached(view)
        waited_s = 0.0 if is_attached or view.is_remote else (wall_clock_ms() - self._checked_ms) / 1_000
        return round(max(view.duration_s, waited_s), 1)

    @property
    def is_late(self) -> bool:
        """Like `is_behind`, but also during the backfill."""
        return not self._view.is_remote and wall_clock_ms() - self._checked_ms > 1_000 * BEHIND_S

    @property
    def _checked_ms(self) -> int:
        published_ms = self._published_complete_ms() if self._view.has_rested else None
        return max(CLOCK_STEPS.translate(self._view.checked_ms or self._started_ms), CLOCK_STEPS.translate(published_ms or 0))

    def _published_complete_ms(self) -> int | None:
        """The publisher commits no position while the view's tables stay as they are."""
        output, front = self._output, self._circuit.front
        if front is not None and not self._view.uses_clock and output.has_inputs_of(front):
            output.note_complete(front.complete_ms)
        return output.complete_ms

    @property
    def is_backfilling(self) -> bool:
        """A view that needs a new plan, or a repair by hand, is wrong instead."""
        view = self._view
        if view.is_remote:
            return self._output.own_position is None
        return view.state is None and not any(
            member.is_outdated or member.mismatch or member.table_problem for member in (view, *view.ancestors)
        )

    @property
    def is_behind(self) -> bool:
        return self._view.state is not None and self.is_late

    @property
    def complete_ms(self) -> dict[str, int]:
        """While it rests, this is how far its publisher is."""
        if self.is_backfilling:
            return {}
        times_ms = [self._view.complete_ms, self._published_complete_ms() if self._view.has_rested else None]
        return self._by_database(max(filter(None, times_ms), default=None))

    @property
    def topic_complete_ms(self) -> dict[str, int]:
        output, result = self._output, self._output.result
        if result is not None and not self.is_output_held and output.has_published(result):
            output.note_complete(result.frame.complete_ms)
        return self._by_database(self._published_complete_ms() if self._view.has_rested else output.complete_ms)

    def _by_database(self, time_ms: int | None) -> dict[str, int]:
        return {} if time_ms is None else {self._database.name: time_ms}

    @property
    def is_topic_backfilling(self) -> bool:
        output = self._output
        return self.is_backfilling or (output.result is not None and output.own_position is None)

    @property
    def is_output_held(self) -> bool:
        position = self._output.own_position
        return position is not None and position.is_held

    @property
    def counts(self) -> Counter[str]:
        """Under the names of `views.problems`."""
        view, position = self._view, self._output.own_position
        computed = view.problem_counts
        if position is not None and (view.is_remote or view.has_rested):
            computed = Counter(position.problems)
        return computed + Counter(self._output.omitted) if self._output.omitted else computed

    @property
    def problems(self) -> list[str]:
        counts = self.counts
        return [*(warnings_of(counts) if counts else ()), *(finding.text for finding in self._view.table_findings)]

    @property
    def has_failed_expressions(self) -> bool:
        return self.counts[FAILED] > 0

    def has_commits_until_ms(self, database: str) -> int | None:
        if self._view.state is None:
            return None
        local_ms = None if self.is_backfilling else self._view.complete_ms
        return self._by_database(local_ms).get(database, self._view.checked_ms or self._started_ms)

    async def has_errors(self) -> bool:
        has_counted = any(count > 0 for count in error_counts(self.counts, ()).values())
        has_wrong_table = any(finding.sqlstate is not None for finding in self._view.table_findings)
        return has_counted or has_wrong_table or self._view.mismatch is not None

    async def record_counts(self) -> dict[str, object]:
        counts = self.counts
        dropped = {"serialization-error": counts[UNWRITABLE]} if counts[UNWRITABLE] else {}
        return {"dropped": dropped, "expressionErrors": max(counts[FAILED], 0)}

    def input_offsets(self) -> dict[TopicPartition, int]:
        """The next offsets of the topics that its rows reflect."""
        offsets: dict[TopicPartition, int] = {}
        for state in (self._view.inputs or {}).values():
            source = state.snapshot.source
            if source.view is None:
                offsets |= {TopicPartition(source.topic, number): offset for number, offset in state.snapshot.progress.record_ends.items()}
        return offsets

    @property
    def lag(self) -> int:
        """The offsets of the tables behind it that this server has applied, and the view has not. A resting one has its publisher's."""
        view, tables = self._view, self._circuit.follower.tables
        if view.is_remote or (view.frame is not None and view.frame is self._circuit.front):
            return 0
        states = filter(None, (tables[name].latest for name in view.table_names if name in tables))
        reached = view.released_offsets if view.frame is None else view.input_offsets(view.frame)
        if view.has_rested and (position := self._output.own_position) is not None:
            reached = max(reached, position.progress.input_offsets)
        return max(sum(sum(state.snapshot.progress.record_ends.values()) for state in states) - reached, 0)

    async def measure(self) -> tuple[int, int]:
        """A first computation has no measurable progress."""
        if self._view.is_stopped and not self._view.is_remote:
            await self._circuit.note_latest()
        return self.lag, 0 if self.is_backfilling else 100

    async def compute(self, is_wanted: Callable[[], bool]) -> Result | None:
        """Wait until its rows have the transactions that the source's topics have now. Return None if it cannot advance."""
        view, circuit = self._view, self._circuit
        if view.lasting_obstacle() is not None:
            return None
        await circuit.wake_views([view], ReturnDeadline())
        number = await circuit.latest_number(ticks=any(member.uses_clock for member in (view, *view.ancestors)))
        while (result := self._output.result) is None or result.frame.number < number:
            if not is_wanted() or view.lasting_obstacle() is not None:
                return None
            circuit.note_read([view])
            await circuit.changed(_POLL_S)
        return result

    async def catch_up(self, pause: Callable[[], Awaitable[bool]]) -> bool:
        view, output, publication = self._view, self._output, self._publication
        if view.is_remote:
            is_done = await self._position_test()
        else:
            result = await self.compute(lambda: view in publication.outputs)
            if result is None:
                return False

            def is_done() -> bool:
                return output.has_published(result)

        def has_ended() -> bool:
            return output.failure is not None or is_done() or (view.is_stopped and not view.is_remote)

        return await publication.wait_until(output, has_ended, pause) and is_done()

    async def _position_test(self) -> Callable[[], bool]:
        """Without rows of its own, an engine can only compare the position with the end of the transaction topic."""
        topics, name = self._circuit.follower.topics, self._database.transaction_topic
        await topics.describe([name])
        end = max((await topics.ends([name])).values(), default=0)
        return lambda: (position := self._output.own_position) is not None and position.progress.transactions >= end
