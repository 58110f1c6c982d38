"""The two sides of `manage.py copydata`."""
