// kafkajs in transactions: what is committed is seen, and no more, as ../python/transactions.py says.
'use strict'

const Batch = require('kafkajs/src/consumer/batch')

const COUNT = 20
// Values that a transaction writes.
const VALUES = 5
const DEADLINE_MS = 60_000
const FENCED = ['PRODUCER_FENCED', 'INVALID_PRODUCER_EPOCH']
const LATEST = '-1'

// All values that a reader of this isolation (1 is committed) sees. What kafkajs does with an answer is its consumer's.
async function read(cluster, topic, isolationLevel) {
  await cluster.addTargetTopic(topic)
  const [nodeId] = Object.keys(cluster.findLeaderForPartitions(topic, [0]))
  const broker = await cluster.findBroker({ nodeId })
  const ends = await broker.listOffsets({ isolationLevel, topics: [{ topic, partitions: [{ partition: 0, timestamp: LATEST }] }] })
  const end = BigInt(ends.responses[0].partitions[0].offset)
  const values = []
  let next = 0n
  for (const deadline = Date.now() + DEADLINE_MS; next < end; ) {
    if (Date.now() > deadline) throw new Error(`isolation ${isolationLevel}: at ${next} of ${end}`)
    const partitions = [{ partition: 0, fetchOffset: String(next), maxBytes: 1 << 20 }]
    const { responses } = await broker.fetch({ maxWaitTime: 100, minBytes: 1, maxBytes: 1 << 20, isolationLevel, topics: [{ topic, partitions }] })
    const batch = new Batch(topic, String(next), responses[0].partitions[0])
    values.push(...batch.messages.map(message => message.value.toString()))
    if (!batch.isEmptyIncludingFiltered()) next = BigInt(batch.lastOffset()) + 1n
  }
  return values
}

async function runTransactions(kafka, cluster, equal) {
  const topic = `clients-kafkajs-transactions-${process.hrtime.bigint()}`
  const admin = kafka.admin()
  await Promise.all([admin.connect(), cluster.connect()])
  await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: -1 }] })
  const producers = []
  const producer = async () => {
    producers.push(kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 }))
    await producers.at(-1).connect()
    return producers.at(-1)
  }
  const write = (transaction, values) => transaction.send({ topic, messages: values.map(value => ({ value })) })

  const first = await producer()
  const expected = []
  for (let number = 0; number < COUNT; number++) {
    const [values, commits] = [Array.from({ length: VALUES }, (_, each) => `${number}-${each}`), number % 3 !== 1]
    const transaction = await first.transaction()
    await write(transaction, values)
    const partitions = [{ partition: 0, offset: String(number) }]
    await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions }] })
    await (commits ? transaction.commit() : transaction.abort())
    if (commits) expected.push(...values)
  }
  equal('committed values', expected, await read(cluster, topic, 1))
  equal('number of all values', COUNT * VALUES, (await read(cluster, topic, 0)).length)
  const [{ partitions }] = await admin.fetchOffsets({ groupId: topic, topics: [topic] })
  equal('offset of the last committed transaction', '18', partitions[0].offset)

  const fenced = await first.transaction()
  await write(fenced, ['fenced'])
  const last = await (await producer()).transaction()
  await write(last, ['last'])
  await last.commit()
  const error = await fenced.commit().then(() => ({ type: 'none: two producers have one transactional id' }), error => error)
  if (!FENCED.includes(error.type)) throw new Error(`error of the first producer: ${error.type ?? error}`)
  // A commit is answered before its marker is written. Until then, readers see the old values.
  let seen = expected
  for (const deadline = Date.now() + DEADLINE_MS; String(seen) === String(expected) && Date.now() < deadline; ) {
    seen = await read(cluster, topic, 1)
  }
  equal('committed values', [...expected, 'last'], seen)
  await Promise.all([admin, cluster, ...producers].map(each => each.disconnect()))
}

module.exports = { runTransactions }
