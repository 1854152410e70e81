// kafkajs in the part `group-failures`. ../lib/group_failures.py describes the arguments and the output.
'use strict'

const { Kafka } = require('kafkajs')
const { loadCodecs } = require('./codecs')

const [action, server, topic, groupId, , , amountText] = process.argv.slice(3)
const amount = Number(amountText)
const kafka = new Kafka({ brokers: [server] })

function report(error) {
  console.log('error', error.message, JSON.stringify(error.groups ?? ''))
  process.exit()
}

async function connected(client) {
  await client.connect()
  return client
}

async function join(sessionTimeout) {
  const consumer = await connected(kafka.consumer({ groupId, sessionTimeout, heartbeatInterval: 300, maxWaitTimeInMs: 100 }))
  consumer.on(consumer.events.CRASH, ({ payload }) => report(payload.error))
  await consumer.subscribe({ topic, fromBeginning: true })
  const content = ({ key, value }) => (action === 'show' ? ` ${key} ${value}` : '')
  await consumer.run({
    eachMessage: async ({ partition, message }) => console.log(`read ${partition} ${message.offset}${content(message)}`),
  })
  return consumer
}

const actions = {
  consume: () => join(amount),
  // kafkajs reads only committed records by default.
  show: () => loadCodecs().then(() => join(amount)),
  // In kafkajs only a member can commit.
  commit: async () => (await join()).commitOffsets([{ topic, partition: 0, offset: '0', metadata: 'm'.repeat(amount) }]),
  delete: async () => (await connected(kafka.admin())).deleteGroups([groupId]),
  transact: async () => (await connected(kafka.producer({ transactionalId: groupId, transactionTimeout: amount }))).transaction(),
}
actions[action]().catch(report)
