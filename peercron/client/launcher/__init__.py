"""Starts the node of a host: for a process that attaches to it, and for a call while its application is down."""
