"""Shrinks the limits of sorted runs, so that a few keys reach every kind of merge."""

from itertools import cycle

from odradek.streams.backends.sorted_runs import backend, run, run_filter, write_pattern


def use_tiny_runs(monkeypatch):
    """The stores alternate between runs and writes in place."""
    limits = {
        "OPEN_ENTRIES_MAX": 6,
        "_COMMITTED_ENTRIES_MAX": 3,
        "_COMBINED_RUNS": 3,
        "_COMBINED_ENTRIES_MAX": 40,
        "PENDING_ENTRIES_MIN": 60,
        "PENDING_ENTRIES_MAX": 120,
        "_FILTERED_ENTRIES_MAX": 100,
        "_WORK_PER_WRITE": 2,
        "_WASTE_PER_ENTRY_MAX": 30,
    }
    for name, value in limits.items():
        monkeypatch.setattr(backend, name, value)
    monkeypatch.setattr(run, "STEP_ENTRIES", 8)
    monkeypatch.setattr(run_filter, "FILTER_BYTES", 1_024)
    monkeypatch.setattr(run_filter, "_MASK", 1_023)
    monkeypatch.setattr(write_pattern, "WINDOW_WRITES", 20)
    decisions = cycle([True] * 10 + [False] * 7)
    monkeypatch.setattr(write_pattern.WritePattern, "_has_small_batched_writes", lambda self: True)
    monkeypatch.setattr(write_pattern.WritePattern, "_is_scattered", lambda self: next(decisions))
