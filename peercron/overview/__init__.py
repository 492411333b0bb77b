"""Answers that sum up the cluster from its state and its history: problems, activity, and lists of jobs."""
