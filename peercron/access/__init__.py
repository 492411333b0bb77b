"""Who may see and do what: the rights of a caller, and the state as a team sees it. Pure like `core`."""
