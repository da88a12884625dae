// Executes a basic action of tests/compat/README.md with kafkajs: BOOTSTRAP TOPIC PARTITION ACTION ARGUMENT.

const { randomUUID } = require('crypto')
const { Kafka, CompressionCodecs, CompressionTypes, logLevel } = require('kafkajs')

CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')

const [bootstrap, topic, index, action, argument] = process.argv.slice(2)
const partition = Number(index)
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING })

function show(offset, value) {
  console.log(`${offset} ${Buffer.from(value ?? '').toString('base64')}`)
}

async function create() {
  const admin = kafka.admin()
  await admin.connect()
  // The client's own waiting fails if it asks a broker that does not know the topic yet.
  await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: 3 }], waitForLeaders: false })
  await admin.disconnect()
}

async function write() {
  // The default of five attempts is too short for a promotion on a busy machine.
  const producer = kafka.producer({ retry: { retries: 60, maxRetryTime: 1000 } })
  await producer.connect()
  const [written] = await producer.send({ topic, messages: [{ partition, value: argument }] })
  show(written.baseOffset, argument)
  await producer.disconnect()
}

// Consumers of kafkajs always have a group.
async function read(groupId, count) {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const last = await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
    const eachMessage = async ({ partition: found, message }) => {
      if (found !== partition || count === 0) return
      show(message.offset, message.value)
      if (--count === 0) resolve(BigInt(message.offset))
    }
    consumer.run({ autoCommit: false, eachMessage }).catch(reject)
  })
  if (action === 'new') await consumer.commitOffsets([{ topic, partition, offset: String(last + 1n) }])
  await consumer.disconnect()
}

const actions = {
  new: () => create().then(write).then(() => read(topic, 1)),
  read: () => read(randomUUID(), Number(argument)),
  write,
}
actions[action]()
