"""The lease under which a primary keeps tombstones for its standby."""

import pytest

from odradek.base.errors import RequestRefused
from odradek.metadata.standby_offsets import leases_of
from odradek.protocol import standby
from tests.broker.standby.pair import Pair


def test_late_request_from_before_a_restart_does_not_replace_the_lease():
    pair = Pair()

    async def scenario():
        await pair.start()
        ids = {"cluster_id": pair.west.cluster_id, "primary_id": pair.east.cluster_id}
        lease_id = leases_of(pair.east.image)[pair.west.cluster_id].id

        with pytest.raises(RequestRefused, match="lease has changed"):
            await pair.east.command(standby.ATTACH, **ids, lease="copy.1.1", replaces="", servers="")

        assert leases_of(pair.east.image)[pair.west.cluster_id].id == lease_id
        assert not (await pair.west.catch_up()).is_halted

    pair.run(scenario)
