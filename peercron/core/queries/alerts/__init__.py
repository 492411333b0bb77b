"""Alerts: what is expected of a job, how it has fared, and who hears of it."""
