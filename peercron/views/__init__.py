"""Answers to users' questions about the cluster: lists of jobs and runs, explanations, reports and simulations."""
