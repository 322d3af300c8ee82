"""Warns of credentials that a standby exposes.

For example, a standby without `delegation.token.secret.key` keeps the key for its link in its data directory, and so in its backups.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.config.broker.standby_link import KEY_ID, StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage

# With their title, these fit the three rows that `odradek status` gives a problem.
CLEAR_CREDENTIALS: Final = (
    "the metadata and its backups have the credentials for the other cluster in clear text. "
    "Upgrade every node with odradek[security], restart it, and change that password"
)
KEY_IN_DATA_DIRECTORY: Final = (
    "standby-link.key decrypts the credentials for the other cluster. "
    "Omit that file from backups, or give every node the same delegation.token.secret.key"
)
EXPOSURES: Final = (CLEAR_CREDENTIALS, KEY_IN_DATA_DIRECTORY)


def warnings(image: MetadataImage) -> Iterator[str]:
    values = stored.standby_values(image)
    link_text = values.get(stored.LINK) or values.get(stored.PREDECESSOR_LINK)
    link = None if link_text is None else StandbyLink.from_text(link_text)
    if link is not None and link.has_clear_credentials:
        yield CLEAR_CREDENTIALS
    if link is not None and KEY_ID in link.settings:
        yield KEY_IN_DATA_DIRECTORY
    if stored.RETIRED_SECRETS in values and stored.standby_state(image).role == stored.STANDBY:
        yield (
            f"this standby still accepts the passwords of secret {values[stored.RETIRED_SECRETS]}, which its primary has retired. "
            "On each machine, run `odradek cluster secret add` with the primary's cluster.secret, then `use`, restart, and `retire`"
        )
