"""The process that writes topics to Iceberg tables. It reads through `odradek.client`; `odradek.broker.tables` starts it."""
