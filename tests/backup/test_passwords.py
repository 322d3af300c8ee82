"""The bucket of a secured cluster has no connector's password, and the cluster's key restores them."""

import json

import pytest

from odradek.backup.errors import BackupError
from odradek.backup.format import PREFIX
from odradek.backup.masking import masked_batches
from odradek.backup.passwords import PasswordProtection, data_keys, opened_batches
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.config.redaction import HIDDEN, is_secret
from odradek.connect.error_redaction import password_names
from odradek.connect.plugin.catalog import Catalog
from odradek.records.batch import Codec, Record, check_crc, decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.security.backup_keys import backup_key
from tests.backup.site import Site
from tests.broker.standby.pair import restart
from tests.broker.standby.test_security import AUTHORIZER

PASSWORD = "the-databases-password"
CONFIG = {"connector.class": "jdbc-sink", "connection.url": f"postgresql://app:{PASSWORD}@db/shop", "connection.password": PASSWORD}
MASKED = CONFIG | {"connection.url": f"postgresql://app:{HIDDEN}@db/shop", "connection.password": HIDDEN}
VALUE = json.dumps({"properties": CONFIG})
SECURED = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
PARTITION = (b"id", 0)
OLD, NEW = backup_key("old"), backup_key("new")


def batch(compression=Codec.NONE):
    records = [
        Record(key=b"session-key", value=b'{"key": "c2lnbmluZw==", "algorithm": "HmacSHA256"}', timestamp=5),
        Record(key=b"connector-out", value=VALUE.encode(), timestamp=6),
        Record(key=b"commit-out", value=b'{"tasks": 1}', timestamp=7),
    ]
    return encode_batch(records, base_offset=40, compression=compression, producer_id=3, producer_epoch=1, base_sequence=9)


@pytest.mark.parametrize("compression", [Codec.NONE, Codec.ZSTD])
def test_masked_batch_keeps_its_offsets_and_loses_its_secrets(compression):
    masked = masked_batches(batch(compression))

    ((_, header),) = iterate_batches(masked)
    check_crc(masked, 0, header)
    assert (header.base_offset, header.last_offset(), header.producer_id, header.base_sequence) == (40, 42, 3, 9)
    assert [(record.offset, record.timestamp, json.loads(record.value)) for record in decode_records(masked)] == [
        (41, 6, {"properties": MASKED}),
        (42, 7, {"tasks": 1}),
    ]


def test_other_records_are_not_masked():
    assert masked_batches(encode_batch([Record(key=b"task-1", value=b'{"about": "connector.class", "password": "x"}')])) is None


def test_latest_secret_opens_every_extent_and_a_retired_one_nothing_later():
    first = PasswordProtection(None)
    first.follow([OLD])
    earlier = first.protected(PARTITION, batch())
    before = first.describe({b"id": None})
    second = PasswordProtection(before)
    assert second.follow([NEW, OLD]) == []
    later = second.protected(PARTITION, batch())
    after = second.describe({b"id": None})

    assert PASSWORD.encode() not in earlier + later
    assert [opened_batches(content, data_keys([after], [NEW])) for content in (earlier, later)] == [batch(), batch()]
    with pytest.raises(BackupError, match="does not decrypt"):
        opened_batches(later, data_keys([before, after], [OLD]))


def test_restart_with_the_same_secret_adds_no_data_key():
    first = PasswordProtection(None)
    first.follow([OLD])
    first.protected(PARTITION, batch())
    second = PasswordProtection(first.describe({b"id": None}))
    second.follow([OLD])
    second.protected(PARTITION, batch())

    assert len(data_keys([second.describe({b"id": None})], [OLD])) == 1


def test_masking_knows_every_password_of_the_built_in_connectors():
    names = {name for connector in Catalog.installed().all() for name in password_names(connector)}

    assert names
    assert [name for name in names if not is_secret(name)] == []


async def write_config(site):
    await site.start(cfg=NewTopic(1, settings={"cleanup.policy": "compact"}))
    async with site.east.producer() as producer:
        await producer.send("cfg", VALUE.encode(), key=b"connector-out")


def restored_config(site, secret=None):
    reader, state = site.state_at()
    if secret is not None:
        reader.data_keys = data_keys([state.entry.passwords], [backup_key(secret)])
    site.state_at = lambda at_ms=None: (reader, state)
    try:
        return [json.loads(value)["properties"] for value in site.values(topic="cfg")]
    finally:
        del site.state_at


def has_password(site):
    return any(PASSWORD.encode() in content for content in site.bucket.content.values())


@pytest.mark.parametrize("is_running", [True, False])
def test_passwords_follow_the_clusters_key(is_running):
    site = Site(settings=SECURED)

    async def change_keys(back_up):
        await back_up()
        assert restored_config(site) == [MASKED]
        for secret in ("old", "new"):
            await restart(site.east, {"delegation.token.secret.key": secret})
            await back_up()
            assert (restored_config(site), restored_config(site, secret)) == ([MASKED], [CONFIG])

    async def start_and_stop():
        async with site.backing_up():
            await site.next_point()

    async def scenario():
        await write_config(site)
        if is_running:
            async with site.backing_up():
                await change_keys(site.next_point)
        else:
            await change_keys(start_and_stop)
        assert not has_password(site)

    site.run(scenario)


def test_new_base_keeps_the_passwords_encrypted():
    site = Site(settings=SECURED | {"delegation.token.secret.key": "old"})

    async def scenario():
        await write_config(site)
        async with site.backing_up(window_ms=14_000):
            await site.next_point()
            first_base = site.state_at()[1].entry.base
            while site.state_at()[1].entry.base == first_base:
                await site.next_point()
        assert (restored_config(site, "old"), has_password(site)) == ([CONFIG], False)

    site.run(scenario)


def test_backup_of_an_open_cluster_stays_in_format_1():
    site = Site()

    async def scenario():
        await write_config(site)
        async with site.backing_up():
            await site.next_point()
        assert restored_config(site) == [CONFIG]
        assert {PREFIX.unpack_from(content)[1] for name, content in site.bucket.content.items() if name.endswith(".point")} == {1}

    site.run(scenario)
