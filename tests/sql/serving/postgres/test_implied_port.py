"""The PostgreSQL port of `odradek up --all`, which another process can take between the check and the start."""

import socket

import psycopg

from tests.support.sql_server import sql_server


def test_server_takes_a_free_port_when_the_implied_one_is_in_use(kafka, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with sql_server(kafka.bootstrap, tmp_path, postgres_port=port, may_move_postgres_port=True) as server:
            assert server.postgres_port != port
            psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada").close()
