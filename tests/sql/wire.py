"""Avro and Protobuf with logical types, written and read by fastavro and by Google's library.

A layout maps each field to one of TYPES. In rows, a time is its nanoseconds since 1970.
"""

import base64
import datetime
import decimal
import io
import json
import uuid

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2

decimal.getcontext().prec = 80
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
TIMESTAMP = ".google.protobuf.Timestamp"
UNITS = {"ms": 10**6, "us": 10**3, "ns": 1}


def logical(base, name, **more):
    return {"type": base, "logicalType": name, **more}


# In DuckDB, Avro and Protobuf.
TYPES = {
    "int": ("BIGINT", "long", "int64"),
    "double": ("DOUBLE", "double", "double"),
    "text": ("VARCHAR", "string", "string"),
    "bytes": ("BLOB", "bytes", "bytes"),
    "uuid": ("UUID", logical("string", "uuid"), "string"),
    "price": ("DECIMAL(12, 5)", logical("bytes", "decimal", precision=24, scale=5), ".google.type.Decimal"),
    "amount": ("DECIMAL(38, 18)", logical("bytes", "decimal", precision=38, scale=18), ".confluent.type.Decimal"),
    "date": ("DATE", logical("int", "date"), ".google.type.Date"),
    "ms": ("TIMESTAMP", logical("long", "timestamp-millis"), TIMESTAMP),
    "us": ("TIMESTAMP", logical("long", "timestamp-micros"), TIMESTAMP),
    "ns": ("TIMESTAMP_NS", logical("long", "timestamp-nanos"), TIMESTAMP),
}


def layout(text):
    return dict(pair.split(":") for pair in text.split())


class Avro:
    kind, indexes = "AVRO", b""

    def __init__(self, fields, aliases=None, defaults=None):
        listed = [
            {"name": name, "type": ["null", TYPES[kind][1]], "default": None, "aliases": (aliases or {}).get(name, [])}
            for name, kind in fields.items()
        ]
        for field in listed:
            if field["name"] in (defaults or {}):
                field |= {"type": field["type"][::-1], "default": defaults[field["name"]]}
        self.fields, self.text = fields, json.dumps({"type": "record", "name": "Row", "fields": listed})
        self.schema = fastavro.parse_schema(json.loads(self.text))

    def write(self, row):
        units = {name: UNITS[kind] for name, kind in self.fields.items() if kind in UNITS}
        out = io.BytesIO()
        fastavro.schemaless_writer(out, self.schema, row | {name: row[name] // unit for name, unit in units.items()})
        return out.getvalue()

    def read(self, body):
        row = fastavro.schemaless_reader(io.BytesIO(body), self.schema)
        times = {name: value - EPOCH for name, value in row.items() if isinstance(value, datetime.datetime)}
        return row | {name: since // datetime.timedelta(microseconds=1) * 1000 for name, since in times.items()}


def proto_file(package, message, fields, **more):
    name = f"{package.replace('.', '/')}/{message.lower()}.proto"
    file = descriptor_pb2.FileDescriptorProto(name=name, package=package, **more)
    declared = file.message_type.add(name=message)
    for number, (field, kind) in enumerate(fields.items(), 1):
        of_type = {"type": "TYPE_MESSAGE", "type_name": kind} if "." in kind else {"type": f"TYPE_{kind.upper()}"}
        declared.field.add(name=field, number=number, label="LABEL_OPTIONAL", **of_type)
    return file


IMPORTS = [
    descriptor_pb2.FileDescriptorProto.FromString(timestamp_pb2.DESCRIPTOR.serialized_pb),
    proto_file("google.type", "Date", layout("year:int32 month:int32 day:int32")),
    proto_file("google.type", "Decimal", layout("value:string")),
    proto_file("confluent.type", "Decimal", layout("value:bytes precision:uint32 scale:int32")),
]
TO_PROTOBUF = {
    "uuid": str,
    "price": lambda it: {"value": str(it)},
    "amount": lambda it: {"value": int(it.scaleb(18)).to_bytes(16, signed=True), "scale": 18},
    "date": lambda it: {"year": it.year, "month": it.month, "day": it.day},
    **dict.fromkeys(UNITS, lambda it: {"seconds": it // 10**9, "nanos": it % 10**9}),
}
FROM_PROTOBUF = {
    "uuid": uuid.UUID,
    "price": lambda it: decimal.Decimal(it.value),
    "amount": lambda it: decimal.Decimal(int.from_bytes(it.value, signed=True)).scaleb(-it.scale),
    "date": lambda it: datetime.date(it.year, it.month, it.day),
    **dict.fromkeys(UNITS, lambda it: it.seconds * 10**9 + it.nanos),
}


class Protobuf:
    """It registers a descriptor, as Python's serializer does. A renamed field keeps its number, and needs no alias."""

    kind, indexes = "PROTOBUF", b"\0"

    def __init__(self, fields, _aliases=None, _defaults=None):
        types = {name: TYPES[kind][2] for name, kind in fields.items()}
        file = proto_file("desk", "Row", types, dependency=[one.name for one in IMPORTS])
        self.pool = descriptor_pool.DescriptorPool()
        for one in [*IMPORTS, file]:
            self.pool.Add(one)
        self.message = message_factory.GetMessageClass(self.pool.FindMessageTypeByName("desk.Row"))
        self.fields, self.text = fields, base64.b64encode(file.SerializeToString()).decode()

    def converted(self, pairs, table):
        return {name: table.get(self.fields[name], lambda it: it)(value) for name, value in pairs if value is not None}

    def write(self, row):
        return self.message(**self.converted(row.items(), TO_PROTOBUF)).SerializeToString()

    def read(self, body):
        pairs = ((field.name, value) for field, value in self.message.FromString(body).ListFields())
        return dict.fromkeys(self.fields) | self.converted(pairs, FROM_PROTOBUF)
