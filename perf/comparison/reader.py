"""librdkafka's reader for perf/cores. Its arguments are `share` or `group`, the broker, the group, and the topics.

For each record, it prints the time in the value's first eight bytes, and that of its arrival. Both are nanoseconds of
the machine's monotonic clock."""

import importlib
import sys
import time


def main(kind: str, bootstrap: str, group: str, *topics: str) -> None:
    library = importlib.import_module("confluent_kafka")
    make = library.ShareConsumer if kind == "share" else library.Consumer
    reader = make({"bootstrap.servers": bootstrap, "group.id": group, "log_level": 0})
    reader.subscribe(list(topics))
    while True:
        for record in reader.poll(1) if kind == "share" else reader.consume(1, 1):
            if record.error():
                raise SystemExit(record.error())
            print(int.from_bytes(record.value()[:8]), time.monotonic_ns(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
