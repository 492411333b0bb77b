"""Jobs: their indexes, owners, revisions and pauses."""
