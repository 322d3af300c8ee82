from odradek.base.source_finder import choose_module_kind

choose_module_kind()
