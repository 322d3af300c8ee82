"""Compares the standard dialect with a real PostgreSQL 15 on the queries of PostgreSQL's own regression files.

    python -m tests.sql.standard.regression DIRECTORY [--files join json] [--show Rejected]

DIRECTORY is `src/test/regress` in PostgreSQL 15's source. `apt-get source postgresql-15` downloads that, and it is also at
https://www.postgresql.org/ftp/source/. Nothing is built. The files run on a temporary server, as a user without special privileges.
"""

import argparse
import re
import sys
from collections import Counter, defaultdict
from pathlib import Path

import psycopg

from tests.sql.standard.comparison import postgres
from tests.sql.standard.regression import verdicts
from tests.sql.standard.regression.oracle import Oracle
from tests.sql.standard.regression.scripts import FILES, PREREQUISITES, read_script

OUTCOMES = (
    *(verdicts.EQUAL, verdicts.UNSPECIFIED, verdicts.REJECTED, verdicts.SAME_ERROR),
    *(verdicts.OTHER_ERROR, verdicts.EXTENSION, verdicts.DIFFERENT),
)
SUBJECTS = {name: subject for subject, names in FILES.items() for name in names.split()}
_ALL, _VIEWS = "**All**", "As views"
_OPTIONS = "-c TimeZone=America/Los_Angeles -c jit=off -c max_parallel_workers_per_gather=0 -c statement_timeout=20s"


def judge_files(directory, names):
    """Each file gets a copy of the database that `test_setup.sql` fills."""
    with postgres() as administrator:

        def connect(database):
            address = {"host": "127.0.0.1", "port": administrator.info.port, "user": "regress", "dbname": database}
            return psycopg.connect(**address, options=_OPTIONS, autocommit=True, prepare_threshold=None)

        administrator.execute("CREATE ROLE regress LOGIN; ALTER ROLE regress SET log_min_messages = panic")
        administrator.execute("CREATE DATABASE shared OWNER regress TEMPLATE template0 LC_CTYPE 'C.UTF-8'")
        with connect("shared") as connection:
            _fill(Oracle(connection), directory)
            connection.execute("ANALYZE")
        for name in names:
            administrator.execute("CREATE DATABASE script OWNER regress TEMPLATE shared STRATEGY file_copy")
            with connect("script") as connection:
                oracle = Oracle(connection)
                for earlier in PREREQUISITES.get(name, ()):
                    _define(oracle, directory, earlier)
                connection.execute("RESET TIME ZONE")
                yield from verdicts.judge_script(read_script(directory, name), oracle)
            administrator.execute("DROP DATABASE script WITH (FORCE)")


def _define(oracle, directory, name):
    for statement in read_script(directory, name):
        if not statement.is_query:
            oracle.apply(statement)


def _fill(oracle, directory):
    _define(oracle, directory, "test_setup")
    for statement in read_script(directory, "create_index"):
        if re.match(r"CREATE INDEX (onek|tenk)\d?_\w+ ON (onek|tenk)\d? ", statement.text):
            oracle.apply(statement)


def table_of(counts):
    """Format the counts as tests/sql/standard/README.md has them."""
    lines = [f"| Files | Queries | {' | '.join(OUTCOMES)} |", "|---|" + "--:|" * (len(OUTCOMES) + 1)]
    for subject in (*FILES, _ALL, _VIEWS):
        numbers = [counts[subject][outcome] for outcome in OUTCOMES]
        lines.append(f"| {subject} | {' | '.join(f'{number:,}' for number in (sum(numbers), *numbers))} |")
    return "\n".join(lines)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--files", nargs="+", choices=SUBJECTS, default=list(SUBJECTS), metavar="NAME")
    parser.add_argument("--show", nargs="+", choices=OUTCOMES, default=[], help="also print the queries with these outcomes")
    options = parser.parse_args()
    if not (options.directory / "data" / "tenk.data").exists():
        parser.error(f"{options.directory} is not the directory src/test/regress of PostgreSQL's source")
    counts = defaultdict(Counter)
    for verdict in judge_files(options.directory, options.files):
        subjects = [_VIEWS] if verdict.is_view else [SUBJECTS[verdict.statement.file], _ALL]
        for subject in subjects:
            counts[subject][verdict.outcome] += 1
        if verdict.outcome in (verdicts.DIFFERENT, *options.show):
            print(verdict, flush=True)
    print(table_of(counts))
    print(f"Skipped, because they use the catalog or a file's own functions and types: {counts[_ALL][verdicts.SKIPPED]:,}")
    sys.exit(any(outcomes[verdicts.DIFFERENT] for outcomes in counts.values()))


if __name__ == "__main__":
    main()
