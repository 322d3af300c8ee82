"""How the indexes of a database and those of CREATE INDEX reach the SQL catalog."""

import msgspec
import pytest

from odradek.changes.catalog import CatalogIndex, IndexColumn
from odradek.sql.engines.columnar.index_definitions import index_definitions
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import SourceChange
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.databases.table_definitions import next_change, table_version
from odradek.sql.runtime.ddl.database_sources import plan_database_statement
from odradek.sql.runtime.ddl.database_tables import changed_catalog
from odradek.sql.runtime.ddl.index_commands import create_index
from tests.sql.runtime.databases.scripted_connect import table

COLUMNS = {"id": "int", "customer": "int", "note": "string", "tags": {"type": "array", "items": "int"}, "derived": None}


def index(name, *columns, **fields):
    return CatalogIndex(name, tuple(map(IndexColumn, columns)), **fields)


def following(catalog, *tables):
    """Apply the command for a source's catalog with these tables, which must be the only one needed."""
    described = {f"public.{entry.name}": entry for entry in tables}
    versions = {collection: table_version(entry) for collection, entry in described.items()}
    change = next_change(catalog.databases["SHOP"], catalog, described, versions)
    catalog = changed_catalog(catalog, msgspec.json.decode(msgspec.json.encode(change), type=SourceChange))
    assert next_change(catalog.databases["SHOP"], catalog, described, versions) is None
    return catalog


@pytest.fixture
def catalog():
    created = plan_database_statement(parse_statement("CREATE SOURCE shop FROM 'postgresql://app@db.example/shop'"), Catalog(), "0" * 32)
    return following(created.catalog, table("shop", "orders", COLUMNS))


def indexed(catalog, text):
    return create_index(parse_statement(text), catalog).catalog


def test_table_has_the_usable_leading_columns_of_the_databases_indexes(catalog):
    indexes = (
        index("by_customer", "customer", "", "note", is_partial=True),
        index("by_expression", "", "note"),
        index("by_note", "note", "tags", method="hash"),
        index("by_words", "note", "customer", method="gin"),
        index("by_derived", "derived"),
        index("orders_pkey", "id", is_primary=True),
    )
    changed = following(catalog, table("shop", "orders", COLUMNS, indexes=indexes))
    orders = changed.sources["SHOP.ORDERS"]
    assert index_definitions(orders, changed) == {("CUSTOMER",): "by_customer", ("NOTE",): "by_note"}
    assert orders is catalog.sources["SHOP.ORDERS"]
    assert index_definitions(orders, following(changed, table("shop", "orders", COLUMNS))) == {}


def test_declared_index_ends_with_its_column_its_table_or_its_source(catalog):
    catalog = indexed(indexed(catalog, "CREATE INDEX ON shop.orders (note)"), "CREATE INDEX by_customer ON shop.orders (customer, id)")
    assert index_definitions(catalog.sources["SHOP.ORDERS"], catalog) == {
        ("NOTE",): "SHOP_ORDERS_NOTE_IDX",
        ("CUSTOMER", "ID"): "BY_CUSTOMER",
    }
    unusable = following(catalog, table("shop", "orders", {}, problem="it is blocked"))
    assert (unusable.sources, following(unusable, table("shop", "orders", COLUMNS)).indexes) == ({}, catalog.indexes)
    assert list(following(unusable, table("shop", "orders", {"id": "int", "customer": "long"})).indexes) == ["BY_CUSTOMER"]
    for before in (catalog, unusable):
        assert following(before).indexes == {}
        assert plan_database_statement(parse_statement("DROP SOURCE shop"), before, "").catalog.indexes == {}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("CREATE INDEX ON shop.orders (missing)", "The table SHOP.ORDERS has no column MISSING"),
        ("CREATE INDEX ON shop.orders (tags)", "Cannot index the column TAGS"),
        ("CREATE INDEX ON shop.orders (derived)", "It is generated"),
        ("CREATE UNIQUE INDEX ON shop.orders (note)", "A table cannot reject rows"),
        ("CREATE INDEX ON shop.missing (id)", "does not exist"),
    ],
)
def test_invalid_index_is_rejected(catalog, text, message):
    with pytest.raises(SqlError, match=message):
        indexed(catalog, text)
