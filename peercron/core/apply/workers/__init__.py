"""Workers: their rows, their sessions and their reports."""
