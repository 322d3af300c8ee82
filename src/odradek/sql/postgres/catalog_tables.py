"""The tables of `pg_catalog` and `information_schema`, filled from the engine's streams, tables and topics.

Each is a table or a view in `public`, or a table in the schema of its database source. The tables about objects that cannot exist here,
such as triggers, are empty.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.sql.duck.storage import literal
from odradek.sql.functions.standard.text_forms import is_document
from odradek.sql.postgres.result_values import SCALAR_TYPES, UUID, PostgresType, postgres_type, type_modifier
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import STRING, DecimalType, Row

OWNER_OID: Final = 10
DATABASE_OID: Final = 1
PG_CLASS_OID: Final = 1259
TEMPORARY_SCHEMA_OID: Final = 13_001
_PG_REWRITE_OID: Final = 2618
SYSTEM_RELATIONS: Final = {
    PG_CLASS_OID: "pg_class",
    1247: "pg_type",
    1255: "pg_proc",
    2606: "pg_constraint",
    2615: "pg_namespace",
    _PG_REWRITE_OID: "pg_rewrite",
}
# These columns are arrays whose first subscript is 0, and whose text has spaces between the items.
VECTOR_COLUMNS: Final = ("indkey", "indoption", "indclass", "indcollation")
_CATALOG_OID: Final = 11
_BTREE_OID: Final = 403
_TABLESPACE_OID: Final = 1663
_SCHEMA_OIDS: Final = {"pg_catalog": _CATALOG_OID, "public": 2200, "information_schema": 13_000, "pg_temp": TEMPORARY_SCHEMA_OID}
# Relations have lower OIDs.
_FIRST_SOURCE_SCHEMA_OID: Final = 3 << 29
# The names of these types' input and output functions have no underscore.
_JOINED_NAMES: Final = ("bool", "int2", "int4", "int8", "float4", "float8", "text", "varchar", "bytea", "name")


class Index(NamedTuple):
    """A primary key's constraint has the OID and the name of its index."""

    oid: int
    name: str
    columns: Sequence[str]
    is_primary: bool
    is_unique: bool


class Relation(NamedTuple):
    """`columns` is empty for a topic that was not sampled, because the query does not concern its columns."""

    oid: int
    name: str
    comment: str
    # As in `pg_class.relkind`: r is a table, v a view, and m a materialized view.
    kind: str = "r"
    columns: Sequence[Column] = ()
    # The query of a view, and the names of the relations in it.
    definition: str | None = None
    parents: Sequence[str] = ()
    indexes: Sequence[Index] = ()
    schema: str = "public"

    @property
    def path(self) -> str:
        """The name that finds it with the default search path."""
        return self.name if self.schema in ("public", "pg_temp") else f"{self.schema}.{self.name}"


def schema_oid(name: str) -> int:
    return _SCHEMA_OIDS.get(name) or _FIRST_SOURCE_SCHEMA_OID + zlib.crc32(name.encode()) % (1 << 29)


