"""A small Django project, which is also its only application."""
