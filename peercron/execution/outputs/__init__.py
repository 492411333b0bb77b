"""The outputs of attempts: their files, copies, retention and search."""
