"""Jobs: their definitions, revisions, moves and deletion, and the files that declare them."""
