"""uv installs from the sources that pip is configured with."""

import pytest

from tools.install import uv_variables


def test_uv_gets_the_settings_in_pips_order_of_precedence(tmp_path):
    listed = [
        ":env:.index-url='https://first.example/simple?a=b'",
        f":env:.find-links='{tmp_path} {tmp_path}/missing https://wheels.example'",
        "download.cert='/other.pem'",
        "global.cert='/ca.pem'",
        "global.index-url='https://second.example'",
        "global.timeout='5'",
        r"install.trusted-host='\na.example\nb.example'",
    ]

    assert uv_variables("\n".join(listed)) == {
        "UV_INDEX_URL": "https://first.example/simple?a=b",
        "UV_FIND_LINKS": f"{tmp_path},https://wheels.example",
        "SSL_CERT_FILE": "/ca.pem",
        "UV_INSECURE_HOST": "a.example b.example",
    }


@pytest.mark.parametrize("line", [":env:.no-index='1'", "global.proxy='http://proxy.example'", "install.require-hashes='true'"])
def test_uv_is_not_used_when_it_would_ignore_a_setting(line):
    assert uv_variables(line) is None
