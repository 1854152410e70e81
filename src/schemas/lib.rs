//! Parses, compares, validates, encodes and decodes Avro, Protobuf and JSON Schema.
