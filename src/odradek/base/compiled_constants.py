"""Constants that compiled modules read for every request.

mypyc looks up a constant of an interpreted module in a dictionary each time, unless it is a literal. It reads a constant of a compiled
module from a static variable. `NO_ERROR` from `error_codes` thus costs a compiled module 100 instructions, and from this module one.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final

from odradek.base import error_codes, identifiers

NO_ERROR: Final = error_codes.NO_ERROR
ZERO_UUID: Final = identifiers.ZERO_UUID
