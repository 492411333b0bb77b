"""The port and the connections of the server, and the ways of a request to its handler."""
