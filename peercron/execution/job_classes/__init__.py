"""The class processes, which run job classes: the node's pool of them, and the parts that run inside one."""
