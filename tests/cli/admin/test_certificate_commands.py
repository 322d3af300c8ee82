"""`odradek certificate ...`: what it makes lets a client of `ssl` in, and nobody else."""

from __future__ import annotations

import json
import re
import ssl
from pathlib import Path

import pytest

from odradek.cli.problems import ExitCode
from odradek.config.properties import parse_properties
from tests.support.shell_line import run_line


@pytest.fixture(autouse=True)
def workplace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def meets(node: str, user: str | None, trusted: str, host: str) -> str:
    """Have a client and a node greet each other in memory; the name that the node knows the client by."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(node)
    server.load_verify_locations(trusted)
    server.verify_mode = ssl.CERT_REQUIRED
    client = ssl.create_default_context(cafile=trusted)
    if user is not None:
        client.load_cert_chain(user)
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(to_client, to_server, server_hostname=host), server.wrap_bio(to_server, to_client, server_side=True)]
    for _ in range(4):
        for end in ends:
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
    subject = (ends[1].getpeercert() or {})["subject"]
    return str(subject[0][0][1])


def test_node_and_user_know_each_other_by_their_certificates(tmp_path: Path) -> None:
    node = run_line("odradek certificate create node1 --host node1.example,10.0.0.7 --host localhost")
    user = run_line("odradek certificate create alice")
    stranger = run_line("odradek certificate create alice --dir elsewhere")
    settings = parse_properties(user.out)
    trusted = settings["ssl.truststore.location"]

    assert [one.code for one in (node, user, stranger)] == [ExitCode.DONE] * 3
    assert settings == {"security.protocol": "SSL"} | {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(tmp_path / "certificates/alice.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(tmp_path / "certificates/certificate.pem"),
    }
    for host in ("node1.example", "10.0.0.7", "localhost"):
        assert meets("certificates/node1.pem", "certificates/alice.pem", trusted, host) == "alice"
    with pytest.raises(ssl.SSLCertVerificationError, match=r"not valid for 'node2\.example'"):
        meets("certificates/node1.pem", "certificates/alice.pem", trusted, "node2.example")
    with pytest.raises(ssl.SSLError):
        meets("certificates/node1.pem", "elsewhere/alice.pem", trusted, "localhost")
    assert {path.name: path.stat().st_mode & 0o77 for path in Path("certificates").iterdir() if path.name != "certificate.pem"} == {
        "authority.pem": 0,
        "alice.pem": 0,
        "node1.pem": 0,
    }


def test_show_says_whom_certificates_are_for_in_both_formats() -> None:
    Path("secret").write_text("a long secret\n")
    assert run_line("odradek certificate create n --host ::1,n.example --valid 10d --pkcs12 --password-file secret").code == 0

    shown = run_line("odradek certificate show certificates/n.pem certificates/n.p12 --password-file secret -o json")

    rows = [json.loads(line) for line in shown.out.splitlines()]
    assert [(row["file"][-3:], re.sub(r"[0-9a-f]{8}$", "X", row["subject"]), row["hosts"], row["days_left"]) for row in rows] == [
        ("pem", "CN=n", "n.example, ::1", 9),
        ("pem", "CN=odradek authority X", None, 3649),
        ("p12", "CN=n", "n.example, ::1", 9),
        ("p12", "CN=odradek authority X", None, 3649),
    ]


def test_certificate_is_renewed_only_when_that_is_wanted() -> None:
    Path("certificates").mkdir()
    dry = run_line("odradek certificate create alice --dry-run -o json")
    assert (json.loads(dry.out)["result"], list(Path("certificates").iterdir())) == ("would be created", [])
    assert run_line("odradek certificate create alice").code == ExitCode.DONE
    before, authority = (Path("certificates", name).read_text() for name in ("alice.pem", "certificate.pem"))

    refused = run_line("odradek certificate create alice")
    assert (refused.code, Path("certificates/alice.pem").read_text()) == (ExitCode.REFUSED, before)
    assert "add --replace to renew it" in refused.err

    assert run_line("odradek certificate create alice --replace").code == ExitCode.DONE
    assert Path("certificates/alice.pem").read_text() != before
    assert Path("certificates/certificate.pem").read_text() == authority


@pytest.mark.parametrize(
    ("words", "code", "complaint"),
    [
        ("create ../alice", ExitCode.WRONG_USAGE, "'../alice' is not a valid name"),
        ("create authority", ExitCode.WRONG_USAGE, "'authority' is not a valid name"),
        ("create n --host https://n.example:9092", ExitCode.WRONG_USAGE, "omit the protocol and port"),
        ("create n --password-stdin", ExitCode.WRONG_USAGE, "a password applies only to --pkcs12"),
        ("create n --dir broken", ExitCode.REFUSED, "cannot sign with "),
        ("create n --dir broken/authority.pem", ExitCode.REFUSED, "cannot be used: file exists"),
        ("show broken/authority.pem", ExitCode.REFUSED, "is neither a PEM certificate"),
        ("show nothing.pem", ExitCode.REFUSED, "nothing.pem cannot be read: no such file"),
    ],
)
def test_command_says_why_when_it_makes_nothing(words: str, code: ExitCode, complaint: str) -> None:
    Path("broken").mkdir()
    Path("broken/authority.pem").write_text("nothing")

    ran = run_line(f"odradek certificate {words}")

    assert (ran.code, ran.out) == (code, "")
    assert complaint in ran.err
