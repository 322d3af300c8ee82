"""Identifies this release beyond `odradek.__version__`: its commit, and the format of the data that it stores."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

# Raise this when a release stores something that the previous one cannot read, and add it here and to docs/upgrade.md.
# Each format has added the following:
#
#  1  One node's logs.
#  2  Clusters, remote stores, Iceberg tables, users, contexts, and the topics of the registry, Connect and the mirror.
#  3  Share group state, Streams state and internal topics, SQL's command topic.
#  4  Tagged Streams values, watermarks, streamed CDC offsets, throttle records.
#  5  Positions that identify their log's history, distinct counts with one entry per value, exact SQL aggregates, materialized views,
#     Debezium tables, keyed Iceberg tables.
#  6  SQL commands and connectors with an owner (only with `--kafka-acls`); the plans, first offsets, time zone rules and new steps of
#     views; indexes, plain views and the `standard` dialect.
#  7  SQL commands that transfer an owner or rename a table; the source types and column order of Debezium tables; suspended CDC tables and
#     companion publications; finished offsets in the metadata of commits.
#  8  Progress, partial repairs and column defaults in source catalogs; file identities in the file source's offsets; function revision 3
#     and load progress in new views; Kafka 4.4's feature levels.
#  9  A standby's role and point; the identities of excluded columns and the progress of default fills; SQL commands with `PUBLISH COLUMNS`
#     or numbered schemas; the manifests of Streams stores; a data directory's last address; the mirror's failovers and the ranges of its
#     copies; the held output of views; the differences of sinks' targets; the indexes and identities of followed tables; replanned views
#     and their step for `NTILE`; the commands of sinks, and the states of their copies.
# 10  Continuous backups; the protected credentials of a standby's link; the input positions of Streams applications, sinks and mirrors;
#     the summary of SQL commands; the checkpoints of views.
# 11  The journal of a log directory; the write times of segments, also in remote segments' ids; SQL commands with skipped records or a
#     query's defaults; backups with encrypted passwords; the ACLs that a mirror has copied; share groups' automatic DLQs and gaps; the
#     partitioners and realigned inputs of Streams applications.
DATA_FORMAT: Final = 11
UNKNOWN_COMMIT: Final = "unknown"


def commit_of(package: Path) -> str:
    """The commit of the `odradek` package in this directory, with `-dirty` if its checkout has changes.

    `git archive` and setup.py replace the placeholder in `commit.txt`. setup.py runs this file alone, so it must not import Odradek.
    """
    recorded = (package / "commit.txt").read_text(encoding="ascii").strip()
    if not recorded.startswith("$"):
        return recorded
    checkout = package.parent.parent
    # Otherwise git would report the commit of an enclosing project.
    if not (checkout / ".git").exists():
        return UNKNOWN_COMMIT
    command = ["git", "describe", "--always", "--dirty", "--abbrev=40", "--exclude=*"]
    try:
        return subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return UNKNOWN_COMMIT
