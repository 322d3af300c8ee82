"""One operator for each kind of step."""
