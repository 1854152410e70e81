// Two raw Kafka requests, for what no well-behaved client does.
import { connect } from "node:net";

const int = (bytes, value) =>
  Buffer.from(
    BigInt.asUintN(bytes * 8, BigInt(value))
      .toString(16)
      .padStart(bytes * 2, "0"),
    "hex",
  );
const string = (text) => Buffer.concat([int(2, Buffer.byteLength(text)), Buffer.from(text)]);
const sized = (...parts) => Buffer.concat([int(4, Buffer.concat(parts).length), ...parts]);

function crc32c(bytes) {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return ~crc >>> 0;
}

/** Returns the response, without its length and correlation id. */
async function ask(port, key, version, ...body) {
  const socket = connect(port, "127.0.0.1");
  socket.write(sized(int(2, key), int(2, version), int(4, 1), string("test"), ...body));
  let answer = Buffer.alloc(0);
  for await (const chunk of socket) {
    answer = Buffer.concat([answer, chunk]);
    if (answer.length >= 4 && answer.length >= 4 + answer.readInt32BE()) break;
  }
  return answer.subarray(8);
}

/** Writes one transactional record to partition 0, without asking a coordinator. Returns whether it was taken. */
export async function writeWithoutCoordinator(port, topic, producerId) {
  const record = Buffer.from([14, 0, 0, 0, 1, 2, 0x78, 0]);
  const [transactional, now] = [int(2, 0x10), int(8, Date.now())];
  const checked = Buffer.concat([
    transactional,
    int(4, 0),
    now,
    now,
    int(8, producerId),
    int(2, 0),
    int(4, 0),
    int(4, 1),
    record,
  ]);
  const batch = Buffer.concat([int(8, 0), sized(int(4, -1), int(1, 2), int(4, crc32c(checked)), checked)]);
  const answer = await ask(
    port,
    0,
    7,
    string("lost"),
    int(2, -1),
    int(4, 30_000),
    int(4, 1),
    string(topic),
    int(4, 1),
    int(4, 0),
    sized(batch),
  );
  return answer.readInt16BE(4 + string(topic).length + 8) === 0;
}

/** Makes a transactional id known to its coordinator. Returns whether that worked. */
export async function initProducer(port, id) {
  const found = await ask(port, 10, 1, string(id), int(1, 1));
  if (found.readInt16BE(4) !== 0) return false;
  const answer = await ask(found.readInt32BE(found.length - 4), 22, 1, string(id), int(4, 60_000));
  return answer.readInt16BE(4) === 0;
}

/** Pushes a producer's time in its queue. Returns whether it was taken, which needs a subscription. */
export async function pushQueueTime(port, queueMs) {
  const [instance, noTags] = [Buffer.alloc(16, 1), int(1, 0)];
  const order = await ask(port, 71, 0, noTags, instance, noTags);
  const field = (tag, ...parts) => Buffer.concat([int(1, (tag << 3) | 2), int(1, Buffer.concat(parts).length), ...parts]);
  const value = Buffer.alloc(9, (4 << 3) | 1);
  value.writeDoubleLE(queueMs, 1);
  const name = Buffer.from("org.apache.kafka.producer.record.queue.time.avg");
  const metrics = field(1, field(2, field(2, field(1, name), field(5, field(1, value)))));
  const [subscription, length] = [order.subarray(23, 27), int(1, metrics.length + 1)];
  const answer = await ask(port, 72, 0, noTags, instance, subscription, int(2, 0), length, metrics, noTags);
  return answer.readInt16BE(5) === 0;
}
