"""A node or a worker as a process: start, signals, systemd, and recovery of a lost cluster."""
