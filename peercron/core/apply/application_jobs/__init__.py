"""Applies the commands of schedulers inside applications; see `model.application_jobs`."""
