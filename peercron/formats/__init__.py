"""What leaves a process or enters it: the HTTP API, the bytes on the wire and on disk, and job definitions."""
