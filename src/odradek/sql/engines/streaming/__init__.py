"""Plans streaming queries, and turns the plans into `odradek.streams` topologies."""
