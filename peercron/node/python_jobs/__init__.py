"""Defines in the cluster the jobs of imported modules, and those of an application."""
