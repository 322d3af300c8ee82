"""Rewrites a parsed catalog query for DuckDB. Only the catalog's tables, and functions that sqlglot or `catalog_functions` know, remain."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final, final

from sqlglot import ErrorLevel, exp

from odradek.sql.serving.postgres.system_catalog.catalog_functions import CatalogFunctions
from odradek.sql.serving.postgres.system_catalog.catalog_parsing import function_name, is_always_empty, table_name, uncast, unsupported
from odradek.sql.serving.postgres.system_catalog.catalog_tables import TABLE_NAMES, VECTOR_COLUMNS, stored_name
from odradek.sql.serving.postgres.wire.parameter_values import text_items

_ALIAS_TYPES: Final = ("regclass", "regtype", "regnamespace")
_TYPES: Final = {"oid": "BIGINT", **dict.fromkeys(("name", "char", "regproc", *_ALIAS_TYPES), "TEXT")}
_SAME_IN_DUCKDB: Final = ("unnest", "generate_subscripts", "cardinality", "octet_length")
_RESULT_COLUMNS: Final = {"pg_get_keywords": "word", "pg_partition_ancestors": "relid"}
_NAME_FUNCTIONS: Final = ("format", "quote_ident", "concat", "pg_get_serial_sequence")


def _call(name: str, *arguments: Any) -> exp.Anonymous:
    return exp.Anonymous(this=name, expressions=list(arguments))


def _now() -> exp.Anonymous:
    return _call("make_timestamp", _call("epoch_us", _call("now")))


@final
class CatalogTranslation:
    """`text` is the query in DuckDB's syntax, and `tables` has the catalog tables that it reads. Raises PostgresError."""

    def __init__(self, tree: exp.Query, functions: CatalogFunctions, empty_tables: set[str], constraint_kinds: Collection[str]) -> None:
        self.tables: set[str] = set()
        self._functions = functions
        self._ctes = {cte.alias for cte in tree.find_all(exp.CTE)}
        root = exp.Paren(this=tree)
        # Queries about triggers and foreign keys use many functions that DuckDB lacks, but they have no rows to apply them to.
        for select in list(root.find_all(exp.Select)):
            if is_always_empty(select, empty_tables - self._ctes, constraint_kinds):
                select.replace(_without_rows(select))
        for cast in root.find_all(exp.Cast):
            cast.meta["type"], cast.meta["is_from_name"] = _type_name(cast.to), _is_name(cast.this)
        for node in reversed(list(root.bfs())):
            if (rewritten := self._rewritten(node)) is not None:
                node.replace(rewritten)
        self.text: str = root.this.sql(dialect="duckdb", identify=True, comments=False, unsupported_level=ErrorLevel.RAISE)

    def _rewritten(self, node: Any) -> Any:
        match node:
            case exp.Table() | exp.Lateral() if isinstance(node.this, exp.Func):
                return self._table_function(node)
            case exp.Lateral() if not isinstance(node.this, exp.Query):
                raise unsupported("a qualified function in FROM")
            case exp.Table():
                self._rename_table(node)
            case exp.CurrentTimestamp() | exp.CurrentDate():
                return exp.cast(_now(), "DATE") if isinstance(node, exp.CurrentDate) else _now()
            case exp.Bracket() if _is_vector(node.this):
                return _call("list_extract", node.this, _written_subscript(node) + 1)
            case exp.EQ() | exp.NEQ() if node.left.name in ("typreceive", "typsend") and node.right.is_int:
                # A function compares with an OID as well as with a name.
                node.set("expression", exp.Literal.string(node.right.name))
            case exp.CTE():
                node.args["alias"].set("this", exp.to_identifier(f"cte {node.alias}"))
            case exp.Column():
                node.set("db", None)
            case exp.Anonymous() if function_name(node) == "to_regclass" and _is_result_column(node):
                # Elsewhere it is an OID, but PostgreSQL prints it as a name.
                return self._function("regclass_name", node.expressions)
            case exp.Anonymous() if not _is_relation(node):
                return self._function(function_name(node), node.expressions)
            case exp.Cast() if node.meta["type"] in _ALIAS_TYPES:
                return self._function(f"to_{node.meta['type']}" if node.meta["is_from_name"] else f"{node.meta['type']}_name", [node.this])
            case exp.Cast() if node.meta["type"] == "regproc" and node.this.is_string:
                return exp.Literal.string(node.this.name.removeprefix("pg_catalog."))
            case exp.Cast() if _is_vector(node.this) and node.to.is_type(*exp.DataType.TEXT_TYPES):
                return _call("array_to_string", node.this, exp.Literal.string(" "))
            case exp.Cast() if node.to.is_type("array"):
                node.set("this", _array(node.this))
            case exp.DataType() if _type_name(node) in _TYPES:
                return exp.DataType.build(_TYPES[_type_name(node)])
            case exp.Any() | exp.All() if not isinstance(node.this, exp.Query):
                node.set("this", exp.select(_call("unnest", _array(node.this))).subquery(copy=False))
            case exp.Like() | exp.ILike() if not isinstance(node.parent, exp.Escape):
                return exp.Escape(this=node.copy(), expression=exp.Literal.string("\\"))
        return None

    def _rename_table(self, table: exp.Table) -> None:
        """Prefixes keep every name away from DuckDB's own views and from its scans of files."""
        name = table_name(table)
        if name not in self._ctes and name not in TABLE_NAMES:
            raise unsupported(f"no such table: {name}")
        self.tables |= {name} - self._ctes
        table.set("alias", table.args.get("alias") or exp.TableAlias(this=exp.to_identifier(table.name)))
        table.set("db", None)
        table.set("this", exp.to_identifier(f"cte {name}" if name in self._ctes else stored_name(name)))

    def _table_function(self, table: Any) -> exp.Subquery:
        """Select the function in a subquery, where it cannot be one of DuckDB's table functions."""
        call, name = table.this, function_name(table.this)
        has_ordinality = table.args.get("ordinality")
        if table.args.get("joins") or (has_ordinality and name != "unnest"):
            raise unsupported(f"this use of {name} in FROM")
        if name == "unnest":
            # Several arrays become several columns.
            arrays = list(map(_array, call.expressions))
            values = [_call(name, array) for array in arrays]
        else:
            values = [self._function(name, call.expressions) if isinstance(call, exp.Anonymous) else call]
        column = _RESULT_COLUMNS.get(name) or table.alias or name
        select = exp.select(*(exp.alias_(value, column, quoted=True) for value in values))
        if has_ordinality:
            length = _call("greatest", *(_call("len", array.copy()) for array in arrays))
            select = select.select(exp.alias_(_call("unnest", _call("generate_series", exp.convert(1), length)), "ordinality", quoted=True))
        return exp.Subquery(this=select, alias=table.args.get("alias") or exp.TableAlias(this=exp.to_identifier(name)))

    def _function(self, name: str, arguments: list[Any]) -> Any:
        match name, arguments:
            case "generate_series", _:
                return _call("unnest", _call(name, *arguments))
            case "generate_subscripts", [array, _] if _is_vector(array):
                return exp.paren(_call(name, *arguments) - 1)
            case "_pg_expandarray", [array]:
                fields = {"x": _call("unnest", array.copy()), "n": _call("generate_subscripts", array, exp.convert(1))}
                return exp.Struct(expressions=[exp.PropertyEQ(this=exp.to_identifier(key), expression=one) for key, one in fields.items()])
            case "all", [array]:
                return exp.All(this=exp.select(_call("unnest", _array(array))).subquery(copy=False))
            case "array_upper" | "array_lower", [array, dimension] if dimension.name == "1":
                upper = _call("nullif", _call("len", array), exp.convert(0))
                return exp.paren((upper if name == "array_upper" else _call("sign", upper)) - int(_is_vector(array)))
            case "clock_timestamp" | "statement_timestamp", []:
                return _now()
            case "age", [_, _]:
                return _call(name, *arguments)
            case ("pg_get_keywords", []) | ("pg_partition_ancestors", [_]):
                return _call("unnest", self._functions.call(name, arguments))
            case "json_build_object", _:
                return _call("json_object", *arguments)
        return _call(name, *arguments) if name in _SAME_IN_DUCKDB else self._functions.call(name, arguments)


