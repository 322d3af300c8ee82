from odradek.changes.catalog import CatalogIndex, CatalogTable, CatalogView, IndexColumn, TableStatus, catalog_record
from odradek.changes.structure import ColumnStructure, DataType, Structure
from odradek.connect.cdc.repair.structure_limits import RECORD_BYTES_MAX, fitted_table, fitted_view

HUGE = "x" * RECORD_BYTES_MAX
INDEXES = (CatalogIndex("by_id", (IndexColumn("id"),)),)


def fitted(structure, indexes=INDEXES):
    table = fitted_table(CatalogTable("public", "t", "shop.public.t", TableStatus.READY, indexes=indexes, structure=structure))
    assert len(catalog_record(table)[1]) <= RECORD_BYTES_MAX
    return table.structure.columns, table.indexes, table.structure.omission


def test_a_large_record_loses_its_least_useful_parts_first():
    column = ColumnStructure("id", 23, is_required=True)
    commented = Structure((ColumnStructure("id", 23, is_required=True, comment=HUGE),))
    labelled = Structure((column,), types=(DataType(20_000, "public", "tier", "tier", "E", labels=(HUGE,)),))

    assert fitted(Structure((column,))) == ((column,), INDEXES, "")
    assert fitted(commented) == ((column,), INDEXES, "comments, defaults and check constraints")
    assert fitted(labelled) == ((), INDEXES, "types and constraints")
    assert fitted(Structure(), (CatalogIndex("i", (), predicate=HUGE),)) == ((), (), "types, constraints and indexes")


def test_a_large_view_has_a_problem_in_place_of_its_definition():
    view = fitted_view(CatalogView("public", "v", definition=HUGE))
    assert view == CatalogView("public", "v", problem="its description is larger than 512 KiB")
