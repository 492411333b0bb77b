"""The node that the processes of an application share on one host. `embedded` is their side."""
