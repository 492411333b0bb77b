"""Routes that show what happens."""
