"""Tasks that a node repeats in the background, without a request."""
