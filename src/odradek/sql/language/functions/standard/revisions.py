"""The revisions of the standard dialect's functions, operators and casts.

A view removes a row by evaluating its expressions again, so they must give what they gave when the row was added. That includes their
failures. A view's plan therefore records a revision, and a released revision never changes: a correction, or support for more input,
belongs to the next one. All other queries use the latest revision.
"""

from __future__ import annotations

from typing import Final

FIRST_REVISION: Final = 1
SECOND_REVISION: Final = 2
LATEST_REVISION: Final = 3
