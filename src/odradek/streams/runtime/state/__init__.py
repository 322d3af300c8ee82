"""The local state of tasks: its directories, its layout, and its restoration from changelogs."""
