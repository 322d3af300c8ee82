"""The text of an INET6 value from the binlog, compared with MariaDB's."""

import struct
from itertools import product

import pymysql
import pytest

from odradek.connect.cdc.mysql.addresses import inet6_text
from tests.support.database_server import DatabaseServer, missing_reason

MISSING = missing_reason("mariadb")
pytestmark = pytest.mark.skipif(MISSING is not None, reason=MISSING or "")


def test_every_pattern_of_zeros_prints_as_in_the_server():
    addresses = [struct.pack(">8H", *groups) for groups in product((0, 0x102, 0xFFFF), repeat=8)]
    rows = ", ".join(f"(x'{address.hex()}')" for address in addresses)

    with DatabaseServer("mariadb") as server, pymysql.connect(host="127.0.0.1", port=server.port, user=server.user) as connection:
        cursor = connection.cursor()
        cursor.execute(f"WITH addresses (data) AS (VALUES {rows}) SELECT data, CAST(CAST(data AS INET6) AS CHAR) FROM addresses")
        expected = dict(cursor.fetchall())

    assert {address: inet6_text(address) for address in addresses} == expected
