"""TLS: the certificate of this node, what it is valid for, and why a connection was refused."""
