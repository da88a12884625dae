// The reader with KafkaJS; see README.md. Its consumers cannot select partitions, so each one reads a topic in a new group.

const { createHash, randomUUID } = require('node:crypto')
const { json } = require('node:stream/consumers')
const { setTimeout } = require('node:timers')
const { Kafka, logLevel } = require('kafkajs')

const [bootstrap, isolation, seconds] = process.argv.slice(2)
const patience = seconds * 1000
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: patience })
const admin = kafka.admin()

const digest = bytes => bytes && createHash('sha256').update(bytes).digest('hex')

/** Returns the records of each partition of a topic. */
async function read(topic, queries) {
  const consumer = kafka.consumer({
    groupId: randomUUID(),
    readUncommitted: isolation === 'read_uncommitted',
    maxWaitTimeInMs: 20,
    retry: { retries: 5, restartOnFailure: async () => false },
  })
  const records = {}
  const isComplete = () => queries.every(({ partition, last }) => (records[partition]?.at(-1)[0] ?? -1) >= last)
  if (isComplete()) return records
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  return new Promise((resolve, reject) => {
    const eachMessage = async ({ partition, message: { offset, timestamp, key, value, headers } }) => {
      const content = [digest(key), digest(value), value?.length ?? 0, JSON.stringify(headers)]
      records[partition] ??= []
      records[partition].push([Number(offset), Number(timestamp), ...content])
      if (isComplete()) resolve(records)
    }
    setTimeout(reject, patience, new Error('the consumer stalls'))
    consumer.on(consumer.events.CRASH, event => reject(event.payload.error))
    consumer.run({ autoCommit: false, eachMessage }).catch(reject)
  }).finally(() => consumer.disconnect())
}

async function view({ topic, partition, times }, reading) {
  const records = (await reading)[partition] ?? []
  const own = answers => answers.find(one => one.partition === partition)
  const { low, high } = own(await admin.fetchTopicOffsets(topic))
  const found = []
  for (const time of times) found.push(Number(own(await admin.fetchTopicOffsetsByTimestamp(topic, time)).offset))
  return { start: Number(low), end: Number(high), found, records }
}

async function main() {
  const queries = await json(process.stdin)
  await admin.connect()
  const [topics, views] = [{}, []]
  for (const query of queries) {
    topics[query.topic] ??= read(query.topic, queries.filter(one => one.topic === query.topic))
    views.push(await view(query, topics[query.topic]).catch(error => ({ error: String(error) })))
  }
  // Crashed consumers leave timers behind.
  process.stdout.write(JSON.stringify(views), () => process.exit())
}

main()
