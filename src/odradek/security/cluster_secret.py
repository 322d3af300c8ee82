"""The secrets that all machines of `odradek up --secure` share, and their file format."""

from __future__ import annotations

from typing import Final, final

from odradek.base.quick_dataclass import dataclass
from odradek.config.properties import format_properties
from odradek.config.properties_file import parse_properties_file
from odradek.security.pem import certificates_in, private_key_in

CURRENT_FILE: Final = "cluster.secret"
NEXT_FILE: Final = "next.secret"
PREVIOUS_FILE: Final = "previous.secret"
RETIRED_FILE: Final = "retired.txt"
ADMIN_USER: Final = "admin"
NODE_USER: Final = "node"
NODE_PASSWORD: Final = "password"
TOKEN_SECRET: Final = "delegation.token.secret.key"
_ADMIN_PASSWORD: Final = "admin.password"
_AUTHORITY: Final = "authority"
_ID_LENGTH: Final = 12


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterSecret:
    """`authority` has the CA's private key and certificate in PEM."""

    node_password: str
    token_secret: str
    admin_password: str
    authority: str

    @classmethod
    def parse(cls, content: bytes) -> ClusterSecret:
        """Raises ValueError if `content` is something else, or is truncated."""
        found = parse_properties_file(CURRENT_FILE, content).properties
        for name in (NODE_PASSWORD, TOKEN_SECRET, _ADMIN_PASSWORD, _AUTHORITY):
            if not found.get(name):
                raise ValueError(f"it has no {name}")
        if not certificates_in(found[_AUTHORITY]) or not private_key_in(found[_AUTHORITY]):
            raise ValueError("its CA is incomplete")
        return cls(
            node_password=found[NODE_PASSWORD],
            token_secret=found[TOKEN_SECRET],
            admin_password=found[_ADMIN_PASSWORD],
            authority=found[_AUTHORITY],
        )

    @property
    def id(self) -> str:
        return secret_id(self.node_password)

    @property
    def certificate(self) -> str:
        """The CA's certificate, which is public."""
        return certificates_in(self.authority)

    @property
    def password_by_user(self) -> dict[str, str]:
        return {NODE_USER: self.node_password, ADMIN_USER: self.admin_password}

    def __repr__(self) -> str:
        return f"ClusterSecret({self.id})"

    def text(self) -> str:
        passwords = {NODE_PASSWORD: self.node_password, TOKEN_SECRET: self.token_secret, _ADMIN_PASSWORD: self.admin_password}
        # The CA comes last, so that a truncated copy has no valid certificate.
        return format_properties(passwords) + format_properties({_AUTHORITY: self.authority})


def secret_id(node_password: str) -> str:
    """A name for a secret that is safe to show, because the nodes' password is long and random."""
    # Imported late, because an unsecured node loads this module too.
    import hashlib

    return hashlib.sha256(node_password.encode()).hexdigest()[:_ID_LENGTH]
