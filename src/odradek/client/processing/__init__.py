"""`Consumer.process`: concurrent handlers with ordering, retries, dead letters and safe commits."""
