"""What the change data capture (CDC) sources share: settings, table selection and Debezium's envelope."""
