"""The dead letters that the console lists. `client/dead_letters` decides which of them are open."""
