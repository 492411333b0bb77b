"""The processes of an application that have attached to the node of their host."""
