"""Shows the tables and views of a connection's home source as its database does, as far as the user may see them.

Before release 0.6, such a session listed the source's schemas as `shop` and `shop_sales`, along with all other sources and topics. A query
that asks for one of those by name still finds it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import final

from odradek.base.sql_labels import unfolded
from odradek.changes.catalog import CatalogIndex, CatalogTable, CatalogView
from odradek.changes.structure import ColumnStructure, ConstraintKind, DataType, Structure
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.serving.postgres.home_source import HomeSource
from odradek.sql.serving.postgres.search_path import SearchPath
from odradek.sql.serving.postgres.system_catalog.catalog_objects import Index, Key, Oids, Relation, SequenceRelation


@final
class SchemaNames:
    """The names that one statement sees for the schemas of its home source. `asked` has the lower-case ones that it asks for."""

    def __init__(self, home: HomeSource, asked: Collection[str]) -> None:
        database = self._database = home.database
        self._own = {released_schema(database, schema): self.in_database(schema) for schema in home.schemas}
        self._asked = set(asked) - {name.lower() for name in self._own.values()}

    @property
    def asked_released(self) -> set[str]:
        """The released names of the source's own schemas that the statement asks for."""
        return set(filter(self.is_asked, self._own))

    def in_database(self, schema: str) -> str:
        """A MySQL database is `public` here."""
        return "public" if schema == self._database.url.default_schema else schema

    def shown(self, released: str) -> str:
        """For any schema of the search path."""
        return released if self.is_asked(released) else self._own.get(released, released)

    def is_asked(self, released: str) -> bool:
        return released.lower() in self._asked

    def of(self, schema: str) -> str:
        return self.shown(released_schema(self._database, schema))


def shown_schemas(path: SearchPath, names: SchemaNames | None = None) -> list[str]:
    """The search path, as `current_schemas` returns it."""
    if path.home is None:
        return path.schemas
    names = names or SchemaNames(path.home, path.written_schemas)
    return list(dict.fromkeys(map(names.shown, path.schemas)))


def released_schema(database: DatabaseSource, schema: str) -> str:
    return unfolded(database.table_name(schema, "").partition(".")[0])


