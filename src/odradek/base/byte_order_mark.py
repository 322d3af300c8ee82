"""Byte order marks and the text encodings that they indicate."""

from __future__ import annotations

import codecs
from typing import Final

# The UTF-32 mark starts with the UTF-16 mark, so it must be checked first.
ENCODING_BY_MARK: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
