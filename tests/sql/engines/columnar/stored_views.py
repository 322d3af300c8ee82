"""A view's writer and its indexes, in one thread and without Kafka."""

from odradek.sql.engines.columnar.block_files import CopyDirectory, FileBudget
from odradek.sql.engines.columnar.checkpoints import save_view
from odradek.sql.engines.columnar.differences import difference
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder
from odradek.sql.engines.columnar.view_writer import ViewWriter
from odradek.sql.engines.views.plan import ROW_ID, Input, ResultStep
from odradek.sql.engines.views.relations import Variable
from odradek.sql.engines.views.sources import declared
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import Source, ViewInfo
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.runtime.circuits.inputs import ViewInput


class StoredView:
    """The view V. `types` is by column, and its first `key_width` columns are the key. None means that rows can repeat."""

    def __init__(self, path, types, key_width):
        self.path, self.types, self.now_s = path, types, 0
        columns = tuple(Column(name, types[name], "key" if number < (key_width or 0) else "value") for number, name in enumerate(types))
        schema = Schema(columns if key_width else (*columns, Column(ROW_ID, STRING, "key")))
        self.source = Source("V", "TABLE", schema, "V", FormatSpec("JSON"), FormatSpec("JSON"), view=ViewInfo("", columns))
        variables = [Variable(name, number=number, type=types[name]) for number, name in enumerate(types)]
        rows = Input([], variables, len(types) if key_width is None else key_width, is_local=True, is_append_only=False)
        self.step = ResultStep([rows], variables, is_unique=key_width is not None, is_ordered=False)
        self.names = [column.name for column in (*schema.keys, *schema.values)]
        self.open()

    def open(self):
        self.builds = []
        self.directory = CopyDirectory(self.path, FileBudget(1 << 30))
        catalog = Catalog({"V": self.source})
        builder = IndexBuilder(lambda: catalog, now_s=lambda: self.now_s)
        builder.submit = self.builds.append
        self.writer = ViewWriter(self.source, self.step, self.directory, builder)
        loaded = self.writer.load()
        return loaded and loaded.note

    def save(self, note):
        save_view(self.directory, self.writer.image(), note, {})

    def close(self):
        self.writer.close()
        self.directory.close()

    def settle(self):
        while self.builds:
            self.builds.pop(0)()
        self.writer.commit_indexes()

    def new_input(self):
        return ViewInput(declared(self.source), self.types)

    def rows(self, *other_names):
        return [new for page in difference(None, self.writer.snapshot).pairs([*self.names, *other_names]) for _, new in page]
