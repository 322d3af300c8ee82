"""Lists the streams, tables, views and topics that a session may see, as the relations of PostgreSQL's catalog."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.changes.structure import ColumnStructure, DataType
from odradek.sql.catalog.catalog import Catalog
from odradek.sql.catalog.model import PSEUDO_NAMES, Source
from odradek.sql.dialect import Dialect
from odradek.sql.engine.session import EngineSession
from odradek.sql.errors import SqlError
from odradek.sql.functions.standard.text_forms import is_document
from odradek.sql.postgres.catalog_objects import CatalogObjects, Index, Key, Oids, Relation, schema_oid
from odradek.sql.postgres.result_values import column_name, postgres_type, type_modifier
from odradek.sql.postgres.search_path import SearchPath
from odradek.sql.postgres.source_relations import SchemaNames, SourceRelations, shown_schemas
from odradek.sql.postgres.temporary_views import TemporaryView
from odradek.sql.rows.source_rows import query_columns
from odradek.sql.syntax.queries import AllColumns, Select, SourceRef
from odradek.sql.syntax.statements import QueryStatement
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import unfolded

# Listing the columns of all tables samples every topic, so it stops after this many.
SAMPLED_TOPICS_MAX: Final = 100
# Their rows depend on a source, but not on relations. A query such as `SELECT version()` must not wait for a source.
_OTHER_SOURCE_TABLES: Final = ("pg_namespace", "pg_type", "pg_enum")


class Mentions(NamedTuple):
    """What the text and the parameters of a catalog query name."""

    needs_relations: bool
    # Its identifiers and constants.
    words: set[str]
    # The words within its constants.
    constants: set[str]
    # The only relations whose columns it can read, if there are such.
    required: set[str]
    # The lower-case schemas that it selects by name.
    schemas: set[str]


def star_columns(source: Source) -> tuple[Column, ...]:
    """The columns in the order of `SELECT *` and of `INSERT`, which start with the key."""
    return tuple(one for one in query_columns(source) if one.name not in PSEUDO_NAMES)


async def source_columns(session: EngineSession, source: SourceRef) -> tuple[Column, ...]:
    """Return the columns that `SELECT *` has for a relation."""
    if (declared := session.catalog.sources.get(source.full_name)) is not None and declared.window is None:
        return star_columns(declared)
    return await session.columns_of(QueryStatement(Select((AllColumns(),), source, limit=0))) or ()


@final
class Listing:
    """Finds the objects for one catalog query. `warnings` has what is missing from them."""

    def __init__(self, session: EngineSession, temporary: Mapping[str, TemporaryView], mentions: Mentions) -> None:
        self._session, self._temporary, self._mentions = session, temporary, mentions
        self._oids = Oids()
        self.warnings: list[str] = []

    async def objects(self, path: SearchPath) -> CatalogObjects:
        """Raises SqlError."""
        session, mentions, home = self._session, self._mentions, path.home
        if home is None or not session.settings.dialect.is_standard:
            declared, topics = await self._own_relations()
            return await self._objects({**declared, **topics}, source_schemas(session.catalog), path.schemas)
        if mentions.needs_relations or not mentions.words.isdisjoint(_OTHER_SOURCE_TABLES):
            await home.catch_up()
        declared, topics = await self._own_relations()
        released = source_schemas(session.catalog)
        by_oid = {name.lower() for name in released if str(schema_oid(name)) in mentions.constants}
        names = SchemaNames(home, {*path.written_schemas, *mentions.schemas, *by_oid})
        source = SourceRelations(home, session.catalog, names)
        followed = source.relations(declared, self._oids) if mentions.needs_relations else []
        self.warnings += source.warnings if followed else []
        taken = {(relation.schema, relation.name) for relation in followed}
        others = {name: relation for name, relation in declared.items() if name not in source.tables}
        listed = {name: relation for name, relation in others.items() if self._is_like_postgres(name) or names.is_asked(relation.schema)}
        listed |= {name: relation for name, relation in (others | topics).items() if self._is_named(relation)}
        listed = {name: relation for name, relation in listed.items() if (relation.schema, relation.name) not in taken}
        schemas = source.schemas | set(filter(names.is_asked, released))
        return await self._objects(listed, schemas, shown_schemas(path, names), followed, list(source.types))

    def _is_like_postgres(self, name: str) -> bool:
        """Whether a tool such as dbt could have created the relation, and so expects to find it in a listing."""
        source = self._session.catalog.sources.get(name)
        return source is None or source.view is not None or source.is_plain_table

    def _is_named(self, relation: Relation) -> bool:
        """A session in a source lists other relations, such as topics and streams, only for a query that names them."""
        constants = self._mentions.constants
        if relation.schema == "public":
            return relation.name in constants or str(relation.oid) in constants
        return {relation.schema, relation.name} <= constants or str(relation.oid) in constants

    async def _own_relations(self) -> tuple[dict[str, Relation], dict[str, Relation]]:
        """The declared relations, and the other topics."""
        if not self._mentions.needs_relations:
            return {}, {}
        names = await self._session.topics()
        catalog = self._session.catalog
        declared = dict(_declared(catalog, self._session.settings.dialect, self._oids))
        hidden = {*(one.topic for one in catalog.sources.values() if one.view or one.is_plain_table), *map(unfolded, declared)}
        hidden.update(topic for database in catalog.databases.values() for topic in database.topics)
        hidden.update(table.topic for table in catalog.sources.values() if table.upstream)
        shown = [topic for topic in names if topic not in hidden and catalog.noun(topic.upper()) is None]
        return declared, {topic: Relation(self._oids.of(topic), topic, "topic") for topic in shown}

    async def _objects(
        self,
        own: Mapping[str, Relation],
        schemas: set[str],
        path: Sequence[str],
        followed: Sequence[Relation] = (),
        types: Sequence[DataType] = (),
    ) -> CatalogObjects:
        relations = [*(await self._with_sampled_columns(own, followed)).values(), *followed]
        for name, view in self._temporary.items() if self._mentions.needs_relations else ():
            columns = _described(view.columns, self._session.settings.dialect)
            oid = self._oids.of(f"pg_temp {name}")
            relations.append(Relation(oid, unfolded(name), "temporary view", "v", columns, view.text, schema="pg_temp"))
        return CatalogObjects(sorted(relations, key=lambda relation: relation.name), schemas, types, path)

    async def _with_sampled_columns(self, own: Mapping[str, Relation], followed: Sequence[Relation]) -> dict[str, Relation]:
        """Only the topics whose columns a query may read are sampled: those that it requires, or else all."""
        relations, words, required = dict(own), self._mentions.words, self._mentions.required
        if words.isdisjoint(("pg_attribute", "columns")):
            return relations
        wanted = [name for name, relation in own.items() if not required.isdisjoint(_spellings(relation))]
        others = {*map(unfolded, self._temporary), *(spelling for relation in followed for spelling in _spellings(relation))}
        if not wanted and required.isdisjoint(others):
            wanted = list(own)
        # Those that the query mentions come first, in case there are too many.
        wanted = sorted((name for name in wanted if not own[name].columns), key=lambda name: words.isdisjoint(_spellings(own[name])))
        for name in wanted[:SAMPLED_TOPICS_MAX]:
            try:
                columns = await source_columns(self._session, SourceRef(name, written=name))
                relations[name] = own[name]._replace(columns=_described(columns, self._session.settings.dialect))
            except SqlError as error:
                self.warnings.append(f"The columns of {own[name].name} are unknown: {error.message}")
        if (skipped := len(wanted) - SAMPLED_TOPICS_MAX) > 0:
            limit = f"one query samples at most {SAMPLED_TOPICS_MAX} topics"
            self.warnings.append(f"The columns of {skipped:,} topics are missing, because {limit}.")
        return relations


def _spellings(relation: Relation) -> tuple[str, ...]:
    return relation.name, f"{relation.schema}.{relation.name}", str(relation.oid)


def _declared(catalog: Catalog, dialect: Dialect, oids: Oids) -> Iterator[tuple[str, Relation]]:
    for name in sorted([*catalog.sources, *catalog.plain_views]):
        schema, shown = _schema_and_name(name)
        parents = [oids.of(_path(parent)) for parent in catalog.parents.get(name, ())]
        oid = oids.of(_path(name))
        if (view := catalog.plain_views.get(name)) is not None:
            yield name, Relation(oid, shown, "view", "v", _described(view.columns, dialect), view.definition, parents=parents)
            continue
        source = catalog.sources[name]
        names = {one.name: column_name(one, dialect) for one in source.visible_columns}
        indexes = [
            Index.on_columns(oids.of(f"index {one.name}"), unfolded(one.name), map(names.__getitem__, one.columns), is_unique=one.is_unique)
            for one in catalog.indexes_of(name)
        ]
        keys = []
        # A view's key can be NULL or hidden, and dbt would drop an index that its model does not list.
        if source.needs_every_key and source.view is None and all(key.name in names for key in source.schema.keys):
            key_names = [names[key.name] for key in source.schema.keys]
            indexes.append(Index.on_columns(oids.of(f"key {name}"), f"{shown}_pkey", key_names, is_unique=True, is_primary=True))
            keys.append(Key.of_primary(indexes[-1]))
        columns = () if source.window else star_columns(source) if dialect.is_standard else source.visible_columns
        relation = Relation(
            oid=oid,
            name=shown,
            comment=f"{source.noun} on topic {source.topic}",
            kind="m" if source.view else "r",
            columns=_described(columns, dialect, keys[0].described.columns if keys else ()),
            definition=source.view.definition if source.view else None,
            parents=parents,
            indexes=indexes,
            keys=keys,
            schema=schema,
        )
        yield name, relation


def source_schemas(catalog: Catalog) -> set[str]:
    """A database source is a schema, even without tables."""
    tables = [name for name, source in catalog.sources.items() if source.upstream]
    return {*map(unfolded, catalog.databases), *(_schema_and_name(name)[0] for name in tables)}


def _schema_and_name(name: str) -> tuple[str, str]:
    """Only the tables of a database source have a dot in their names."""
    schema, has_schema, table = name.partition(".")
    return (unfolded(schema), unfolded(table)) if has_schema else ("public", unfolded(name))


def _path(name: str) -> str:
    return ".".join(map(unfolded, name.split(".", 1)))


def _described(columns: Sequence[Column], dialect: Dialect, primary_key: Sequence[str] = ()) -> list[ColumnStructure]:
    described = []
    for column in columns:
        name, type_oid = column_name(column, dialect), postgres_type(column.type).oid
        comment = " ".join([*[str(column.type)] * is_document(column.type), *["KEY"] * (column.part == "key")])
        described.append(
            ColumnStructure(name, type_oid, type_modifier(column.type), is_required=name in primary_key, comment=comment or None)
        )
    return described
