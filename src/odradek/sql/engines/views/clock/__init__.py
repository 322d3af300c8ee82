"""Plans the conditions on NOW()."""
