"""What the console remembers about dead letters between requests. `client/dead_letters` decides which of them are open."""
