"""Members and workers: their names, sessions and health, and which of them a job has."""
