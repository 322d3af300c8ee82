"""Lists the controllers' addresses, which are available only from a controller listener (KIP-919)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import BrokerError
from odradek.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse

CONTROLLERS: Final = 2


async def registered_controllers(
    controllers: Sequence[Address], identity: ClientIdentity, *, timeout_s: float, connector: Connector = connect_plaintext
) -> dict[int, Address]:
    """The address of every controller that has registered, by node id; `controllers` are where some of them listen.

    Raises:
        ClientError: none of them responds.
    """
    async with NodePool(controllers, identity, connector=connector) as pool:
        connection = await pool.to_any(timeout_s)
        response = await connection.request(DescribeClusterRequest(endpoint_type=CONTROLLERS), DescribeClusterResponse, timeout_s)
    if response.error_code != ErrorCode.NONE:
        raise BrokerError(response.error_code, response.error_message)
    return {one.broker_id: Address(one.host, one.port) for one in response.brokers}
