"""One-line descriptions of a reassignment's cost and progress."""

from __future__ import annotations

from odradek.balancer.plan import BYTES_PER_S_ASSUMED, Plan
from odradek.base.units import bytes_text, duration_text
from odradek.client.admin.core.move_progress import MoveProgress


def cost_text(plan: Plan, throttle: int | None) -> str:
    """The bytes that a plan copies, and its estimated duration."""
    rate = f"{(throttle or BYTES_PER_S_ASSUMED) / 1e6:g} MB/s per broker"
    return f"to copy {bytes_text(plan.copied_bytes)}, about {duration_text(max(plan.estimated_ms(throttle), 1_000))} at {rate}"


def progress_text(progress: MoveProgress) -> str:
    parts = [f"moving: {progress.partitions_done:,} of {progress.partitions_total:,} partitions"]
    if progress.bytes_total:
        parts.append(f"{bytes_text(progress.bytes_done)} of {bytes_text(progress.bytes_total)}")
    if progress.left_ms is not None:
        parts += [f"{bytes_text(progress.bytes_per_s)}/s", f"{duration_text(progress.left_ms)} left"]
    if progress.obstacle is not None:
        parts.append("not catching up")
    return ", ".join(parts)
