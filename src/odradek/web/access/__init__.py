"""Authentication, authorization and audit for the services (docs/internals/access.md)."""
