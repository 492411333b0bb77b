"""Routes of members and workers."""
