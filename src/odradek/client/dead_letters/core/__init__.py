"""The decisions about dead letters, without I/O."""
