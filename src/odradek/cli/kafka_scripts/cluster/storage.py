"""`kafka-storage`: formats and inspects log directories (`StorageTool`). It delegates to `odradek storage`."""

from __future__ import annotations

import argparse
import sys
from importlib import import_module
from typing import Final

from odradek.cli.kafka_scripts.common.feature_tables import FEATURE_DEPENDENCIES, TABLES, VERSION_MAPPING, print_table
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.cli.problems import CommandFailed

OPTIONS: Final = OptionTable("""
after random-uuid, info or format:
-c, --config FILE  with info and format: the server.properties of the node

with format:
-t, --cluster-id ID  the output of random-uuid; the same on all nodes
-s, --standalone  this node is the only voter of a new cluster
-I, --initial-controllers LIST  the quorum of a new cluster: id@host:port:directory,...
-N, --no-initial-controllers  the node joins an existing quorum
-g, --ignore-formatted  skip directories that are already formatted
-r, --release-version VERSION  start with the features of an earlier Kafka
-f, --feature NAME=LEVEL  start with this level of a feature; can be repeated
-S, --add-scram MECHANISM=[...]  an initial SCRAM user; can be repeated

version-mapping  print the levels of --release-version, or of this release
feature-dependencies  print the dependencies of each --feature NAME=LEVEL
""")
_REQUIRED: Final = {
    "random-uuid": (),
    "info": ("config",),
    "format": ("config", "cluster-id"),
    VERSION_MAPPING: (),
    FEATURE_DEPENDENCIES: ("feature",),
}
_SHORT: Final = {"config": "c", "cluster-id": "t", "feature": "f"}


def run(options: Options) -> int:
    action = " ".join(options.others)
    if action not in _REQUIRED:
        choices = ", ".join(f"'{one}'" for one in _REQUIRED)
        raise OptionMistake(f"invalid choice: '{action}' (choose from {choices})" if action else "too few arguments")
    for name in _REQUIRED[action]:
        if not options.has(name):
            raise OptionMistake(f"argument --{name}/-{_SHORT[name]} is required")
    if action in TABLES:
        return print_table(action, options)
    command = import_module(f"odradek.cli.storage.{action.replace('-', '_')}")
    parser = argparse.ArgumentParser(prog=f"odradek kafka-storage {action}", add_help=False)
    command.add_arguments(parser)
    words = list(options.words)
    words.remove(action)
    try:
        return FAILED if command.run(parser.parse_args(words)) else 0
    except SystemExit:
        return FAILED
    except CommandFailed as failure:
        print(failure.what, file=sys.stderr)
        return FAILED


SCRIPT: Final = Script(
    name="kafka-storage",
    summary="Formats and describes the data directories of a node.",
    options=OPTIONS,
    examples=(
        "kafka-storage random-uuid --version",
        "kafka-storage format --standalone -t hKCHJ8obTsqBDFoRXPVKtw -c server.properties",
    ),
    run=run,
)
