"""A Django project with one app and three jobs, for `benchmarks.applications.duplicate_job_runs`."""
