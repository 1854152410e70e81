// Reads bytes as Kafka's serializers write numbers: big-endian.

/** @type {{ name: string, label: string, size: number, read: (view: DataView) => number | bigint }[]} */
export const NUMBERS = [
  { name: "int16", label: "Int16", size: 2, read: (view) => view.getInt16(0) },
  { name: "int32", label: "Int32", size: 4, read: (view) => view.getInt32(0) },
  { name: "int64", label: "Int64", size: 8, read: (view) => view.getBigInt64(0) },
  { name: "float", label: "Float", size: 4, read: (view) => view.getFloat32(0) },
  { name: "double", label: "Double", size: 8, read: (view) => view.getFloat64(0) },
];

/**
 * The number as text. Undefined if `name` is no kind of number, or one of another size.
 * @param {string} name
 * @param {{ size: number, bytes: () => Uint8Array }} payload
 */
export function numberIn(name, { size, bytes }) {
  const kind = NUMBERS.find((one) => one.name === name && one.size === size);
  return kind && String(kind.read(new DataView(bytes().buffer)));
}
