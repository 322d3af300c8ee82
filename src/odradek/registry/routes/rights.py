"""Per-subject authorization, with Karapace's resource names: `Subject:orders-value`, and `Config:` for the global configuration.

Listings and ID lookups do not reveal subjects that the user may not read.
"""

from __future__ import annotations

from starlette.requests import Request

from odradek.registry.core.registration import SchemaRequest
from odradek.registry.core.subjects import context_of, in_context
from odradek.web.login import Rights
from odradek.web.refusal import HttpRefusal


def may_read(request: Request, subject: str) -> bool:
    return _allows(request, subject, is_reading=True)


def permitted(request: Request, subject: str | None) -> str | None:
    """Return the subject if the request is authorized for it. None means the global configuration.

    Raises:
        HttpRefusal: the request is not authorized, whether or not the subject exists.
    """
    is_reading = getattr(request.state, "is_reading", True)
    if not _allows(request, subject, is_reading=is_reading):
        what = "the global settings" if subject is None else subject
        raise HttpRefusal(403, f"Forbidden: this user may not {'read' if is_reading else 'change'} {what}")
    return subject


def with_permitted_references(request: Request, subject: str, wanted: SchemaRequest) -> SchemaRequest:
    """Require read access to all referenced subjects, because a schema exposes its references to its readers.

    Raises:
        HttpRefusal: the user may not read one of them.
    """
    for reference in wanted.content.references:
        referred = in_context(context_of(subject), reference.subject)
        if not may_read(request, referred):
            raise HttpRefusal(403, f"Forbidden: this user may not read {referred}, to which the schema refers")
    return wanted


def _allows(request: Request, subject: str | None, *, is_reading: bool) -> bool:
    # Without a users file, all requests are authorized.
    rights: Rights | None = getattr(request.state, "rights", None)
    return rights is None or rights.allows("Config:" if subject is None else f"Subject:{subject}", is_reading=is_reading)
