"""Compares every reader and writer with confluent-kafka: python -m tests.values.matrix --seeds 0:2000"""

import argparse
import logging
import sys
from collections import Counter, defaultdict
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka.schema_registry import SchemaRegistryClient

from odradek.serde import RegistryClient
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import HttpRegistry
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess
from tests.values.matrix.evolution import EvolvedCase
from tests.values.matrix.evolved_tools import EvolvedTools
from tests.values.matrix.oracle import Case
from tests.values.matrix.tools import Tools

PARTS = {"types": (Case, Tools), "evolution": (EvolvedCase, EvolvedTools)}


def difference(found, expected, path=""):
    """Describe the innermost difference. Types and the scales of decimals count, and NaN equals NaN."""
    if isinstance(found, dict) and isinstance(expected, dict) and found.keys() == expected.keys():
        keys = list(found)
    elif isinstance(found, list | tuple) and type(found) is type(expected) and len(found) == len(expected):
        keys = range(len(found))
    else:
        return None if repr(found) == repr(expected) else f"{path}: {found!r:.200} instead of {expected!r:.200}"
    return next(filter(None, (difference(found[key], expected[key], f"{path}/{key}") for key in keys)), None)


def compare(seeds, url, folder, parts=tuple(PARTS)):
    """Return the number of comparisons by tool, and the differences by tool, format and framing, with the smallest schema first."""
    counts, differences = Counter(), defaultdict(list)
    with SchemaRegistryClient({"url": url}) as client, RegistryClient(url) as registry:
        formats = Formats(HttpRegistry(url))
        for seed, (case_class, tools_class) in product(seeds, map(PARTS.get, parts)):
            case = case_class(seed, client, folder)
            tools = tools_class(case, url, registry, formats, folder)
            for name in (one.removeprefix("check_") for one in dir(tools_class) if one.startswith("check_")):
                for record in case.records:
                    try:
                        if (pair := getattr(tools, f"check_{name}")(record)) is None:
                            continue
                        found = difference(*pair)
                    except Exception as error:
                        found = f"{error!r:.400}"
                    counts[name] += 1
                    if found:
                        cause = name, case.format, "header" if record.has_id_in_header else "prefix"
                        differences[cause].append((len(str(case.schema)), f"seed {seed}: {found}"))
        formats.registry.close()
    return counts, {cause: [text for _, text in sorted(found)] for cause, found in sorted(differences.items())}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0:2000", metavar="FIRST:END", help="each seed generates one schema for each part")
    parser.add_argument("--part", choices=PARTS, action="append", help="default: all")
    options = parser.parse_args()
    seeds = range(*map(int, options.seeds.split(":")))
    logging.disable(logging.WARNING)
    with NodeInProcess({}) as node, RegistryServer(f"127.0.0.1:{node.port}") as server, TemporaryDirectory() as folder:
        counts, differences = compare(seeds, server.url, Path(folder), options.part or PARTS)
    for cause, found in differences.items():
        print(f"{len(found)} in {', '.join(cause)}; {found[0]}")
    agreed = counts.total() - sum(map(len, differences.values()))
    print(f"{len(seeds):,} seeds: {agreed:,} of {counts.total():,} comparisons agree ({agreed / counts.total():.2%})")
    return bool(differences)


if __name__ == "__main__":
    sys.exit(main())
