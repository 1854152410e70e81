"""What the machine and its disk are."""

import os
import platform


def machine(directory):
    """One line."""
    directory.mkdir(parents=True, exist_ok=True)
    with open("/proc/meminfo", encoding="utf-8") as info:
        gib = int(info.readline().split()[1]) / (1 << 20)
    mounted = [line.split() for line in open("/proc/mounts", encoding="utf-8")]
    at = str(directory.resolve())
    best = max((m for m in mounted if at.startswith(m[1])), key=lambda m: len(m[1]))
    return f"{os.cpu_count()} cores, {gib:.0f} GiB, Linux {platform.release()}, {best[2]} on {best[0]}"
