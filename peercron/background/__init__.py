"""Tasks that the server repeats in the background, without a request."""
