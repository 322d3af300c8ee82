"""Whether a cluster and its services are healthy, for `odradek status`, `odradek doctor` and the console. Start at `platform.py`."""
