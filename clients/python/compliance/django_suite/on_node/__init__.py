"""The backend, with the node itself as its test database. Only for a temporary node."""
