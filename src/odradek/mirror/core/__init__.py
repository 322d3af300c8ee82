"""The mirror's pure logic: topic selection, names and settings, and offset translation. It does no I/O."""
