"""A realm of Kerberos for tests: its server runs on loopback, with the keys of `kafka/localhost` and of `anna`.

A machine without MIT Kerberos has none; `make_realm` skips the test with the reason.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import Deadline

REALM: Final = "ODRADEK.TEST"
SERVICE: Final = f"kafka/localhost@{REALM}"
USER: Final = "anna"


@dataclass(frozen=True, slots=True)
class Realm:
    """`environment` makes the realm known to a process, and gives it the keys of `anna`."""

    directory: Path
    environment: Mapping[str, str]

    @property
    def configuration(self) -> Path:
        return self.directory / "krb5.conf"

    def login_module(self, principal: str) -> str:
        """Java's notation for whoever has the keys of `principal`."""
        keytab = self.directory / f"{principal.partition('/')[0].partition('@')[0]}.keytab"
        return (
            f'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}";'
        )


@contextmanager
def make_realm(directory: Path) -> Iterator[Realm]:
    make, administer, serve = (_program(name) for name in ("kdb5_util", "kadmin.local", "krb5kdc"))
    port = free_port()
    (directory / "krb5.conf").write_text(f"""
[libdefaults]
    default_realm = {REALM}
    dns_lookup_kdc = false
    dns_lookup_realm = false
    dns_canonicalize_hostname = false
    rdns = false
    udp_preference_limit = 1
[realms]
    {REALM} = {{
        kdc = 127.0.0.1:{port}
    }}
""")
    (directory / "kdc.conf").write_text(f"""
[kdcdefaults]
    kdc_listen = 127.0.0.1:{port}
    kdc_tcp_listen = 127.0.0.1:{port}
[realms]
    {REALM} = {{
        database_name = {directory}/principal
        key_stash_file = {directory}/stash
    }}
""")
    own = {
        "KRB5_CONFIG": str(directory / "krb5.conf"),
        "KRB5_KDC_PROFILE": str(directory / "kdc.conf"),
        "KRB5CCNAME": f"FILE:{directory}/tickets",
        "KRB5_CLIENT_KTNAME": str(directory / f"{USER}.keytab"),
    }
    environment = {**os.environ, **own}

    def run(*command: str) -> None:
        subprocess.run(command, env=environment, check=True, capture_output=True)

    run(make, "create", "-s", "-r", REALM, "-P", "of the test")
    for principal, keytab in ((SERVICE, "kafka.keytab"), (f"{USER}@{REALM}", f"{USER}.keytab")):
        run(administer, "-r", REALM, "-q", f"addprinc -randkey {principal}")
        run(administer, "-r", REALM, "-q", f"ktadd -k {directory}/{keytab} {principal}")
    server = subprocess.Popen([serve, "-n", "-r", REALM], env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        _await_port(port, server)
        yield Realm(directory, own)
    finally:
        server.terminate()
        server.wait()


def _program(name: str) -> str:
    """One of Kerberos' programs; Debian has those of servers outside the usual path."""
    found = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin:/sbin")
    if found is None:
        pytest.skip(f"{name} is not installed (Debian: krb5-kdc, krb5-admin-server)")
    return found


def _await_port(port: int, server: subprocess.Popen[bytes]) -> None:
    deadline = Deadline()
    while True:
        try:
            socket.create_connection(("127.0.0.1", port), timeout=1).close()
            return
        except OSError:
            assert server.poll() is None, "the server of the tickets has ended"
            assert deadline.is_ahead, "the server of the tickets does not listen"
            time.sleep(0.02)
