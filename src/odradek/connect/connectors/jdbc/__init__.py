"""The JDBC sink and source for PostgreSQL, MySQL, MariaDB and SQLite, with the settings of Confluent's JDBC connector."""
