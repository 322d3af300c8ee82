"""Positions as applications and sources write them."""

import pytest

from odradek.changes.commits.positions import includes, parse_position, position_of_commit

SERVER = "3e11fa47-71ca-11e1-9e33-c80aa9429562"


@pytest.mark.parametrize(
    ("end_id", "included", "later"),
    [
        (f"771:{(1 << 32) + 0xB0}", ["1/B0", "0/ffffffff", " 1/af "], ["1/B1", "2/0", "1:1/B0", "0-1-1"]),
        ("0-1-50", ["0-1-50", "0-1-49"], ["0-1-51", "0-2-49", "1-1-2", "0-1-3,1-1-2", "0/1"]),
        (f"{SERVER}:23", [f"{SERVER.upper()}:1-23", f"{SERVER}:1-5:7,\n{SERVER}:9"], [f"{SERVER}:1-5:24", f"{SERVER}:1-3:tag:1"]),
        ("file=binlog.000001,pos=4", [], ["0/1", "0-1-1"]),
    ],
)
def test_commit_includes_only_the_positions_up_to_it(end_id, included, later):
    reached = position_of_commit(end_id)
    assert [text for text in (*included, *later) if includes(reached, parse_position(text))] == included


@pytest.mark.parametrize(
    "text", ["", "12345", "0/", "1/123456789", ":0/1", "0-1", "0-1-2,", SERVER, f"{SERVER}:tag", "000001:4", "0-1-2," * 999 + "0-1-2"]
)
def test_other_text_is_not_a_position(text):
    assert parse_position(text) is None
