"""The text of COPY becomes the same columns wherever it is split."""

import pytest

from odradek.connect.cdc.postgres import copy_out


@pytest.mark.parametrize("split_bytes", [0, 1, 5, 6, 7, 13, 1_000])
def test_pieces_end_only_between_rows(monkeypatch, split_bytes):
    monkeypatch.setattr(copy_out, "SPLIT_BYTES", split_bytes)
    data = bytearray("1\tTür\n2\t\\N\n\t\n4\ta\\nb\\\\N\n5\t😀\n".encode())
    assert copy_out.columns_of(data, 2) == [["1", "2", "", "4", "5"], ["Tür", None, "", "a\nb\\N", "😀"]]
    assert copy_out.columns_of(bytearray(), 2) == [[], []]
