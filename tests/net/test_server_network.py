"""A reserved port refuses connections and cannot be taken by another server."""

import errno
import socket

import pytest

from odradek.net.server_network import SystemServerNetwork

HOST = "127.0.0.1"


def test_reserved_port_refuses_connections_and_other_servers():
    network = SystemServerNetwork()
    with network.reserve(HOST, 0) as reserved:
        address = reserved.getsockname()

        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)
        for take in (lambda: network.reserve(*address), lambda: socket.create_server(address)):
            with pytest.raises(OSError, match=rf"Errno {errno.EADDRINUSE}"):
                take()


def test_port_can_be_reserved_while_connections_of_the_previous_run_linger():
    network = SystemServerNetwork()
    with network.listen(HOST, 0, backlog=1) as listening, socket.create_connection(address := listening.getsockname()):
        listening.accept()[0].close()

    network.reserve(*address).close()
