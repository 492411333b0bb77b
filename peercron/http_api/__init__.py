"""The HTTP API of a node. Requests become commands, and the state becomes JSON. `formats.api` declares the routes."""
