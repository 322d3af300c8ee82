import errno
import socket
import sys

import pytest

from odradek.testing import Kafka


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can hold a port for another socket")
def test_a_stopped_node_keeps_its_ports_and_refuses_connections():
    with Kafka() as kafka:
        node = kafka.nodes[1]
        addresses = [node.client_address, node.inner_address]
        kafka.stop()
        for address in addresses:
            host, _, port = address.rpartition(":")
            with socket.socket() as other, pytest.raises(OSError, match=str(errno.EADDRINUSE)):
                other.bind((host, int(port)))
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection((host, int(port)))
        kafka.start()
        assert [node.client_address, node.inner_address] == addresses
