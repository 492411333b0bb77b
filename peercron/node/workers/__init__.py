"""The side of a member that serves workers. `server.WorkerServer` builds the parts, and is the place to start."""
