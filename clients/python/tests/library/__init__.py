"""A Django project that moves from the alias `old` into a cluster."""
