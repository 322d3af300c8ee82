"""The TLS context with which HTTP clients verify a server."""

from __future__ import annotations

import os
import ssl


def default_context(ca_file: str | os.PathLike[str] | None = None, certificates: str | None = None) -> ssl.SSLContext:
    """Trust the CAs in `ca_file` and `certificates`, or the system's if there are none. Raises OSError.

    This accepts the same certificates as Java and our Kafka connections do. Python's strict mode would reject a CA without the key usage
    extension, which is what `openssl req -x509` creates.
    """
    context = ssl.create_default_context(cafile=ca_file, cadata=certificates)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
