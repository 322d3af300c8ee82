"""The server's part of `odradek apply` and `odradek export`: compares SQL files with the catalog, and changes nothing."""
