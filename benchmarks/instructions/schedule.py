"""The fixed schedule. Each load has its own slot of virtual time, so it meets the same periodic work whichever loads are selected."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.instructions.loads import LOADS, Load
from benchmarks.instructions.lockstep import NS_PER_S, Action, Lockstep, Wait
from benchmarks.instructions.scene import Scene

# The first slot follows the start of the nodes and the preloading of their modules.
FIRST_SLOT_S: Final = 13
WARM_UP_S: Final = 0.6
# Half a no-op interval, so that no such record is due at the start or the end of the first windows.
NO_OP_LEAD_NS: Final = NS_PER_S // 4


class Window(NamedTuple):
    """The virtual seconds in which a load is counted."""

    start_s: int
    end_s: int
    operations_count: int


def _windows() -> dict[str, Window]:
    windows = {}
    slot_s = FIRST_SLOT_S
    for name, load in LOADS.items():
        start_s = slot_s + load.START_S
        windows[name] = Window(start_s, start_s + load.MEASURED_S, load.MEASURED_S * load.STEPS_PER_S * load.OPERATIONS_PER_STEP)
        slot_s = windows[name].end_s + load.FINISH_S
    return windows


WINDOWS: Final = _windows()


async def run_schedule(scene: Scene, names: Collection[str]) -> None:
    """Run the selected loads in the order of `LOADS`. Each node writes one callgrind dump for each."""
    await scene.prepare()
    await _until(scene.lockstep, FIRST_SLOT_S * NS_PER_S - NO_OP_LEAD_NS)
    await scene.restart_no_op_timer()
    for name, load in LOADS.items():
        if name in names:
            await _run_load(scene.lockstep, load(scene), WINDOWS[name])
            scene.end_load()


async def _run_load(lockstep: Lockstep, load: Load, window: Window) -> None:
    await _until(lockstep, (window.start_s - load.START_S) * NS_PER_S)
    await load.start()
    numbers = range(-int(WARM_UP_S * load.STEPS_PER_S), load.MEASURED_S * load.STEPS_PER_S)
    for number in numbers:
        await _until(lockstep, window.start_s * NS_PER_S + number * NS_PER_S // load.STEPS_PER_S)
        if number == 0:
            lockstep.order(Action.START_COUNTING)
        await load.step(number - numbers.start)
    await _until(lockstep, window.end_s * NS_PER_S)
    lockstep.order(Action.STOP_COUNTING)
    await lockstep.sleep(0.1)
    await load.finish(len(numbers))


async def _until(lockstep: Lockstep, due_ns: int) -> None:
    if lockstep.now_ns > due_ns:
        raise NotMeasurable(f"the step that was due at {due_ns / NS_PER_S} s is late, because an earlier one waited for a timer")
    await Wait(due_ns)
