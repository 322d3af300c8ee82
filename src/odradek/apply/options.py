"""The arguments of `plan`, `apply` and `export`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from os import PathLike
from typing import Protocol, final

from odradek.config.client.context_settings import BOOTSTRAP_DEFAULT


@final
@dataclass(frozen=True)
class Target:
    """A cluster and its services.

    `config` has the settings of a context: Kafka's security settings, and optionally `schema.registry.url`, `ksql.connect.url` and
    `ksql.server.url`. Only the services that `config` names receive its credentials.

    `registry`, `connect` and `sql` override those URLs. "none" skips a service, and `sql="local"` needs no SQL server.
    `timeout_s` applies to each step.
    """

    bootstrap: str = BOOTSTRAP_DEFAULT
    config: Mapping[str, str] = field(default_factory=dict, repr=False)
    # A URL can contain a password.
    registry: str | None = field(default=None, repr=False)
    connect: str | None = field(default=None, repr=False)
    sql: str | None = field(default=None, repr=False)
    timeout_s: float = 30.0


@final
@dataclass(frozen=True, kw_only=True)
class Options:
    """How a folder is read and applied. The fields match the options of `odradek apply`."""

    # These override `variable_files`, which override the folder's defaults.
    variables: Mapping[str, str] = field(default_factory=dict)
    variable_files: Sequence[str | PathLike[str]] = ()
    prune: bool = False
    allow_data_loss: bool = False
    allow_no_authorizer: bool = False
    reset_passwords: bool = False
    # Whether a connector or query that should run, but does not, counts as a difference.
    require_running: bool = False
    # For `plan`, like `--check`: the caller needs no permission to make the changes.
    read_only: bool = False
    # Whether `apply` lists the folder's subfolders in its `odradek.lock`, so that pruning notices a missing one.
    writes_lock_file: bool = True
    # Whether `apply` waits for other runs on the cluster, and makes them wait.
    takes_lock: bool = True
    # The bytes per second with which each broker copies new replicas.
    throttle: int | None = None


class Progress(Protocol):
    """Receives the current step of a long run."""

    def show(self, text: str) -> None: ...

    def clear(self) -> None: ...


@final
class NoProgress:
    def show(self, text: str) -> None:
        pass

    def clear(self) -> None:
        pass
