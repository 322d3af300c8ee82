"""The I/O of standby clusters, on both sides (docs/internals/standby.md). The decisions are in `odradek.standby`."""
