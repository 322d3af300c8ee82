"""Twelve ordinary loads on three nodes with authentication and ACLs, compared with Apache Kafka."""
