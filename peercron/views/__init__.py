"""Answers for people about single jobs, runs and problems, from the state alone. `overview` adds the history."""
