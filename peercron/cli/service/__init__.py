"""peercron service: installs a node or a worker as a service of systemd."""
