"""Starts the name of each new file with its table's UUID, so that `orphan_files` never deletes one of another table or engine."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, final

from pyiceberg.io.pyarrow import PyArrowFileIO
from pyiceberg.partitioning import PartitionKey
from pyiceberg.table import Table, TableProperties
from pyiceberg.table.locations import LocationProvider, load_location_provider
from pyiceberg.typedef import Properties

from odradek.tables.durable_file_io import DurableFileIO

_PROVIDER: Final = TableProperties.WRITE_PY_LOCATION_PROVIDER_IMPL
_PREFIX: Final = "odradek.file-name-prefix"
_WRAPPED_PROVIDER: Final = "odradek.wrapped-location-provider"


def name_prefix(table: Table) -> str:
    return f"odradek-{table.metadata.table_uuid.hex}-"


def naming_properties(table: Table) -> dict[str, str]:
    """The table properties that make pyiceberg use these names. They must not be committed."""
    wrapped = table.properties.get(_WRAPPED_PROVIDER, table.properties.get(_PROVIDER, ""))
    return {_PROVIDER: f"{__name__}.{PrefixedLocations.__name__}", _PREFIX: name_prefix(table), _WRAPPED_PROVIDER: wrapped}


def locations(table: Table) -> PrefixedLocations:
    return PrefixedLocations(table.location(), table.properties | naming_properties(table))


def listable_io(table: Table) -> PyArrowFileIO | None:
    """`FileIO` cannot list files, so this returns None unless the table uses Arrow's file systems."""
    io = table.io.arrow if isinstance(table.io, DurableFileIO) else table.io
    return io if isinstance(io, PyArrowFileIO) else None


def cleanup_can_find(table: Table, paths: Iterable[str]) -> bool:
    """Whether `orphan_files` would recognize all these files once no snapshot references them."""
    if listable_io(table) is None:
        return False
    provider = locations(table)
    roots = (f"{provider.data_path}/", f"{provider.metadata_path}/")
    prefix = name_prefix(table)
    return all(path.startswith(roots) and prefix in path.rpartition("/")[2] for path in paths)


@final
class PrefixedLocations(LocationProvider):  # type: ignore[misc]
    """Wraps the table's own location provider."""

    def __init__(self, table_location: str, table_properties: Properties) -> None:
        super().__init__(table_location, table_properties)
        self._prefix = table_properties[_PREFIX]
        self._wrapped = load_location_provider(table_location, table_properties | {_PROVIDER: table_properties[_WRAPPED_PROVIDER]})

    def new_data_location(self, data_file_name: str, partition_key: PartitionKey | None = None) -> str:
        return str(self._wrapped.new_data_location(self._prefix + data_file_name, partition_key))

    def new_metadata_location(self, metadata_file_name: str) -> str:
        return str(self._wrapped.new_metadata_location(self._prefix + metadata_file_name))
