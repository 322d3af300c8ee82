"""The tables of `pg_catalog` and `information_schema`, filled from the engine's streams, tables and topics.

Each is a table or a materialized view in `public`. The tables about objects that cannot exist here, such as indexes, are empty.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.sql.duck.storage import literal
from odradek.sql.postgres.result_values import JSON, SCALAR_TYPES, postgres_type, shown_name, type_modifier
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import STRING, DecimalType, Row

OWNER_OID: Final = 10
PG_CLASS_OID: Final = 1259
SYSTEM_RELATIONS: Final = {PG_CLASS_OID: "pg_class", 1247: "pg_type", 1255: "pg_proc", 2606: "pg_constraint", 2615: "pg_namespace"}
_CATALOG_OID: Final = 11
_PUBLIC_OID: Final = 2200


class Relation(NamedTuple):
    """`columns` is empty for a topic that was not sampled, because the query does not concern its columns."""

    oid: int
    name: str
    comment: str
    columns: Sequence[Column]
    # The query of a materialized view.
    definition: str | None = None


# A column is `name` for text that is NULL by default, or `name=default`, whose type follows from the default. `#` is a NULL number,
# `?` a NULL boolean and `[]` a NULL array.
_FILLED: Final = {
    "pg_namespace": f"oid=# nspname nspowner={OWNER_OID} nspacl=[]",
    "pg_class": f"oid=# relname relkind relnamespace={_PUBLIC_OID} reltype=0 reloftype=0 relowner={OWNER_OID} relam=0 relfilenode=0 "
    "reltablespace=0 relpages=0 reltuples=-1 reltoastrelid=0 relhasindex=false relisshared=false relpersistence='p' "
    "relnatts=0 relchecks=0 relhasrules=false relhastriggers=false relhassubclass=false relrowsecurity=false relforcerowsecurity=false "
    "relispopulated=true relreplident='d' relispartition=false relacl=[] reloptions=[] relpartbound",
    "pg_attribute": "attrelid=# attname atttypid=# attlen=# attnum=# atttypmod=# attndims=0 attstattarget=-1 attstorage='p' "
    "attcompression='' attnotnull=false atthasdef=false attidentity='' attgenerated='' attisdropped=false attislocal=true attinhcount=0 "
    "attcollation=0 attacl=[] attoptions=[] attfdwoptions=[]",
    "pg_type": f"oid=# typname typlen=# typcategory typelem=# typarray=# typinput typnamespace={_CATALOG_OID} typowner={OWNER_OID} "
    "typtype='b' typdelim=',' typrelid=0 typnotnull=false typbasetype=0 typtypmod=-1 typndims=0 typcollation=0 typisdefined=true "
    "typdefault typreceive typacl=[]",
    "pg_description": f"objoid=# objsubid=# description classoid={PG_CLASS_OID}",
    "pg_database": f"datname oid=1 datdba={OWNER_OID} encoding=6 datlocprovider='c' datcollate='C' datctype='C' datistemplate=false "
    "datallowconn=true datconnlimit=-1 dattablespace=0 daticulocale datacl=[]",
    "pg_roles": f"rolname oid={OWNER_OID} rolsuper=false rolinherit=true rolcreaterole=false rolcreatedb=false rolcanlogin=true "
    "rolreplication=false rolbypassrls=false rolconnlimit=-1 rolvaliduntil",
    "pg_matviews": "schemaname matviewname matviewowner definition tablespace hasindexes=false ispopulated=true",
    "pg_settings": "name setting",
    "pg_tables": "tablename tableowner schemaname='public' tablespace hasindexes=false hasrules=false hastriggers=false rowsecurity=false",
    "information_schema.schemata": "catalog_name schema_name schema_owner",
    "information_schema.tables": "table_catalog table_schema table_name table_type",
    "information_schema.columns": "table_catalog table_schema table_name column_name ordinal_position=# data_type udt_name "
    "numeric_precision=# numeric_scale=# column_default is_nullable='YES' character_maximum_length=# datetime_precision=# "
    "udt_schema='pg_catalog' is_identity='NO' is_generated='NEVER'",
}
EMPTY_TABLES: Final = {
    "pg_am": "oid=# amname amtype",
    "pg_attrdef": "oid=# adrelid=# adnum=# adbin",
    "pg_collation": "oid=# collname collnamespace=#",
    "pg_constraint": "oid=# conname connamespace=# contype condeferrable=? condeferred=? convalidated=? conrelid=# contypid=# "
    "conindid=# conparentid=# confrelid=# confupdtype confdeltype conkey=#[] confkey=#[]",
    "pg_depend": "classid=# objid=# objsubid=# refclassid=# refobjid=# refobjsubid=# deptype",
    "pg_enum": "oid=# enumtypid=# enumsortorder=# enumlabel",
    "pg_extension": "oid=# extname extnamespace=# extversion",
    "pg_index": "indexrelid=# indrelid=# indnatts=# indnkeyatts=# indisunique=? indnullsnotdistinct=? indisprimary=? indisclustered=? "
    "indisvalid=? indisreplident=? indkey=#[] indcollation=#[] indclass=#[] indoption=#[] indexprs indpred",
    "pg_indexes": "schemaname tablename indexname indexdef",
    "pg_inherits": "inhrelid=# inhparent=# inhseqno=# inhdetachpending=?",
    "pg_opclass": "oid=# opcname opcdefault=? opcmethod=#",
    "pg_proc": "oid=# proname pronamespace=# prokind prorettype=# proargtypes=#[]",
    "pg_range": "rngtypid=# rngsubtype=# rngmultitypid=#",
    "pg_sequence": "seqrelid=# seqtypid=# seqstart=# seqincrement=# seqmax=# seqmin=# seqcache=# seqcycle=?",
    "pg_shdescription": "objoid=# classoid=# description",
    "pg_stat_user_tables": "relid=# schemaname relname n_live_tup=#",
    "pg_tablespace": "oid=# spcname",
    "pg_views": "schemaname viewname viewowner definition",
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
    "information_schema.key_column_usage": "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name "
    "column_name ordinal_position=#",
    "information_schema.table_constraints": "constraint_catalog constraint_schema constraint_name table_catalog table_schema "
    "table_name constraint_type",
    "information_schema.views": "table_catalog table_schema table_name view_definition",
}
_NULL_TYPES: Final = {"": "TEXT", "#": "BIGINT", "?": "BOOLEAN", "[]": "TEXT[]", "#[]": "BIGINT[]"}
TABLE_NAMES: Final = frozenset([*_FILLED, *EMPTY_TABLES])
TYPES: Final = (*SCALAR_TYPES.values(), JSON)


def catalog_rows(relations: Sequence[Relation], user: str, name: str, settings: Mapping[str, str]) -> dict[str, list[Row]]:
    """Return the rows of each table, with values for its first columns. `name` is the database to which the client connected."""
    tables: dict[str, list[Row]] = {table: [] for table in TABLE_NAMES}

    def fill(table: str, rows: Iterable[Row]) -> None:
        tables[table] += rows

    namespaces = ((_CATALOG_OID, "pg_catalog"), (_PUBLIC_OID, "public"), (13_000, "information_schema"))
    fill("pg_namespace", namespaces)
    fill("information_schema.schemata", ((name, schema, user) for _, schema in namespaces))
    fill("pg_database", [(name,)])
    fill("pg_roles", [(user,)])
    fill("pg_settings", settings.items())
    fill("pg_type", ((one.oid, one.name, one.size, one.category, 0, one.array_oid, f"{one.name}in") for one in TYPES))
    fill("pg_type", ((one.array_oid, f"_{one.name}", -1, "A", one.oid, 0, "array_in") for one in TYPES))
    # The JDBC driver reads the maximum length of a name from this type.
    fill("pg_type", [(19, "name", 256, "S", 0, 0, "namein")])
    fill("pg_class", ((one.oid, one.name, "m" if one.definition is not None else "r") for one in relations))
    fill("pg_tables", ((one.name, user) for one in relations if one.definition is None))
    fill("pg_matviews", (("public", one.name, user, one.definition) for one in relations if one.definition is not None))
    fill("pg_description", ((one.oid, 0, one.comment) for one in relations))
    fill(
        "information_schema.tables",
        ((name, "public", one.name, "VIEW" if one.definition is not None else "BASE TABLE") for one in relations),
    )
    for relation in relations:
        for number, column in enumerate(relation.columns, 1):
            shown, mapped = shown_name(column.name), postgres_type(column.type)
            fill("pg_attribute", [(relation.oid, shown, mapped.oid, mapped.size, number, type_modifier(column.type))])
            digits = (column.type.precision, column.type.scale) if isinstance(column.type, DecimalType) else (None, None)
            data_type = "ARRAY" if mapped.category == "A" else mapped.sql_name
            fill("information_schema.columns", [(name, "public", relation.name, shown, number, data_type, mapped.name, *digits)])
            if comment := " ".join([*[str(column.type)] * (mapped == JSON), *["KEY"] * (column.part == "key")]):
                fill("pg_description", [(relation.oid, number, comment)])
    return tables


def stored_name(table: str) -> str:
    return f"catalog {table}"


def table_statement(table: str, rows: Sequence[Row]) -> str:
    """Return the statement that creates a table in DuckDB."""
    width = len(rows[0]) if rows else 0
    items = []
    for index, column in enumerate((_FILLED | EMPTY_TABLES)[table].split()):
        name, _, default = column.partition("=")
        kind = _NULL_TYPES.get(default) or ("BOOLEAN" if default in ("true", "false") else "TEXT" if default[0] == "'" else "BIGINT")
        items.append(f'CAST({f"col{index}" if index < width else "NULL" if default in _NULL_TYPES else default} AS {kind}) AS "{name}"')
    values = ", ".join(f"({', '.join(literal(None if one is None else str(one), STRING) for one in row)})" for row in rows)
    return f'CREATE TABLE "{stored_name(table)}" AS SELECT {", ".join(items)} {f"FROM (VALUES {values})" if rows else "WHERE false"}'
