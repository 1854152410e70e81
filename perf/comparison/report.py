"""The median and the range of some figures."""

import statistics


def spread(values, digits):
    """`median (least-most)`."""
    if not values:
        return "void"
    return f"{statistics.median(values):,.{digits}f} ({min(values):,.{digits}f}-{max(values):,.{digits}f})"
