"""The import paths and connector class names of release 0.6 keep working."""

import pickle
import subprocess
import sys
from importlib import import_module

import pytest

import odradek.sql
from odradek.base.moved_modules import CONNECT_MOVES, SQL_MOVES
from odradek.connect.plugin.catalog import Catalog


@pytest.mark.parametrize(("package", "moves"), [("odradek.sql", SQL_MOVES), ("odradek.connect", CONNECT_MOVES)])
def test_each_former_path_imports_the_current_module(package, moves):
    for former, current in moves.items():
        assert import_module(f"{package}.{former}") is import_module(f"{package}.{current}")


def test_module_in_a_moved_folder_is_not_loaded_twice():
    from odradek.sql.functions.user_functions import scalar_function

    assert scalar_function is odradek.sql.scalar_function
    assert scalar_function.__module__ == "odradek.sql.language.functions.user_functions"


def test_module_that_has_left_a_moved_folder_is_imported_from_that_folder():
    program = "from odradek.connect.connectors.cdc import prerequisites; print(prerequisites.__name__)"
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert output == "odradek.connect.plugin.prerequisites\n"


def test_missing_module_is_reported_by_the_path_that_was_imported():
    with pytest.raises(ModuleNotFoundError, match=r"odradek\.sql\.views\.nothing"):
        import_module("odradek.sql.views.nothing")


def test_pickled_class_is_found_under_its_former_path():
    from odradek.sql.language.types.schema import Column

    assert pickle.loads(b"codradek.sql.types.schema\nColumn\n.") is Column


@pytest.mark.parametrize(
    ("class_name", "short_name"),
    [
        ("odradek.connect.connectors.postgres_changes.source.PostgresChanges", "postgres-changes"),
        ("odradek.connect.connectors.mysql_changes.source.MySqlChanges", "mysql-changes"),
    ],
)
def test_connector_is_found_by_its_former_class_name(class_name, short_name):
    catalog = Catalog.installed()
    assert catalog.find(class_name) is catalog.find(short_name)
