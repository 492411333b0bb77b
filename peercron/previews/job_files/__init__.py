"""The changes of a job file, for `job plan` and `job apply`: its jobs, its resources, and the jobs that it lacks."""
