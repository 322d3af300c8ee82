"""One follower for each database source publishes its tables at one commit. See docs/internals/followed-databases.md."""
