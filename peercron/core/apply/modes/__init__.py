"""The modes that have commands or replicated data of their own."""
