"""The HTTP server of a node: its API, metrics and dashboard. Requests become commands, and the state becomes JSON."""