@final
class SourceRelations:
    """`catalog` is what the user sees."""

    def __init__(self, home: HomeSource, catalog: Catalog, names: SchemaNames) -> None:
        self._database, self._owner, self._names = home.database, home.owner, names
        # By the name under which each is declared.
        self.tables = {table.name: described for table in catalog.tables_of(home.database.name) if (described := home.described(table))}
        self._views = [view for view in home.published.views.values() if home.sees(view)]
        self._sequences = list(filter(home.sees_sequence, home.published.sequences.values()))

    @property
    def schemas(self) -> set[str]:
        return {self._names.of(relation.schema) for relation in self._described} | {self._names.of(self._database.url.default_schema)}

    @property
    def _described(self) -> list[CatalogTable | CatalogView]:
        return [*self.tables.values(), *self._views]

    @property
    def types(self) -> Iterator[DataType]:
        return (described for relation in self._described if relation.structure for described in relation.structure.types)

    @property
    def warnings(self) -> list[str]:
        omissions = [(relation.collection, relation.structure.omission) for relation in self._described if relation.structure]
        return [f"The {omission} of {name} are missing, because they are too large." for name, omission in omissions if omission]

    def relations(self, declared: Mapping[str, Relation], oids: Oids) -> list[Relation]:
        """`declared` has each table as a session of another database sees it."""
        tables = {table.collection: self._table(table, declared[name], oids) for name, table in self.tables.items()}
        described = {table.collection: table for table in self.tables.values()}
        linked = [_with_links(relation, described[collection], described, tables) for collection, relation in tables.items()]
        return linked + [self._view(view, tables, oids) for view in self._views]

    def unowned_sequences(self, oids: Oids) -> list[SequenceRelation]:
        found = []
        for sequence in self._sequences:
            oid = oids.of(f"{self._database.name} sequence {sequence.collection}")
            found.append(SequenceRelation(oid, self._names.of(sequence.schema), sequence.options, principal=self._owner))
        return found

    def _named(self, relation: Relation, described: CatalogTable | CatalogView) -> Relation:
        schemas = self._names.in_database(described.schema), released_schema(self._database, described.schema)
        aliases = [f"{schema}.{described.name}" for schema in schemas]
        return relation._replace(name=described.name, schema=self._names.of(described.schema), aliases=aliases)

    def _table(self, table: CatalogTable, declared: Relation, oids: Oids) -> Relation:
        structure = table.structure
        if structure is None or not structure.columns:
            return self._named(declared, table)
        by_name = {column.name: column for column in _usable_columns(structure)}
        columns = [_merged(column, by_name.get(column.name)) for column in declared.columns]
        names = {"", *(column.name for column in columns)}
        indexes = {
            index.name: Index(oids.of(f"{declared.oid} {index.name}"), _with_own_name(index, table))
            for index in table.indexes
            if names >= {*index.included, *(column.name for column in index.columns)} and (index.definition or not index.has_expressions)
        }
        keys = []
        for constraint in structure.constraints:
            index = None if constraint.kind in (ConstraintKind.FOREIGN_KEY, ConstraintKind.CHECK) else indexes.get(constraint.name)
            if index is not None and index.described.name != constraint.name:
                keys.append(Key.of_primary(index))
            elif names.issuperset(constraint.columns):
                keys.append(Key(index.oid if index else oids.of(f"{declared.oid} constraint {constraint.name}"), constraint))
        added = [index for index in declared.indexes if not index.described.is_primary]
        return self._named(declared, table)._replace(
            comment=structure.comment,
            kind="p" if structure.is_partitioned else "r",
            columns=columns,
            indexes=[*indexes.values(), *added],
            keys=keys,
            sequences={column.name: oids.of(f"{declared.oid} sequence {column.name}") for column in columns if column.sequence},
        )

    def _view(self, view: CatalogView, tables: Mapping[str, Relation], oids: Oids) -> Relation:
        followed = self._database.tables
        is_shared = view.tables and not view.reads_others and all(collection in followed for collection in view.tables)
        topics = {followed[collection].topic for collection in view.tables if collection in followed}
        topics.update(topic for collection in view.tables if collection in tables for topic in tables[collection].read_topics)
        relation = Relation(
            oid=oids.of(f"{self._database.name} view {view.collection}"),
            name=view.name,
            comment=view.structure.comment,
            kind="m" if view.is_materialized else "v",
            columns=[column for column in _usable_columns(view.structure) if column.type_oid],
            definition=view.definition or None,
            pretty_definition=view.pretty_definition or None,
            parents=[tables[collection].oid for collection in view.tables if collection in tables],
            owner=self._owner,
            read_topics=sorted(topics),
            private_to=frozenset() if is_shared else frozenset([self._owner]),
        )
        return self._named(relation, view)


def _usable_columns(structure: Structure) -> Sequence[ColumnStructure]:
    known = {0, *(described.oid for described in structure.types)}
    return [column for column in structure.columns if column.type_oid in known]


def _merged(declared: ColumnStructure, described: ColumnStructure | None) -> ColumnStructure:
    """MySQL's columns keep the types that they have in results."""
    if described is None:
        return declared
    if described.type_oid:
        return described
    return ColumnStructure(declared.name, declared.type_oid, declared.modifier, is_required=described.is_required)


def _with_own_name(index: CatalogIndex, table: CatalogTable) -> CatalogIndex:
    """MySQL calls every primary key PRIMARY."""
    if index.is_primary and not index.definition:
        return CatalogIndex(f"{table.name}_pkey", index.columns, is_unique=True, is_primary=True)
    return index


def _with_links(relation: Relation, table: CatalogTable, described: Mapping[str, CatalogTable], tables: Mapping[str, Relation]) -> Relation:
    """A foreign key would reveal its target, so it is omitted unless the user sees that."""
    keys = []
    for key in relation.keys:
        reference = key.described.references
        if reference is None:
            keys.append(key)
            continue
        target = tables.get(f"{reference.schema}.{reference.table}")
        if target is not None and {column.name for column in target.columns}.issuperset(reference.columns):
            keys.append(key._replace(target_oid=target.oid))
    descendants = [name for name in table.children if name in tables]
    indirect = {name for descendant in descendants for name in described[descendant].children}
    return relation._replace(keys=keys, children=[tables[name].oid for name in descendants if name not in indirect])
