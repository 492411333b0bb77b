"""The node's side of the guardians: starts one, talks to it, and adopts those of earlier processes."""
