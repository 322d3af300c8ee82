"""Warns of credentials that a standby exposes.

For example, a standby without `delegation.token.secret.key` has no key for its link, so every backup of it has the primary's password.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.config.broker.standby_link import StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage


def warnings(image: MetadataImage) -> Iterator[str]:
    values = stored.standby_values(image)
    link_text = values.get(stored.LINK) or values.get(stored.PREDECESSOR_LINK)
    if link_text is not None and StandbyLink.from_text(link_text).has_clear_credentials:
        yield (
            "this cluster's metadata and its backups have the credentials for the other cluster in clear text. "
            "They are encrypted once every node runs this release with the same delegation.token.secret.key. Then change that password"
        )
    if stored.RETIRED_SECRETS in values and stored.standby_state(image).role == stored.STANDBY:
        yield (
            f"this standby still accepts the passwords of secret {values[stored.RETIRED_SECRETS]}, which its primary has retired. "
            "On each machine, run `odradek cluster secret add` with the primary's cluster.secret, then `use`, restart, and `retire`"
        )
