"""Reads a record with fastavro, which shares no code with the broker.

Standard input has the schema and the value in Base64, as JSON. The output has each field as Python's text for it.
"""

import base64
import io
import json
import sys

import fastavro

# A zero byte and the id of the schema.
FRAME_BYTES = 5


def main() -> None:
    given = json.load(sys.stdin)
    body = io.BytesIO(base64.b64decode(given["value"])[FRAME_BYTES:])
    record = fastavro.schemaless_reader(body, fastavro.parse_schema(given["schema"]))
    if rest := body.read():
        sys.exit(f"{len(rest)} bytes follow the record")
    json.dump({name: f"{type(value).__name__} {value}" for name, value in record.items()}, sys.stdout)


if __name__ == "__main__":
    main()
