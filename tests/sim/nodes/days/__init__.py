"""`--work days`: the troubles of an ordinary day, one at a time, with default settings."""
