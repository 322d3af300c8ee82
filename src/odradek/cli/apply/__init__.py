"""`odradek apply` and `odradek export`: a cluster's definitions as a folder of files."""
