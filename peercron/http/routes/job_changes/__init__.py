"""Routes about the changes of jobs."""
