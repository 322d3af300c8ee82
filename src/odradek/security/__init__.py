"""Authentication, ACL and quota logic, without I/O."""
