"""The input positions of tasks, in the group's offsets and in the application's position topic."""