_CONSTRAINT: Final = "constraint_catalog constraint_schema constraint_name"
_TABLE: Final = "table_catalog table_schema table_name"
# A column is `name` for text that is NULL by default, or `name=default`, whose type follows from the default. `#` is a NULL number,
# `%` a NULL integer of 32 bits, `@` a NULL time in UTC, `?` a NULL boolean and `[]` a NULL array.
_FILLED: Final = {
    "pg_namespace": f"oid=# nspname nspowner={OWNER_OID} nspacl=[]",
    "pg_class": f"oid=# relname relkind relnamespace=# relhasindex=? relam=# reltype=0 reloftype=0 relowner={OWNER_OID} relfilenode=0 "
    "reltablespace=0 relpages=0 reltuples=-1 reltoastrelid=0 relisshared=false relpersistence='p' "
    "relnatts=0 relchecks=0 relhasrules=false relhastriggers=false relhassubclass=false relrowsecurity=false relforcerowsecurity=false "
    "relispopulated=true relreplident='d' relispartition=false relacl=[] reloptions=[] relpartbound",
    "pg_attribute": "attrelid=# attname atttypid=# attlen=# attnum=# atttypmod=# attnotnull=? attndims=0 attstattarget=-1 attstorage='p' "
    "attcompression='' atthasdef=false attidentity='' attgenerated='' attisdropped=false attislocal=true attinhcount=0 "
    "attcollation=0 attacl=[] attoptions=[] attfdwoptions=[]",
    "pg_type": f"oid=# typname typlen=# typcategory typelem=# typarray=# typinput typoutput typreceive typsend typnamespace={_CATALOG_OID} "
    "typtype='b' typdelim=',' typrelid=0 typnotnull=false typbasetype=0 typtypmod=-1 typndims=0 typcollation=0 typisdefined=true "
    f"typowner={OWNER_OID} typdefault typacl=[]",
    "pg_description": f"objoid=# objsubid=# description classoid={PG_CLASS_OID}",
    "pg_database": f"datname oid={DATABASE_OID} datdba={OWNER_OID} encoding=6 datlocprovider='c' datcollate='C' datctype='C' "
    f"datistemplate=false datallowconn=true datconnlimit=-1 dattablespace={_TABLESPACE_OID} daticulocale datacl=[]",
    "pg_roles": f"rolname oid={OWNER_OID} rolsuper=false rolinherit=true rolcreaterole=false rolcreatedb=false rolcanlogin=true "
    "rolreplication=false rolbypassrls=false rolconnlimit=-1 rolvaliduntil",
    "pg_matviews": "schemaname matviewname matviewowner definition tablespace hasindexes=false ispopulated=true",
    "pg_settings": "name setting",
    "pg_stat_activity": "datid=# datname pid=% leader_pid=% usesysid=# usename application_name client_addr client_hostname client_port=% "
    "backend_start=@ xact_start=@ query_start=@ state_change=@ wait_event_type wait_event state backend_xid=# backend_xmin=# query_id=# "
    "query backend_type",
    "pg_tablespace": f"oid=# spcname spcowner={OWNER_OID} spcacl=[] spcoptions=[]",
    "pg_tables": "tablename tableowner schemaname='public' tablespace hasindexes=false hasrules=false hastriggers=false rowsecurity=false",
    "information_schema.schemata": "catalog_name schema_name schema_owner",
    "information_schema.tables": "table_catalog table_schema table_name table_type",
    "information_schema.columns": "table_catalog table_schema table_name column_name ordinal_position=# data_type udt_name "
    "numeric_precision=# numeric_scale=# is_nullable column_default character_maximum_length=# datetime_precision=# "
    "udt_schema='pg_catalog' is_identity='NO' is_generated='NEVER'",
    "pg_views": "schemaname viewname viewowner definition",
    "information_schema.views": f"{_TABLE} view_definition",
    "pg_depend": f"objid=# refobjid=# deptype classid={_PG_REWRITE_OID} objsubid=0 refclassid={PG_CLASS_OID} refobjsubid=0",
    "pg_am": "oid=# amname amtype='i' amhandler",
    "pg_index": "indexrelid=# indrelid=# indnatts=# indnkeyatts=# indisunique=? indisprimary=? indkey=#[] indcollation=#[] indclass=#[] "
    "indoption=#[] indnullsnotdistinct=false indisclustered=false indisvalid=true indisreplident=false indisexclusion=false "
    "indimmediate=true indisready=true indislive=true indcheckxmin=false indexprs indpred",
    "pg_indexes": "schemaname tablename indexname indexdef tablespace",
    "pg_constraint": "oid=# conname connamespace=# conrelid=# conindid=# conkey=#[] contype='p' condeferrable=false condeferred=false "
    "convalidated=true contypid=0 conparentid=0 confrelid=0 confupdtype confdeltype confmatchtype conislocal=true coninhcount=0 "
    "connoinherit=true confkey=#[] conexclop=#[] conbin",
    "information_schema.table_constraints": f"{_CONSTRAINT} {_TABLE} constraint_type is_deferrable='NO' initially_deferred='NO'",
    "information_schema.key_column_usage": f"{_CONSTRAINT} {_TABLE} column_name ordinal_position=# position_in_unique_constraint=#",
    "information_schema.constraint_column_usage": f"{_CONSTRAINT} {_TABLE} column_name",
}
_EMPTY: Final = {
    "pg_attrdef": "oid=# adrelid=# adnum=# adbin",
    "pg_collation": "oid=# collname collnamespace=#",
    "pg_enum": "oid=# enumtypid=# enumsortorder=# enumlabel",
    "pg_extension": "oid=# extname extnamespace=# extversion",
    "pg_inherits": "inhrelid=# inhparent=# inhseqno=# inhdetachpending=?",
    "pg_locks": "locktype database=# relation=# page=% tuple=% virtualxid transactionid=# classid=# objid=# objsubid=% "
    "virtualtransaction pid=% mode granted=? fastpath=? waitstart=@",
    "pg_opclass": "oid=# opcname opcdefault=? opcmethod=#",
    "pg_proc": "oid=# proname pronamespace=# prokind prorettype=# proargtypes=#[]",
    "pg_range": "rngtypid=# rngsubtype=# rngmultitypid=#",
    "pg_sequence": "seqrelid=# seqtypid=# seqstart=# seqincrement=# seqmax=# seqmin=# seqcache=# seqcycle=?",
    "pg_shdescription": "objoid=# classoid=# description",
    "pg_stat_user_tables": "relid=# schemaname relname n_live_tup=#",
    "pg_auth_members": "oid=#",
    "pg_policy": "oid=#",
    "pg_publication": "oid=#",
    "pg_rewrite": "oid=#",
    "pg_statistic_ext": "oid=#",
    "pg_trigger": "oid=# tgfoid=#",
    "pg_aggregate": "aggfnoid=#",
    "pg_available_extensions": "name default_version installed_version comment",
    "pg_foreign_data_wrapper": "oid=# fdwname fdwhandler=#",
    "pg_policies": "schemaname tablename policyname",
    **dict.fromkeys(("pg_conversion", "pg_default_acl", "pg_event_trigger", "pg_foreign_server", "pg_language"), "oid=#"),
    "information_schema.routine_privileges": "grantor grantee routine_catalog routine_schema routine_name privilege_type",
    "information_schema.table_privileges": "grantor grantee table_catalog table_schema table_name privilege_type",
    "information_schema.referential_constraints": f"{_CONSTRAINT} unique_constraint_schema unique_constraint_name update_rule delete_rule",
}
_NULL_TYPES: Final = {"": "TEXT", "#": "BIGINT", "%": "INTEGER", "@": "TIMESTAMP", "?": "BOOLEAN", "[]": "TEXT[]", "#[]": "BIGINT[]"}
TABLE_NAMES: Final = frozenset([*_FILLED, *_EMPTY])
# No column has these types, but ADBC looks them up before it writes such values.
_NARROW_TYPES: Final = (PostgresType("int2", "smallint", 21, 1005, 2, "N"), PostgresType("float4", "real", 700, 1021, 4, "N"))
TYPES: Final = (*dict.fromkeys(SCALAR_TYPES.values()), *_NARROW_TYPES, UUID)


