// kafkajs in groups: members share a topic, leave, join and come back, as ../python/groups.py says.
'use strict'

const { PartitionAssigners } = require('kafkajs')

const PARTITIONS = 6
// Records that a round writes to each partition.
const ROUND = 50
const DEADLINE_MS = 60_000

// A consumer in a group. kafkajs hands it records by itself; what is read counts as committed once it was handled.
class Member {
  constructor(kafka, topic, got) {
    this.topic = topic
    this.share = []
    this.consumer = kafka.consumer({
      groupId: topic,
      heartbeatInterval: 500,
      maxWaitTimeInMs: 100,
      partitionAssigners: [PartitionAssigners.roundRobin],
    })
    const { GROUP_JOIN, REBALANCING } = this.consumer.events
    this.consumer.on(GROUP_JOIN, ({ payload }) => (this.share = payload.memberAssignment[topic] ?? []))
    this.consumer.on(REBALANCING, () => (this.share = []))
    this.eachMessage = async ({ partition, message }) => got.push(`${partition}/${message.offset}`)
  }

  async join() {
    await this.consumer.connect()
    await this.consumer.subscribe({ topic: this.topic, fromBeginning: true })
    await this.consumer.run({ eachMessage: this.eachMessage })
    return this
  }
}

async function until(done, what) {
  for (const deadline = Date.now() + DEADLINE_MS; !(await done()); ) {
    if (Date.now() > deadline) throw new Error(`${what()} after ${DEADLINE_MS} ms`)
    await new Promise(resolve => setTimeout(resolve, 20))
  }
}

async function runGroups(kafka, equal) {
  const topic = `clients-kafkajs-group-${process.hrtime.bigint()}`
  const [admin, producer] = [kafka.admin(), kafka.producer({ createPartitioner: () => ({ message }) => message.partition })]
  await Promise.all([admin.connect(), producer.connect()])
  await admin.createTopics({ topics: [{ topic, numPartitions: PARTITIONS, replicationFactor: -1 }] })
  const members = []
  const got = []
  let rounds = 0

  const join = async () => members.push(await new Member(kafka, topic, got).join())
  const leave = () => members.shift().consumer.disconnect()
  const shares = () => JSON.stringify(members.map(member => member.share))
  const shared = () => {
    const all = members.flatMap(member => member.share)
    return members.every(member => member.share.length) && all.length === PARTITIONS && new Set(all).size === PARTITIONS
  }
  const committed = async () => {
    const [{ partitions }] = await admin.fetchOffsets({ groupId: topic, topics: [topic] })
    return partitions.every(({ offset }) => offset === String((rounds + 1) * ROUND))
  }
  // Each record is read once, from where the group had committed.
  const round = async () => {
    await until(shared, () => `members have ${shares()}`)
    equal(`records before round ${rounds}`, [], got)
    const wanted = []
    for (let partition = 0; partition < PARTITIONS; partition++) {
      for (let i = 0; i < ROUND; i++) wanted.push(`${partition}/${rounds * ROUND + i}`)
    }
    const messages = wanted.map(at => ({ partition: Number(at.split('/')[0]), value: at }))
    await producer.send({ topic, messages })
    await until(() => got.length >= wanted.length, () => `${got.length} of ${wanted.length} records`)
    await until(committed, () => 'offsets are not committed')
    equal(`records of round ${rounds}`, wanted.sort(), got.splice(0).sort())
    rounds++
  }

  const whole = [join, join, round, leave, round, join, round, leave, leave, join, round, leave]
  for (const step of process.env.CLIENT_BRIEF ? [join, round, leave, join, round, leave] : whole) await step()
  await Promise.all([admin.disconnect(), producer.disconnect()])
}

module.exports = { runGroups }
