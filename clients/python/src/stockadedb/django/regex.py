"""The translator of patterns, which SQLAlchemy uses too."""

from ..regex import re2_pattern

__all__ = ["re2_pattern"]
