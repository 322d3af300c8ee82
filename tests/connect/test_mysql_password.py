"""A MySQL password is sent once, as UTF-8."""

import pymysql
import pytest
import sqlalchemy

from odradek.connect.databases.address import parse_address
from odradek.connect.databases.connecting import Connections


def test_rejected_password_is_not_sent_again_in_another_encoding(monkeypatch):
    sent = []

    def reject(**arguments):
        sent.append(arguments["password"])
        raise pymysql.OperationalError(1045, "Access denied")

    monkeypatch.setattr(pymysql, "connect", reject)
    engine = Connections(parse_address("mysql://127.0.0.1:1/shop", "app", "bär")).engine

    with pytest.raises(sqlalchemy.exc.OperationalError, match="Access denied"):
        engine.connect()
    assert sent == ["bär".encode()]
