"""The progress of log loading and an estimate of the remaining time. Callers format the figures.

The bytes are those of segments past the recovery points, which are scanned after an unclean shutdown. The estimate uses the average rate,
once enough time has passed to measure it.
"""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass

# A rate measured over a shorter time is noise.
RATE_KNOWN_AFTER_MS = 500


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryProgress:
    """A snapshot of the progress. `bytes_total` is the amount to scan, as far as it is known yet."""

    logs_done: int
    logs_total: int
    bytes_done: int
    bytes_total: int
    elapsed_ms: int

    @property
    def is_over(self) -> bool:
        return self.logs_done >= self.logs_total

    @property
    def bytes_per_s(self) -> int:
        """The rate since the start, 0 while it is not known."""
        if self.elapsed_ms < RATE_KNOWN_AFTER_MS:
            return 0
        return self.bytes_done * 1000 // self.elapsed_ms

    @property
    def left_ms(self) -> int | None:
        """The remaining time at that rate; None while the rate is unknown."""
        rate = self.bytes_per_s
        if not rate:
            return None
        # The scan can exceed the survey's estimate, so clamp at zero.
        return max(self.bytes_total - self.bytes_done, 0) * 1000 // rate
