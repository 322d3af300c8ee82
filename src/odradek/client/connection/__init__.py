"""Connections to brokers: TLS, SASL, version negotiation, metadata and retries."""
