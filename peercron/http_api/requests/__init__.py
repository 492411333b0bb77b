"""The parts of a request that the HTTP server shares with the socket of a host's node. They load no aiohttp."""
