"""Requests of this node to other nodes and to the outside, also through a member that can reach it."""
