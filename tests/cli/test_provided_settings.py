"""Config providers in contexts, and in the files of the SQL server and the mirror."""

import argparse

import pytest

from odradek.base.errors import SettingError
from odradek.cli.common.chosen_cluster import settings_of_context
from odradek.cli.mirror.file import add_flow_arguments, chosen_plan
from odradek.cli.sql.engine_options import read_settings


def of_context(path, text):
    path.write_text(f"[one]\nbootstrap.servers=a:1\n{text}")
    return settings_of_context("one", {"XDG_CONFIG_HOME": str(path.parents[1])})


def of_sql(path, text):
    path.write_text(text)
    return read_settings(path)


def of_mirror(path, text):
    path.write_text(text)
    add_flow_arguments(parser := argparse.ArgumentParser())
    return chosen_plan(parser.parse_args([str(path), "--from=a=a:1", "--to=b=b:1"])).flows[0].target.settings


@pytest.mark.parametrize("read", [of_context, of_sql, of_mirror])
def test_variable_is_resolved_or_rejected_when_providers_are_listed(read, tmp_path):
    path = tmp_path / "odradek/contexts.properties"
    path.parent.mkdir()
    (tmp_path / "password").write_text("s3\\cret\n")

    assert read(path, f"config.providers=dir\nsasl.password=${{dir:{tmp_path}:password}}")["sasl.password"] == "s3\\cret"
    assert read(path, "sasl.password=${env:LITERAL}")["sasl.password"] == "${env:LITERAL}"
    for variable, message in (("${env:NOT_SET}", "no variable NOT_SET"), ("${evn:HOME}", "does not list")):
        with pytest.raises(SettingError, match=f"sasl.password: .*{message}"):
            read(path, f"config.providers=env\nsasl.password={variable}")
