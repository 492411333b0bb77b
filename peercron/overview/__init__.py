"""Answers that need a running node, because they read its history or all jobs: problems, activity, lists of jobs."""