def catalog_rows(
    relations: Sequence[Relation], user: str, database: str, settings: Mapping[str, str], source_schemas: Collection[str] = ()
) -> dict[str, list[Row]]:
    """Return the rows of each table, with values for its first columns."""
    tables: dict[str, list[Row]] = {table: [] for table in TABLE_NAMES}
    schemas = [name for name in _SCHEMA_OIDS if name != "pg_temp" or any(one.schema == name for one in relations)]
    schemas += sorted(source_schemas)
    tables["pg_namespace"] += ((schema_oid(name), name) for name in schemas)
    tables["information_schema.schemata"] += ((database, name, user) for name in schemas)
    tables["pg_database"].append((database,))
    tables["pg_tablespace"].append((_TABLESPACE_OID, "pg_default"))
    tables["pg_roles"].append((user,))
    tables["pg_am"].append((_BTREE_OID, "btree"))
    tables["pg_settings"] += settings.items()
    tables["pg_type"] += ((one.oid, one.name, one.size, one.category, 0, one.array_oid, *_type_functions(one.name)) for one in TYPES)
    tables["pg_type"] += ((one.array_oid, f"_{one.name}", -1, "A", one.oid, 0, *_type_functions("array")) for one in TYPES)
    # The JDBC driver reads the maximum length of a name from this type.
    tables["pg_type"].append((19, "name", 256, "S", 0, 0, *_type_functions("name")))
    oids = {one.path: one.oid for one in relations if one.schema != "pg_temp"}
    for relation in relations:
        for table, row in (
            *_relation_rows(relation, user, database, oids),
            *_column_rows(relation, database),
            *_index_rows(relation, database),
        ):
            tables[table].append(row)
    return tables


def _type_functions(name: str) -> list[str]:
    """ADBC chooses a type's decoder by these names."""
    return [f"{name}{'' if name in _JOINED_NAMES else '_'}{suffix}" for suffix in ("in", "out", "recv", "send")]


