"""The rows of `pg_catalog` and `information_schema`. A row has values by column, and lacks the columns that have their default."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, TypeAlias, final

from odradek.changes.structure import ColumnStructure, ConstraintKind, DataType
from odradek.sql.serving.postgres.system_catalog.catalog_objects import (
    CatalogObjects,
    Index,
    Key,
    Relation,
    SequenceRelation,
    action_name,
    domain_keys,
    named_oid,
    schema_oid,
)
from odradek.sql.serving.postgres.system_catalog.catalog_roles import Roles
from odradek.sql.serving.postgres.system_catalog.catalog_tables import (
    DEFAULT_COLLATION_OID,
    PG_CLASS_OID,
    PG_CONSTRAINT_OID,
    TABLE_NAMES,
    TABLESPACE_OID,
    CatalogRow,
    named_row,
)
from odradek.sql.serving.postgres.system_catalog.column_facts import type_facts

# The name of a table, and one of its rows.
_Rows: TypeAlias = Iterator[tuple[str, CatalogRow]]

_BTREE_OID: Final = 403
# The names of these types' input and output functions have no underscore.
_JOINED_NAMES: Final = ("bool", "int2", "int4", "int8", "float4", "float8", "text", "varchar", "bpchar", "bytea", "name", "oid")
_FUNCTION_PREFIXES: Final = {"e": "enum_", "d": "domain_", "r": "range_", "m": "multirange_", "c": "record_"}
_CONSTRAINT_TYPES: Final = {"p": "PRIMARY KEY", "u": "UNIQUE", "f": "FOREIGN KEY", "c": "CHECK"}
_MATCH_OPTIONS: Final = {"f": "FULL", "p": "PARTIAL"}


def catalog_rows(
    objects: CatalogObjects, roles: Roles, database: str, settings: Mapping[str, str], wanted: Collection[str]
) -> dict[str, list[CatalogRow]]:
    """Return the rows of the `wanted` tables."""
    tables: dict[str, list[CatalogRow]] = {table: [] for table in wanted if table in TABLE_NAMES}
    for table, row in _CatalogRows(objects, roles, database, settings).of(tables):
        if table in tables:
            tables[table].append(row)
    return tables


@final
class _CatalogRows:
    def __init__(self, objects: CatalogObjects, roles: Roles, database: str, settings: Mapping[str, str]) -> None:
        self._objects, self._roles, self._database, self._settings = objects, roles, database, settings

    def of(self, tables: Collection[str]) -> _Rows:
        """The rows of these tables, and some others. Each kind of row is made only if it is needed, because a schema can be large."""
        yield from self._server_rows()
        for described in self._objects.types.values():
            yield from self._type_rows(described)
        makers: dict[Callable[[Relation], _Rows], tuple[str, ...]] = {
            self._relation_rows: ("pg_class", "pg_tables", "pg_views", "pg_matviews", "pg_depend", "pg_inherits", "tables", "views"),
            self._comment_rows: ("pg_description",),
            self._attribute_rows: ("pg_attribute", "pg_attrdef"),
            self._column_rows: ("columns",),
            self._index_class_rows: ("pg_class", "pg_am", "pg_opclass"),
            self._index_rows: ("pg_index", "pg_indexes"),
            self._constraint_rows: ("pg_constraint",),
            self._key_usage_rows: ("table_constraints", "key_column_usage", "constraint_column_usage", "referential_constraints"),
        }
        names = {table.removeprefix("information_schema.") for table in tables}
        if not names.isdisjoint(("pg_class", "pg_sequence", "pg_sequences", "sequences", "pg_depend")):
            for sequence in self._objects.sequences:
                yield from self._sequence_rows(sequence)
        shared: set[object] = set()
        for make in (make for make, made in makers.items() if not names.isdisjoint(made)):
            for table, row in (made for relation in self._objects.relations for made in make(relation)):
                # Many indexes have the same method and operator class.
                if table in ("pg_am", "pg_opclass"):
                    if row["oid"] in shared:
                        continue
                    shared.add(row["oid"])
                yield table, row

    def _server_rows(self) -> _Rows:
        for name in self._objects.schemas:
            owner = self._roles.owner(self._objects.schema_owners.get(name))
            yield "pg_namespace", {"oid": schema_oid(name), "nspname": name, "nspowner": self._roles.oid(owner)}
            yield "information_schema.schemata", {"catalog_name": self._database, "schema_name": name, "schema_owner": owner}
        yield "pg_database", {"datname": self._database}
        yield "pg_tablespace", {"oid": TABLESPACE_OID, "spcname": "pg_default"}
        yield "pg_am", {"oid": _BTREE_OID, "amname": "btree"}
        yield from (("pg_settings", {"name": name, "setting": value}) for name, value in self._settings.items())
        if any(described.is_collatable for described in self._objects.types.values()):
            yield "pg_collation", {"oid": DEFAULT_COLLATION_OID, "collname": "default", "collnamespace": schema_oid("pg_catalog")}
        for schema, name in sorted(self._objects.collations):
            yield "pg_collation", {"oid": collation_oid((schema, name)), "collname": name, "collnamespace": schema_oid(schema)}

    def _type_rows(self, described: DataType) -> _Rows:
        oid, namespace = described.oid, schema_oid(described.schema)
        row = {"oid": oid, "typname": described.name, "typnamespace": namespace, "typlen": described.size, "typtype": described.kind}
        row |= {"typcategory": described.category, "typarray": described.array_oid, "typelem": described.inner_oid * described.is_array}
        row |= {"typcollation": DEFAULT_COLLATION_OID * described.is_collatable, **_type_functions(described)}
        if described.kind == "d":
            row |= {"typbasetype": described.inner_oid, "typtypmod": described.modifier, "typnotnull": described.is_required}
            row |= {"typdefault": described.default}
        yield "pg_type", row
        for position, label in enumerate(described.labels, 1):
            yield "pg_enum", {"oid": named_oid(f"{oid} {label}"), "enumtypid": oid, "enumsortorder": position, "enumlabel": label}
        if described.kind == "r":
            multiranges = (other.oid for other in self._objects.types.values() if other.kind == "m" and other.inner_oid == oid)
            yield "pg_range", {"rngtypid": oid, "rngsubtype": described.inner_oid, "rngmultitypid": next(multiranges, 0)}
        for key in domain_keys(described):
            yield "pg_constraint", {**_constraint_row(key, namespace), "contypid": oid, "conrelid": 0, "conindid": 0}

    def _table(self, relation: Relation) -> dict[str, object]:
        return {"table_catalog": self._database, "table_schema": relation.schema, "table_name": relation.name}

    def _relation_rows(self, relation: Relation) -> _Rows:
        oid, schema, name, is_table = relation.oid, relation.schema, relation.name, relation.kind in "rp"
        kinds = [key.described.kind for key in relation.keys]
        owner = self._roles.owner(relation.owner)
        row = _class_row(oid, name, relation.kind, schema, self._roles.oid(owner))
        row |= {"relhasindex": bool(relation.indexes), "relchecks": kinds.count("c")}
        # psql lists foreign keys only for a table with triggers, which implement them in PostgreSQL.
        row |= {"relhastriggers": "f" in kinds or oid in self._objects.referenced_oids, "relhassubclass": bool(relation.children)}
        yield "pg_class", row
        yield "information_schema.tables", self._table(relation) | {"table_type": "BASE TABLE" if is_table else "VIEW"}
        yield from (("pg_inherits", {"inhrelid": child, "inhparent": oid}) for child in relation.children)
        if is_table:
            yield "pg_tables", {"schemaname": schema, "tablename": name, "tableowner": owner, "hasindexes": bool(relation.indexes)}
            return
        if relation.kind == "v":
            yield "pg_views", {"schemaname": schema, "viewname": name, "viewowner": owner, "definition": relation.definition}
            yield "information_schema.views", self._table(relation) | {"view_definition": relation.definition}
        else:
            yield "pg_matviews", {"schemaname": schema, "matviewname": name, "matviewowner": owner, "definition": relation.definition}
        # In PostgreSQL, a view depends on other relations through its rewrite rule. dbt reads these rows to predict CASCADE.
        yield "pg_depend", {"objid": oid, "refobjid": oid, "deptype": "i"}
        for parent in relation.parents:
            if parent in self._objects.by_oid:
                yield "pg_depend", {"objid": oid, "refobjid": parent, "deptype": "n"}

    def _comment_rows(self, relation: Relation) -> _Rows:
        for number, comment in enumerate([relation.comment, *(column.comment for column in relation.columns)]):
            if comment is not None:
                yield "pg_description", {"objoid": relation.oid, "objsubid": number, "description": comment}
        for key in relation.keys:
            if (comment := key.described.comment) is not None:
                yield "pg_description", {"objoid": key.oid, "objsubid": 0, "description": comment, "classoid": PG_CONSTRAINT_OID}

    def _attribute_rows(self, relation: Relation) -> _Rows:
        for number, column in enumerate(relation.columns, 1):
            described = self._objects.types[column.type_oid]
            row = {
                "attrelid": relation.oid,
                "attname": column.name,
                "attnum": number,
                "atttypid": column.type_oid,
                "attlen": described.size,
                "atttypmod": column.modifier,
                "attndims": column.dimensions,
                "attnotnull": column.is_required,
                "atthasdef": column.default is not None,
                "attidentity": column.identity,
                "attgenerated": column.generated,
                "attcollation": collation_oid(column.collation) if described.is_collatable else 0,
            }
            yield "pg_attribute", row
            if column.default is not None:
                oid = named_oid(f"{relation.oid} {number}")
                yield "pg_attrdef", {"oid": oid, "adrelid": relation.oid, "adnum": number, "adbin": column.default}

    def _column_rows(self, relation: Relation) -> _Rows:
        for number, column in enumerate(relation.columns, 1):
            row = self._table(relation) | {"column_name": column.name, "ordinal_position": number, "udt_catalog": self._database}
            yield "information_schema.columns", row | type_facts(column, self._objects.types) | _value_facts(column)

    def _sequence_rows(self, sequence: SequenceRelation) -> _Rows:
        oid, schema, options = sequence.oid, sequence.schema, sequence.options
        described = self._objects.types[options.type_oid]
        owner_name = self._roles.owner(sequence.principal)
        yield "pg_class", _class_row(oid, options.name, "S", schema, self._roles.oid(owner_name))
        bounds = options.minimum, options.maximum
        stored = oid, options.type_oid, options.start, options.increment, options.maximum, options.minimum, options.cache, options.cycles
        yield "pg_sequence", named_row("pg_sequence", stored)
        listed = schema, options.name, owner_name, described.sql_name, options.start, *bounds, options.increment, options.cycles
        yield "pg_sequences", named_row("pg_sequences", (*listed, options.cache))
        if not sequence.is_identity:
            row: dict[str, object] = {"sequence_catalog": self._database, "sequence_schema": schema, "sequence_name": options.name}
            row |= {"data_type": described.sql_name, "numeric_precision": 8 * described.size, "cycle_option": _yes_or_no(options.cycles)}
            row |= {"start_value": options.start, "increment": options.increment}
            yield "information_schema.sequences", row | {"minimum_value": options.minimum, "maximum_value": options.maximum}
        if sequence.owner is not None:
            relation, number = sequence.owner
            owner = {"refobjid": relation.oid, "refobjsubid": number, "deptype": "i" if sequence.is_identity else "a"}
            yield "pg_depend", {"classid": PG_CLASS_OID, "objid": oid, **owner}

    def _index_class_rows(self, relation: Relation) -> _Rows:
        for oid, index in relation.indexes:
            row = _class_row(oid, index.name, "I" if relation.kind == "p" else "i", relation.schema, self._roles.owner_oid(relation.owner))
            yield "pg_class", row | {"relam": _method_oid(index.method), "reloptions": list(index.options) or None}
            if index.method != "btree":
                yield "pg_am", {"oid": _method_oid(index.method), "amname": index.method}
            for name in filter(None, (column.operator_class for column in index.columns)):
                yield (
                    "pg_opclass",
                    {"oid": _operator_class_oid(index.method, name), "opcname": name, "opcmethod": _method_oid(index.method)},
                )

    def _index_rows(self, relation: Relation) -> _Rows:
        keys = {key.oid: key.described for key in relation.keys}
        for oid, index in relation.indexes:
            numbers = relation.numbers([*(column.name for column in index.columns), *index.included])
            # MySQL's order of NULL is that of its own queries, and not a property that a tool should copy.
            flags = [
                column.is_descending + 2 * (column.nulls_first if index.definition else column.is_descending) for column in index.columns
            ]
            row = {
                "indexrelid": oid,
                "indrelid": relation.oid,
                "indnatts": len(numbers),
                "indnkeyatts": len(index.columns),
                "indisunique": index.is_unique,
                "indisprimary": index.is_primary,
                "indisexclusion": oid in keys and keys[oid].kind == ConstraintKind.EXCLUSION,
                "indimmediate": not (oid in keys and keys[oid].is_deferrable),
                "indnullsnotdistinct": not index.nulls_are_distinct,
                "indkey": numbers,
                "indcollation": [0] * len(index.columns),
                "indclass": [_operator_class_oid(index.method, column.operator_class) for column in index.columns],
                "indoption": flags,
                "indexprs": ", ".join(column.expression for column in index.columns if column.expression) or None,
                "indpred": index.predicate or None,
            }
            yield "pg_index", row
            statement = self._objects.index_statement(relation, index)
            yield "pg_indexes", {"schemaname": relation.schema, "tablename": relation.name, "indexname": index.name, "indexdef": statement}

    def _constraint_rows(self, relation: Relation) -> _Rows:
        index_oids = {index.oid for index in relation.indexes}
        for key in relation.keys:
            row = _constraint_row(key, schema_oid(relation.schema)) | {"conrelid": relation.oid}
            row |= {"conindid": key.oid if key.oid in index_oids else 0, "conkey": relation.numbers(key.described.columns) or None}
            if (reference := key.described.references) is not None:
                target, index = self._objects.by_oid[key.target_oid], self._target_index(key)
                row |= {"confrelid": target.oid, "confkey": target.numbers(reference.columns), "conindid": index.oid if index else 0}
                row |= {"confupdtype": reference.on_update, "confdeltype": reference.on_delete, "confmatchtype": reference.match}
            yield "pg_constraint", row

    def _target_index(self, key: Key) -> Index | None:
        """The unique index that a foreign key refers to."""
        assert key.described.references is not None, "it is a foreign key"
        wanted = set(key.described.references.columns)
        candidates = sorted(self._objects.by_oid[key.target_oid].indexes, key=lambda index: not index.described.is_primary)
        for index in candidates:
            described = index.described
            if described.is_unique and not described.is_partial and {column.name for column in described.columns} == wanted:
                return index
        return None

    def _key_usage_rows(self, relation: Relation) -> _Rows:
        for key in relation.keys:
            described, reference = key.described, key.described.references
            if described.kind not in _CONSTRAINT_TYPES:
                continue
            name = {"constraint_catalog": self._database, "constraint_schema": relation.schema, "constraint_name": described.name}
            row = name | self._table(relation)
            deferral = {"is_deferrable": _yes_or_no(described.is_deferrable), "initially_deferred": _yes_or_no(described.is_deferred)}
            yield "information_schema.table_constraints", row | deferral | {"constraint_type": _CONSTRAINT_TYPES[described.kind]}
            used_table = self._objects.by_oid.get(key.target_oid, relation)
            for column in described.columns if reference is None else reference.columns:
                yield "information_schema.constraint_column_usage", name | self._table(used_table) | {"column_name": column}
            index = None if reference is None else self._target_index(key)
            index_columns = [column.name for column in index.described.columns] if index else []
            for position, column in enumerate(() if described.kind == ConstraintKind.CHECK else described.columns):
                usage: dict[str, object] = {"column_name": column, "ordinal_position": position + 1}
                if reference is not None and index_columns:
                    usage["position_in_unique_constraint"] = index_columns.index(reference.columns[position]) + 1
                yield "information_schema.key_column_usage", row | usage
            if reference is not None:
                unique = {"unique_constraint_catalog": self._database, "unique_constraint_schema": used_table.schema}
                rules = {"update_rule": action_name(reference.on_update), "delete_rule": action_name(reference.on_delete)}
                details = {
                    "unique_constraint_name": index and index.described.name,
                    "match_option": _MATCH_OPTIONS.get(reference.match, "NONE"),
                }
                yield "information_schema.referential_constraints", {**name, **unique, **rules, **details}


def collation_oid(collation: tuple[str, str] | None) -> int:
    return DEFAULT_COLLATION_OID if collation is None else named_oid(".".join(collation))


def _method_oid(method: str) -> int:
    return _BTREE_OID if method == "btree" else named_oid(method)


def _operator_class_oid(method: str, name: str) -> int:
    return named_oid(f"{method} {name}") if name else 0


def _class_row(oid: int, name: str, kind: str, schema: str, owner_oid: int) -> dict[str, object]:
    return {"oid": oid, "relname": name, "relkind": kind, "relnamespace": schema_oid(schema), "relowner": owner_oid}


def _constraint_row(key: Key, namespace: int) -> dict[str, object]:
    described = key.described
    row: dict[str, object] = {"oid": key.oid, "conname": described.name, "connamespace": namespace, "contype": described.kind}
    return row | {"condeferrable": described.is_deferrable, "condeferred": described.is_deferred, "convalidated": described.is_validated}


def _type_functions(described: DataType) -> dict[str, str]:
    """ADBC chooses a type's decoder by these names, and the JDBC driver recognizes arrays by them."""
    prefix = "array_" if described.is_array else _FUNCTION_PREFIXES.get(described.kind)
    prefix = prefix or described.name + "_" * (described.name not in _JOINED_NAMES)
    return {"typinput": f"{prefix}in", "typoutput": f"{prefix}out", "typreceive": f"{prefix}recv", "typsend": f"{prefix}send"}


def _value_facts(column: ColumnStructure) -> dict[str, object]:
    """The part of `information_schema.columns` about where a value comes from."""
    if column.generated:
        return {"is_generated": "ALWAYS", "generation_expression": column.default}
    if column.identity:
        facts: dict[str, object] = {"is_identity": "YES", "identity_generation": "ALWAYS" if column.identity == "a" else "BY DEFAULT"}
        if (options := column.sequence) is not None:
            facts |= {
                "identity_start": options.start,
                "identity_increment": options.increment,
                "identity_cycle": _yes_or_no(options.cycles),
            }
            facts |= {"identity_minimum": options.minimum, "identity_maximum": options.maximum}
        return facts
    return {"column_default": column.default}


def _yes_or_no(is_true: bool) -> str:
    return "YES" if is_true else "NO"
