"""Routes that define and run jobs."""
