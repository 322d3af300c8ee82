"""Apache Kafka's own tools at our listeners with TLS and logins: passwords, rights, quotas and tokens that they set there count."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.broker.authentication.secured_node import PASSWORD, addresses, jaas, secured_settings
from tests.support import reference_kafka, tool_server
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess

LISTENERS = ("SASL_SSL", "SSL")
ACLS, TOKENS, TOPICS = (f"org.apache.kafka.tools.{name}Command" for name in ("Acl", "DelegationToken", "Topic"))
CONFIGS = "org.apache.kafka.tools.ConfigCommand"


def java_properties(path: Path, **settings: str) -> str:
    """A file for `--command-config`."""
    lines = [f"{name.replace('_', '.')}={value.replace(chr(92), chr(92) * 2)}" for name, value in settings.items()]
    path.write_text("\n".join(lines) + "\n")
    return str(path)


def test_tools_of_kafka_look_after_passwords_rights_quotas_and_tokens(tmp_path: Path) -> None:
    reason = reference_kafka.missing_reason()
    if reason:
        pytest.skip(reason)
    authority = Authority()
    trusted = authority.write(tmp_path / "trusted.pem")
    settings = secured_settings(LISTENERS) | {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "ssl.keystore.location": authority.issue().write(tmp_path / "node.pem"),
        "ssl.truststore.location": trusted,
        "ssl.client.auth": "required",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:anna;User:ANONYMOUS",
        "delegation.token.secret.key": "known to all nodes",
    }
    tls = {"ssl_truststore_type": "PEM", "ssl_truststore_location": trusted}

    def with_login(name: str, mechanism: str, module: str, **login: str) -> str:
        path = tmp_path / name
        return java_properties(path, **tls, security_protocol="SASL_SSL", sasl_mechanism=mechanism, sasl_jaas_config=jaas(module, **login))

    by_anna = with_login("anna", "PLAIN", "plain.PlainLoginModule", username="anna", password=PASSWORD)
    by_carl = with_login("carl", "SCRAM-SHA-512", "scram.ScramLoginModule", username="carl", password="carl-secret")
    own = authority.issue("carl").write(tmp_path / "carl.pem")
    by_certificate = java_properties(tmp_path / "tls", security_protocol="SSL", **tls, ssl_keystore_type="PEM", ssl_keystore_location=own)

    with NodeInProcess(settings) as node:
        at = addresses(node, LISTENERS)

        def said(tool: str, login: str, words: str) -> str:
            address = at["SSL"] if login == by_certificate else at["SASL_SSL"]
            ran = tool_server.shared().run(tool, ["--bootstrap-server", address, "--command-config", login, *words.split()])
            return ran.text + ran.errors

        password = "SCRAM-SHA-512=[iterations=4096,password=carl-secret]"
        changed = said(CONFIGS, by_anna, f"--entity-type users --entity-name carl --alter --add-config {password}")
        assert "Completed updating config for user carl." in changed
        assert "Authorization failed" in said(TOPICS, by_carl, "--create --topic made-by-carl")
        entered = said(
            ACLS, by_anna, "--add --allow-principal User:carl --allow-principal User:CN=carl --operation All --topic made-by-carl"
        )
        assert "(principal=User:carl, host=*, operation=ALL, permissionType=ALLOW)" in entered
        assert "Created topic made-by-carl." in said(TOPICS, by_carl, "--create --topic made-by-carl")
        assert "made-by-carl" in said(TOPICS, by_certificate, "--list")

        quota = "--entity-type clients --entity-name reporting"
        assert "Completed updating config" in said(CONFIGS, by_anna, f"{quota} --alter --add-config consumer_byte_rate=1000")
        assert "consumer_byte_rate=1000.0" in said(CONFIGS, by_anna, f"{quota} --describe")

        made = said(TOKENS, by_carl, "--create --max-life-time-period -1 --renewer-principal User:anna")
        token, hmac, owner = made.splitlines()[-1].split()[:3]
        assert owner == "User:carl"
        by_token = with_login("token", "SCRAM-SHA-512", "scram.ScramLoginModule", username=token, password=hmac, tokenauth="true")
        assert "made-by-carl" in said(TOPICS, by_token, "--list")
        assert "Completed expire operation" in said(TOKENS, by_carl, f"--expire --expiry-time-period -1 --hmac {hmac}")
        assert token not in said(TOKENS, by_carl, "--describe")
