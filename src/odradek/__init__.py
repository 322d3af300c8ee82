from odradek.base.source_finder import choose_module_kind

__version__ = "0.8.0"

choose_module_kind()