def _relation_rows(relation: Relation, user: str, database: str, oids: Mapping[str, int]) -> Iterator[tuple[str, Row]]:
    oid, schema, name = relation.oid, relation.schema, relation.name
    yield "pg_class", (oid, name, relation.kind, schema_oid(schema), bool(relation.indexes), 0)
    yield "pg_description", (oid, 0, relation.comment)
    yield "information_schema.tables", (database, schema, name, "BASE TABLE" if relation.kind == "r" else "VIEW")
    if relation.kind == "r":
        yield "pg_tables", (name, user, schema)
        return
    yield "pg_views" if relation.kind == "v" else "pg_matviews", (schema, name, user, relation.definition)
    if relation.kind == "v":
        yield "information_schema.views", (database, schema, name, relation.definition)
    # In PostgreSQL, a view depends on other relations through its rewrite rule. dbt reads these rows to predict CASCADE.
    yield "pg_depend", (oid, oid, "i")
    yield from (("pg_depend", (oid, oids[parent], "n")) for parent in relation.parents if parent in oids)


def _column_rows(relation: Relation, database: str) -> Iterator[tuple[str, Row]]:
    table = (database, relation.schema, relation.name)
    for number, column in enumerate(relation.columns, 1):
        mapped = postgres_type(column.type)
        is_primary = any(index.is_primary and column.name in index.columns for index in relation.indexes)
        yield "pg_attribute", (relation.oid, column.name, mapped.oid, mapped.size, number, type_modifier(column.type), is_primary)
        digits = (column.type.precision, column.type.scale) if isinstance(column.type, DecimalType) else (None, None)
        data_type = "ARRAY" if mapped.category == "A" else mapped.sql_name
        yield "information_schema.columns", (*table, column.name, number, data_type, mapped.name, *digits, "NO" if is_primary else "YES")
        if comment := " ".join([*[str(column.type)] * is_document(column.type), *["KEY"] * (column.part == "key")]):
            yield "pg_description", (relation.oid, number, comment)


def _index_rows(relation: Relation, database: str) -> Iterator[tuple[str, Row]]:
    names, namespace = [column.name for column in relation.columns], schema_oid(relation.schema)
    for oid, name, columns, is_primary, is_unique in relation.indexes:
        numbers, zeros = [names.index(column) + 1 for column in columns], [0] * len(columns)
        yield "pg_class", (oid, name, "i", namespace, False, _BTREE_OID)
        yield "pg_index", (oid, relation.oid, len(columns), len(columns), is_unique, is_primary, numbers, zeros, zeros, zeros)
        target = f"{quoted(relation.schema)}.{quoted(relation.name)} USING btree ({', '.join(map(quoted, columns))})"
        yield "pg_indexes", (relation.schema, relation.name, name, f"CREATE {'UNIQUE ' * is_unique}INDEX {quoted(name)} ON {target}")
        if is_primary:
            constraint = (database, relation.schema, name, database, relation.schema, relation.name)
            yield "pg_constraint", (oid, name, namespace, relation.oid, oid, numbers)
            yield "information_schema.table_constraints", (*constraint, "PRIMARY KEY")
            for position, column in enumerate(columns, 1):
                yield "information_schema.key_column_usage", (*constraint, column, position)
                yield "information_schema.constraint_column_usage", (*constraint, column)


def quoted(name: str) -> str:
    return name if re.fullmatch(r"[a-z_][a-z0-9_]*", name) else '"' + name.replace('"', '""') + '"'


def stored_name(table: str) -> str:
    return f"catalog {table}"


def table_statement(table: str, rows: Sequence[Row]) -> str:
    """Return the statement that creates a table in DuckDB."""
    width = len(rows[0]) if rows else 0
    items = []
    for index, column in enumerate((_FILLED | _EMPTY)[table].split()):
        name, _, default = column.partition("=")
        kind = _NULL_TYPES.get(default) or ("BOOLEAN" if default in ("true", "false") else "TEXT" if default[0] == "'" else "BIGINT")
        items.append(f'CAST({f"col{index}" if index < width else "NULL" if default in _NULL_TYPES else default} AS {kind}) AS "{name}"')
    values = ", ".join(f"({', '.join(literal(None if one is None else str(one), STRING) for one in row)})" for row in rows)
    return f'CREATE TABLE "{stored_name(table)}" AS SELECT {", ".join(items)} {f"FROM (VALUES {values})" if rows else "WHERE false"}'
