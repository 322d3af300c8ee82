"""What all parts of a SQL server share: its settings and clients, the command topic, the replayed state, and permissions."""
