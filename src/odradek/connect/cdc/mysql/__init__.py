"""Change data capture (CDC) from the binlog of MySQL and MariaDB."""
