"""Bytes from an internal topic cannot make the decoder create arbitrary objects."""

import pytest

from odradek.streams.serdes.tagged import MARKER, decode_tagged


@pytest.mark.parametrize("dtype", [b"O", b"O,O"])
def test_numpy_object_types_are_rejected(dtype):
    with pytest.raises(ValueError, match="not a supported numpy type"):
        decode_tagged(MARKER + b'["numpy", "%s", "AAAAAAAAAAAAAAAAAAAAAA=="]' % dtype)
