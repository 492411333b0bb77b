"""Members: their seats, sessions and health."""
