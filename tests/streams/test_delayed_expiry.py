"""A window stays for the retention period after its last write, and then expires."""

from odradek.streams.stores.delayed_expiry import DelayedExpiry


class Saved(dict):
    put = dict.__setitem__


def test_closed_windows_expire_one_period_after_their_checkpoint_also_after_a_restart():
    backend, kept = Saved(), []
    for now_ms, open_from in [(0, -5), (99, 5_000), (100, 5_000), (199, 6_000), (200, 6_000), (300, 7_000)]:
        expiry = DelayedExpiry(backend, retention_ms=100)
        expiry.advance(now_ms, open_from)
        kept.append(expiry.kept_from)

    assert kept == [0, 0, 0, 0, 5_000, 6_000]
