"""Choosing ports for servers that have not started yet."""

import socket

import pytest

from odradek.base.errors import StartRefused
from odradek.cli.demo import servers
from odradek.cli.problems import CommandFailed
from odradek.supervisor.free_ports import SERVER_PORTS, free_server_port
from odradek.supervisor.node_defaults import controller_port
from odradek.supervisor.server_kinds import CONSOLE
from tests.support.odradek_node import free_port


def test_demo_avoids_the_default_port_if_its_controller_port_is_in_use(monkeypatch):
    default = free_port()
    monkeypatch.setattr(servers, "PORT_DEFAULT", default)
    monkeypatch.setattr(servers, "KINDS", ())
    assert servers.choose_addresses({}, free_ports=False).node_port == default
    with socket.create_server(("127.0.0.1", controller_port(default))):
        assert servers.choose_addresses({}, free_ports=False).node_port != default


def test_demo_uses_the_ports_of_its_options_or_fails():
    wanted = free_port()
    assert servers.choose_addresses({"console-port": wanted}, free_ports=True).ports[CONSOLE] == wanted
    with socket.create_server(("127.0.0.1", wanted)), pytest.raises(CommandFailed, match="is not available"):
        servers.choose_addresses({"port": wanted}, free_ports=True)
    with pytest.raises(CommandFailed, match="for two servers"):
        servers.choose_addresses({"port": wanted, "sql-port": wanted}, free_ports=True)


def test_ports_of_servers_that_have_not_started_are_never_chosen():
    with pytest.raises(StartRefused, match="could not find a free port"):
        free_server_port("127.0.0.1", SERVER_PORTS)
