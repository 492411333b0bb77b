"""The HTTP API as data: paths, requests and responses. The server, the OpenAPI document and the clients read it."""
