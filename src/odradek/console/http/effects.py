"""What a change would do, and the checks that it still applies to what the user has seen.

A form carries the `fingerprint` of what it showed. The console keeps nothing between showing an effect and running it: it plans again.
"""

from __future__ import annotations

import hmac
import json
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, final

from odradek.console.errors import Failure
from odradek.console.http.fields import Fields

# A configuration can have a password, which a plain hash would let a reader guess.
_KEY: Final = secrets.token_bytes(32)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Effect:
    """`lines` are sentences, `rows` name the affected things, and `verb` is the label of the button that makes the change.

    `basis` has the facts that must be the same when the user agrees. A count that grows all the time does not belong there.
    `confirm` is a name that the user has to type. `fields` return with the agreement, so that it applies to what was shown.
    """

    title: str
    verb: str
    basis: object
    lines: Sequence[str] = ()
    rows: Sequence[str] = ()
    confirm: str | None = None
    fields: Mapping[str, str] = field(default_factory=dict)


def fingerprint(data: object) -> str:
    """Equal data has the same fingerprint while the console runs."""
    text = json.dumps(data, sort_keys=True, default=str)
    return hmac.new(_KEY, text.encode(), "sha256").hexdigest()[:32]


def require_unchanged(form: Fields, current: object, what: str) -> None:
    """Raise Failure if the form's `version` is the fingerprint of other data. A form that creates something has none."""
    if form.text("version") not in ("", fingerprint(current)):
        remedy = "Reload the page, discard the restored text, and make your change again."
        detail = f"Nothing was saved, because that would undo the other change. {remedy}"
        raise Failure(f"{what} has changed since you opened this form", detail, status=409)
