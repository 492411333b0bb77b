"""Says what a job file, a draft of a job or a calendar would change, before it is stored."""
