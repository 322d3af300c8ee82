"""Decides which view of a circuit advances next, and to which commit. This module is pure.

A view must not mix two commits, but waiting for every view would let one slow view delay all readers. Suppose that `balance` reads `billed`
and `itemized`, and that `itemized` needs ten seconds for commit 8. After one turn, readers get `billed` at commit 8, and then at 9 and 10.
`itemized` and `balance` stay at commit 7, reach 8 together, and then skip to the newest commit.

A *frame* is one version of the source at one time of the clock, with the results of the views that have reached it. The newest frame is
the *front*. A view enters a frame once all of its inputs are there, so a result never mixes two commits.

Views enter the front one at a time, in the *foreground*. A job that outlasts its turn no longer delays the others. Its view is then
*slow*, and advances in the *background*, like a view without state. It skips the frames that have passed meanwhile, and the views that
read it follow through the same frames. The front is *settled* when no view can enter it in the foreground any more.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from odradek.sql.runtime.followed.read_positions import START, ReadPosition
from odradek.sql.runtime.followed.versions import TableState, Version

TURN_S: Final = 0.2
# A background job starts alongside one other when that is this old. The time doubles with each further job, which limits their memory.
BACKGROUND_TURN_S: Final = 1.0


@final
@dataclass(eq=False)
class Frame:
    """`version` is the follower's. At `checked_ms`, it had all transactions of the topics, and all commits up to `complete_ms`."""

    number: int
    version: Version
    now_ms: int
    results: dict[Member, TableState] = field(default_factory=dict)
    read_position: ReadPosition = START
    checked_ms: int = 0
    complete_ms: int | None = None


class Job(NamedTuple):
    """Without a frame, the view only updates or loads its stored rows. `inputs` is by the names in its plan."""

    view: Member
    frame: Frame | None
    inputs: Mapping[str, TableState]
    started_s: float
    is_foreground: bool


class Member:
    """A view, as far as its schedule is concerned."""

    def __init__(self) -> None:
        # The views that it reads.
        self.parents: Sequence[Member] = ()
        # The last frame that it has entered, and the inputs that its state reflects.
        self.frame: Frame | None = None
        self.inputs: Mapping[str, TableState] | None = None
        self.state: TableState | None = None
        self.job: Job | None = None
        self.is_slow = False
        self.started_s = -math.inf
        # The time that its jobs have taken.
        self.busy_s = 0.0
        # See `resting`. After a rest, `return_number` is that of the frame which it has to reach, and otherwise 0.
        self.is_resting = False
        self.return_number = 0
        self.read_s = -math.inf

    @property
    def may_rest(self) -> bool:
        """Whether it has rows, and another server publishes it."""
        raise NotImplementedError

    @property
    def is_returning(self) -> bool:
        return self.return_number > 0

    @property
    def is_stopped(self) -> bool:
        raise NotImplementedError

    @property
    def needs_upkeep(self) -> bool:
        """Whether its stored rows need a job even without a change."""
        raise NotImplementedError

    def inputs_in(self, frame: Frame) -> Mapping[str, TableState] | None:
        """None if the frame lacks one."""
        raise NotImplementedError

    def is_due(self, now_ms: int) -> bool:
        """Whether the clock may have changed its result."""
        raise NotImplementedError

    def enter(self, frame: Frame) -> None:
        assert self.state is not None, "it has a result"
        frame.results[self], self.frame = self.state, frame
        if frame.number >= self.return_number:
            self.return_number = 0


@final
class Schedule:
    def __init__(self) -> None:
        self.front: Frame | None = None
        self._views: Sequence[Member] = ()
        self._partners: dict[Member, set[Member]] = {}
        # The earlier frames have the results of former definitions.
        self._first_number = 1

    @property
    def next_number(self) -> int:
        return 1 if self.front is None else self.front.number + 1

    @property
    def needs_frame(self) -> bool:
        return self.front is None or self.is_outdated(self.front)

    def is_outdated(self, frame: Frame) -> bool:
        return frame.number < self._first_number

    def define(self, views: Sequence[Member]) -> None:
        """Each view follows those that it reads."""
        self._views, self._first_number = views, self.next_number
        ancestors: dict[Member, set[Member]] = {}
        for view in views:
            ancestors[view] = {ancestor for parent in view.parents for ancestor in (parent, *ancestors.get(parent, ()))}
        self._partners = {view: set() for view in views}
        for group in ancestors.values():
            for view in group & self._partners.keys():
                self._partners[view] |= group - {view}

    def open(self, version: Version, now_ms: int) -> Frame:
        self.front = Frame(self.next_number, version, now_ms)
        return self.front

    def turn_end_s(self, now_s: float) -> float | None:
        """When the running foreground job loses its turn, unless it has done so."""
        jobs = (view.job for view in self._views if view.job is not None and view.job.is_foreground)
        return next((job.started_s + TURN_S for job in jobs if now_s < job.started_s + TURN_S), None)

    def background_start_s(self) -> float:
        """When another background job may start."""
        starts_s = [view.job.started_s for view in self._views if view.job is not None and not view.job.is_foreground]
        return max(starts_s) + BACKGROUND_TURN_S * 2 ** (len(starts_s) - 1) if starts_s else -math.inf

    def next_job(self, now_s: float) -> Job | None:
        """Let the unchanged views enter their frames, and return the job that is next. Unless it is a foreground job, the front is settled.

        Call this only while no job has the turn. The caller starts a background job no earlier than `background_start_s`.
        """
        waiting: list[Job] = []
        for view in self._views:
            if view.job is not None:
                continue
            job = None if view.frame is self.front or view.is_stopped else self._job_of(view, now_s)
            if job is not None and job.is_foreground:
                return job
            if job is None and (view.frame is not self.front or view.is_stopped) and view.needs_upkeep:
                job = Job(view, None, {}, now_s, is_foreground=False)
            if job is not None:
                waiting.append(job)
        return min(waiting, key=lambda job: job.view.started_s, default=None)

    def _job_of(self, view: Member, now_s: float) -> Job | None:
        reached = 0 if view.frame is None else view.frame.number
        for frame in self._candidates(view):
            if frame.number <= reached or self.is_outdated(frame):
                continue
            inputs = view.inputs_in(frame)
            if inputs is None:
                continue
            if inputs == view.inputs and not view.needs_upkeep and not view.is_due(frame.now_ms):
                view.enter(frame)
                return self._job_of(view, now_s)
            if view.is_resting:
                return None
            is_foreground = frame is self.front and view.inputs is not None and not view.is_slow
            return Job(view, frame, inputs, now_s, is_foreground)
        return None

    def _candidates(self, view: Member) -> Iterator[Frame]:
        """A view that reads two slow ones needs a frame with both. So a slow view prefers the frames of its slow partners."""
        if self.front is None or view.frame is self.front:
            return
        if view.is_slow:
            yield from _newest_first([_latest_frame(partner) for partner in self._partners[view] if partner.is_slow])
        yield self.front
        yield from _newest_first([parent.frame for parent in view.parents])


def _latest_frame(view: Member) -> Frame | None:
    return view.frame if view.job is None else view.job.frame


def _newest_first(frames: Sequence[Frame | None]) -> list[Frame]:
    return sorted(filter(None, frames), key=lambda frame: frame.number, reverse=True)
