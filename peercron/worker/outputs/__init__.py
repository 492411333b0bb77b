"""The outputs of a worker: it uploads and mails them, reads them for its voter, and removes old ones."""
