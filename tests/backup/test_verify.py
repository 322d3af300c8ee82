"""`backup verify` names every damaged object, ignores what a running service changes, and its remedy works."""

import asyncio

import pytest

from odradek.backup.errors import BackupError
from odradek.backup.histories import histories_in
from odradek.backup.verification import Verification
from odradek.client import BrokerError
from tests.backup.site import URL, CountingBucket, Site
from tests.backup.test_points import large
from tests.broker.standby.pair import write
from tests.simulator.machine.virtual_loop import InlineExecutor


def verify(bucket, listing=None):
    (history,) = histories_in(listing or bucket.objects()).values()
    return Verification(bucket, InlineExecutor(), lambda _: None, lambda _: None).run(history)


def bucket_with(content):
    bucket = CountingBucket()
    bucket.content = dict(content)
    return bucket


def flipped(content, position):
    changed = bytearray(content)
    changed[position] ^= 1
    return bytes(changed)


@pytest.fixture(scope="module")
def two_states():
    """A site, and its bucket's contents before and after the first points have expired."""
    site, states = Site(), []

    async def add_point():
        await write(site.east, "b")
        await site.next_point()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 60))
        async with site.backing_up(window_ms=14_000):
            for _ in range(6):
                await add_point()
            states.append(dict(site.bucket.content))
            while states[0].keys() <= site.bucket.content.keys():
                await add_point()
            states.append(dict(site.bucket.content))

    site.run(scenario)
    assert states[0].keys() & states[1].keys()
    return site, *states


def test_intact_backup_is_one_span_and_each_reused_object_is_read_once(two_states):
    bucket, checked = bucket_with(two_states[2]), []
    (history,) = histories_in(bucket.objects()).values()

    findings = Verification(bucket, InlineExecutor(), lambda _: None, checked.append).run(history)

    assert (findings.damages, findings.baseless_count) == ([], 0)
    assert findings.spans == [(history.points[0], history.points[-1], len(history.points), True)]
    assert 0.8 * history.size_bytes < sum(checked) <= history.size_bytes


@pytest.mark.parametrize("damage", [lambda content: flipped(content, -1), lambda content: flipped(content, 20), lambda _: b"", None])
def test_damage_of_any_object_is_named_and_intact_points_can_be_read(two_states, damage):
    site, content, _ = two_states
    (history,) = histories_in(bucket_with(content).objects()).values()
    site.bucket = bucket_with(content)
    expected = {point: site.values(point.time_ms) for point in history.points}
    # The absence of the first base looks like its expiry, and only the cluster knows its last point.
    unnoticed = {str(min(history.bases)), str(history.points[-1])} if damage is None else set()
    # No point uses a base that was written after the last one.
    unused = {str(base) for base in history.bases if base.sequence > history.points[-1].base_sequence}

    for name in sorted(content.keys() - unnoticed - unused):
        site.bucket = bucket_with(content)
        if damage is None:
            del site.bucket.content[name]
        else:
            site.bucket.content[name] = damage(content[name])

        findings = verify(site.bucket)

        assert [name.startswith(found.name.rstrip("*")) for found in findings.damages] == [True], name
        for span in findings.spans:
            if span.is_intact:
                assert [site.values(point.time_ms) for point in (span.first, span.last)] == [expected[span.first], expected[span.last]]
            elif not name.endswith(".data"):
                with pytest.raises(BackupError):
                    site.values(span.last.time_ms)


def test_objects_that_expire_during_the_check_are_not_damage(two_states):
    _, before, after = two_states

    findings = verify(bucket_with(after), listing=list(bucket_with(before).objects()))

    assert findings.damages == []
    assert [span.is_intact for span in findings.spans] == [True]


def test_objects_that_the_first_listing_has_missed_are_not_damage(two_states):
    bucket = bucket_with(two_states[1])
    (history,) = histories_in(bucket.objects()).values()
    missed = {str(history.points[2]), str(sorted(history.bases)[1])}

    assert verify(bucket, listing=[found for found in bucket.objects() if found.name not in missed]).damages == []


def test_forced_forget_starts_a_copy_without_the_damaged_object_which_then_expires():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, *large("a", 60))
        async with site.backing_up(window_ms=14_000), site.east.admin() as admin:
            await site.next_point()
            damaged = min(name for name in site.bucket.content if name.endswith(".data"))
            site.bucket.content[damaged] = flipped(site.bucket.content[damaged], -1)
            await asyncio.sleep(30)
            assert not verify(site.bucket).spans[-1].is_intact
            with pytest.raises(BrokerError, match="still writes"):
                await admin.standby.forget_backup(URL)

            await admin.standby.forget_backup(URL, is_forced=True)

            await asyncio.sleep(5)
            findings = verify(site.bucket)
            assert [damage.name for damage in findings.damages] == [damaged]
            assert [span.is_intact for span in findings.spans] == [False, True]
            await asyncio.sleep(20)
            assert verify(site.bucket).damages == []
            assert site.values() == large("a", 60)

    site.run(scenario)
