"""The row targets with which `debezium-jdbc-sink` keeps copies in PostgreSQL, MySQL and MariaDB."""
