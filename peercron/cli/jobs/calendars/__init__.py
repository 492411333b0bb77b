"""`peercron calendar`: its commands, and the files that they read."""
