"""The rights of a caller, and the state as a team sees it. Pure like `core`."""
