"""Record batches (magic 2) as bytes, for what no client library sends."""

import gzip
import struct

CRC_POLYNOMIAL = 0x82F63B78
CRC_TABLE = []
for byte in range(256):
    for _ in range(8):
        byte = byte >> 1 ^ (CRC_POLYNOMIAL if byte & 1 else 0)
    CRC_TABLE.append(byte)
# A time that both brokers take and no clock of a test machine is before.
TIMESTAMP = 1_700_000_000_000
# Of a batch, before its records.
HEADER_BYTES = 61
# The attribute of a batch that ends a transaction.
CONTROL = 32


def crc32c(data):
    """The checksum of a batch."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def varint(number):
    """A signed number of variable width."""
    number = number << 1 ^ number >> 63
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes(out) + bytes([number])


def field(data):
    """A key or a value."""
    return varint(-1) if data is None else varint(len(data)) + data


def batch(records, damaged=False, magic=2, producer=(-1, -1, -1), times=None, largest=None, count=None, last=None,
          codec=0, attributes=0, headers=()):
    """A batch of (key, value) records. `producer` is its id, epoch and first sequence; `times` are the records' own
    (a millisecond apart by default); `largest`, `count` and `last` replace what the header says of timestamps,
    records and offsets; `codec` 1 is gzip."""
    times = times or [TIMESTAMP + at for at in range(len(records))]
    body = b""
    for at, (key, value) in enumerate(records):
        record = b"\0" + varint(times[at] - times[0]) + varint(at) + field(key) + field(value) + varint(len(headers))
        record += b"".join(field(name) + field(text) for name, text in headers)
        body += varint(len(record)) + record
    body = gzip.compress(body, mtime=0) if codec == 1 else body
    largest = max(times) if largest is None else largest
    last = len(records) - 1 if last is None else last
    count = len(records) if count is None else count
    checked = struct.pack(">hiqqqhii", codec | attributes, last, times[0], largest, *producer, count) + body
    crc = crc32c(checked) ^ (1 if damaged else 0)
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, magic, crc) + checked


def read_varint(data, at):
    """A signed number of variable width, and where it ends."""
    number = shift = 0
    while True:
        number |= (data[at] & 0x7F) << shift
        shift, at = shift + 7, at + 1
        if not data[at - 1] & 0x80:
            return number >> 1 ^ -(number & 1), at


def marker(record):
    """Key and value of the record of a control batch. Its headers are each broker's own."""
    _, at = read_varint(record, 0)
    _, at = read_varint(record, at + 1)
    _, at = read_varint(record, at)
    key_bytes, at = read_varint(record, at)
    value_bytes, end = read_varint(record, at + key_bytes)
    return record[at:end + value_bytes]


def comparable(records):
    """Batches with what is each broker's own set to 0: the ids of producers, the times of markers, and so the checksums."""
    records, at, out = bytearray(records), 0, b""
    while at + HEADER_BYTES <= len(records):
        size, = struct.unpack_from(">i", records, at + 8)
        attributes, = struct.unpack_from(">h", records, at + 21)
        producer, = struct.unpack_from(">q", records, at + 43)
        end = at + 12 + size
        if producer >= 0:
            records[at + 17:at + 21] = bytes(4)
            records[at + 43:at + 51] = bytes(8)
        if attributes & CONTROL:
            records[at + 8:at + 12] = bytes(4)
            records[at + 27:at + 43] = bytes(16)
            out += records[at:at + HEADER_BYTES] + marker(records[at + HEADER_BYTES:end])
        else:
            out += records[at:end]
        at = end
    return out + bytes(records[at:])