def _without_rows(select: exp.Select) -> exp.Select:
    """Return a SELECT with the same column names. It keeps its sources only if a star needs them."""
    items = (one if one.is_star else exp.alias_(exp.null(), one.output_name, quoted=True) for one in select.expressions)
    result = exp.select(*items).where("false")
    for part in ("with_", "from_", "joins") if select.is_star else ():
        result.set(part, select.args.get(part))
    return result


def _is_vector(node: Any) -> bool:
    """The JDBC driver renames `indoption` to `i_indoption`."""
    return isinstance(node, exp.Column) and node.name.endswith(VECTOR_COLUMNS)


def _written_subscript(node: exp.Bracket) -> Any:
    """sqlglot lowers the subscripts that it knows to be integers by one, and restores them when it writes the query."""
    return exp.apply_index_offset(node.this, node.expressions, 1)[0]


def _is_relation(call: exp.Anonymous) -> bool:
    return isinstance(call.parent, exp.Table | exp.Lateral) and call.arg_key == "this"


def _is_result_column(node: Any) -> bool:
    """Whether it is a whole item of the outermost SELECT."""
    item = node.parent if isinstance(node.parent, exp.Alias) else node
    return item.arg_key == "expressions" and isinstance(item.parent, exp.Select) and item.parent.depth == 1


def _type_name(data_type: Any) -> str:
    return str(data_type.sql(dialect="postgres")).strip('"').lower()


def _is_name(operand: Any) -> bool:
    """A cast such as `::regclass` turns a name into its OID, and an OID into its name."""
    operand = uncast(operand)
    if isinstance(operand, exp.Column):
        return operand.name.endswith("name")
    is_call = isinstance(operand, exp.Func) and function_name(operand) in _NAME_FUNCTIONS
    return is_call or operand.is_string or isinstance(operand, exp.DPipe | exp.Null)


def _array(node: Any) -> Any:
    """Read the text `{a,b}` as an array."""
    if not (inner := uncast(node)).is_string:
        return node
    return exp.Array(expressions=[exp.convert(None if item is None else item.decode()) for item in text_items(inner.name)])
