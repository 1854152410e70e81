// The registry client of KafkaJS; see ../lib/registry.py.
const fs = require('node:fs')
const process = require('node:process')
const { Buffer } = require('node:buffer')
const { SchemaRegistry } = require('@kafkajs/confluent-schema-registry')

const [host, step] = process.argv.slice(2)

// It asks for the subject's level, registers, and then sets the level.
async function write (job) {
  const subject = `${job.topic}-value`
  const { id } = await new SchemaRegistry({ host }).register({ type: job.format, schema: job.schema }, { subject })
  // A new client has no cache.
  const registry = new SchemaRegistry({ host })
  if (await registry.getLatestSchemaId(subject) !== id) throw new Error(`${subject} does not have the id ${id}`)
  const data = (await registry.encode(id, job.value)).toString('hex')
  // This client leaves out the index of the Protobuf message, which other clients need after the id.
  return job.format === 'PROTOBUF' ? `${data.slice(0, 10)}00${data.slice(10)}` : data
}

async function read (job) {
  return { ...await new SchemaRegistry({ host }).decode(Buffer.from(job.hex, 'hex')) }
}

const jobs = JSON.parse(fs.readFileSync(0, 'utf8'))
Promise.all(jobs.map({ write, read }[step])).then(answers => process.stdout.write(JSON.stringify(answers)))
