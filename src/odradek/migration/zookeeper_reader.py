"""Copies Kafka's znodes from a ZooKeeper ensemble with kazoo. It never writes to ZooKeeper."""

from __future__ import annotations

import importlib.util
import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, KazooException, NoAuthError, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from odradek.base.install_hint import install_command
from odradek.migration.findings import MigrationFailed
from odradek.migration.znodes import BROKER_IDS, CONSUMERS, CONTROLLER_EPOCH, NOTIFICATIONS, SUBTREES, TOPICS, Tree, Znode, state_path

# ZooKeeper throttles all of its clients above 1,000 outstanding requests, and a dry run shares it with live brokers.
_IN_FLIGHT_MAX: Final = 200
_PROGRESS_EVERY: Final = 1_000
_CREDENTIALS_ADVICE: Final = "pass the brokers' ZooKeeper credentials with --sasl-user, --digest-user or --tls-certificate"


@dataclass(frozen=True, slots=True, kw_only=True)
class Ensemble:
    """How to reach ZooKeeper. `connect` has the form of `zookeeper.connect`. Both kinds of user authenticate with `password`."""

    connect: str
    timeout_s: float = 15.0
    digest_user: str | None = None
    sasl_user: str | None = None
    password: str = field(default="", repr=False)
    tls_ca: str | None = None
    tls_certificate: str | None = None
    tls_key: str | None = None


class _Warnings(logging.Handler):
    """Collects kazoo's distinct warnings, which are the only place where it reports why a connection failed."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.messages: dict[str, None] = {}

    def emit(self, record: logging.LogRecord) -> None:
        self.messages[record.getMessage()] = None


def read_tree(ensemble: Ensemble, progress: Callable[[str], None] = lambda _: None) -> Tree:
    """Copy the znodes, and report the progress of a long read.

    Raises:
        MigrationFailed: ZooKeeper is unreachable or denies access, or a broker started during the read.
    """
    warning = _Warnings()
    client = _client(ensemble, warning)
    try:
        client.start(timeout=ensemble.timeout_s)
        # The connected server may lag behind the ensemble's leader.
        client.sync_async("/").get(timeout=ensemble.timeout_s)
        reader = _Reader(client, ensemble.timeout_s, progress)
        before = reader.subtrees((BROKER_IDS, CONTROLLER_EPOCH))
        tree = Tree(reader.subtrees(SUBTREES) | reader.topics() | reader.with_children(CONSUMERS) | reader.only(NOTIFICATIONS))
        after = reader.subtrees((BROKER_IDS, CONTROLLER_EPOCH))
    except AuthFailedError as error:
        raise MigrationFailed(f"ZooKeeper at {ensemble.connect} rejected the credentials", _CREDENTIALS_ADVICE) from error
    except (KazooException, KazooTimeoutError, OSError) as error:
        reason = "; ".join(list(warning.messages)) or str(error) or type(error).__name__
        raise MigrationFailed(
            f"cannot read from ZooKeeper at {ensemble.connect}: {reason}", "check the address, the credentials and the TLS options"
        ) from error
    finally:
        client.stop()
        client.close()
    # The first broker to start becomes the controller, which increments the controller epoch.
    if not tree.children(BROKER_IDS) and before != after:
        raise MigrationFailed("a broker started or stopped while ZooKeeper was being read", "run the command again")
    return tree


def _client(ensemble: Ensemble, warning: logging.Handler) -> KazooClient:
    # Without a level, kazoo would create several log records for each request.
    logger = logging.Logger("kazoo", logging.WARNING)
    logger.addHandler(warning)
    sasl = None
    if ensemble.sasl_user is not None:
        if importlib.util.find_spec("puresasl") is None:
            raise MigrationFailed("--sasl-user needs the pure-sasl library", install_command("zookeeper"))
        sasl = {"mechanism": "DIGEST-MD5", "username": ensemble.sasl_user, "password": ensemble.password}
    servers, slash, chroot = ensemble.connect.partition("/")
    try:
        return KazooClient(
            # Kafka allows spaces between the servers, but kazoo does not.
            hosts="".join(servers.split()) + slash + chroot,
            timeout=ensemble.timeout_s,
            auth_data=None if ensemble.digest_user is None else [("digest", f"{ensemble.digest_user}:{ensemble.password}")],
            sasl_options=sasl,
            use_ssl=ensemble.tls_ca is not None,
            ca=ensemble.tls_ca,
            certfile=ensemble.tls_certificate,
            # kazoo ignores a certificate unless it is also given a key file.
            keyfile=ensemble.tls_key or ensemble.tls_certificate,
            check_hostname=ensemble.tls_ca is not None,
            logger=logger,
        )
    except ValueError as error:
        raise MigrationFailed(f"invalid ZooKeeper address {ensemble.connect}", "use HOST:PORT[,HOST:PORT...][/chroot]") from error


class _Reader:
    """Reads znodes with pipelined requests. A missing znode is skipped, but an unreadable one is an error."""

    def __init__(self, client: KazooClient, timeout_s: float, progress: Callable[[str], None]) -> None:
        self._client = client
        self._timeout_s = timeout_s
        self._progress = progress

    def subtrees(self, roots: Sequence[str]) -> dict[str, Znode]:
        """The znodes at `roots` and all their descendants."""
        znodes: dict[str, Znode] = {}
        level = list(roots)
        while level:
            found, parents = self._znodes(level)
            znodes |= found
            level = [f"{path}/{name}" for path, name in self._children(parents)]
        return znodes

    def only(self, paths: Sequence[str]) -> dict[str, Znode]:
        """The znodes at `paths`, without their children."""
        return self._znodes(paths)[0]

    def with_children(self, root: str) -> dict[str, Znode]:
        """The znode at `root` and its children."""
        return self._znodes([root, *(f"{root}/{name}" for _, name in self._children([root]))])[0]

    def topics(self) -> dict[str, Znode]:
        """The topics and their partition states. The empty znodes between them would triple the number of requests."""
        znodes = self.with_children(TOPICS)
        topics = {f"{path}/partitions": path.rpartition("/")[2] for path in znodes if path != TOPICS}
        return znodes | self._znodes([state_path(topics[path], index) for path, index in self._children(list(topics))])[0]

    def _znodes(self, paths: Sequence[str]) -> tuple[dict[str, Znode], list[str]]:
        """Return the znodes, and the paths of those that have children."""
        znodes, parents = {}, []
        for path, (data, stat) in self._responses(self._client.get_async, paths):
            znodes[path] = Znode(data or b"", stat.version, stat.czxid, stat.cversion)
            if stat.numChildren:
                parents.append(path)
        return znodes, parents

    def _children(self, paths: Sequence[str]) -> list[tuple[str, str]]:
        return [(path, name) for path, names in self._responses(self._client.get_children_async, paths) for name in names]

    def _responses(self, request: Callable[[str], Any], paths: Sequence[str]) -> Iterator[tuple[str, Any]]:
        for start in range(0, len(paths), _IN_FLIGHT_MAX):
            if start and start % _PROGRESS_EVERY == 0:
                self._progress(f"reading ZooKeeper: {start:,} of {len(paths):,} znodes, at {paths[start]}")
            for path, pending in [(path, request(path)) for path in paths[start : start + _IN_FLIGHT_MAX]]:
                try:
                    yield path, pending.get(timeout=self._timeout_s)
                except NoNodeError:
                    continue
                except NoAuthError as error:
                    raise MigrationFailed(f"ZooKeeper denied access to {path}", _CREDENTIALS_ADVICE) from error
