"""`odradek cluster secret`: replaces the CA and the passwords of `odradek up --secure` while the cluster runs."""
