// KafkaJS; see README.md.

const { readFileSync } = require('node:fs')
const { setTimeout } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const [bootstrap, topic] = process.argv.slice(2)
const { LIVE_AUTHORITY: authority, LIVE_USER: username, LIVE_PASSWORD: password } = process.env
const login = authority && { ssl: { ca: readFileSync(authority) }, sasl: { mechanism: 'plain', username, password } }
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, ...login })
const fail = error => console.log('error', String(error).replaceAll('\n', ' '))
let isStopped = false
let mayRejoin = false
process.stdin.on('data', line => (line.includes('waves') ? (mayRejoin = true) : (isStopped = true)))

async function write() {
  const producer = kafka.producer()
  await producer.connect()
  let count = 0
  while (!isStopped) {
    await producer.send({ topic, messages: [{ value: String(count++) }] })
    await setTimeout(50)
  }
  console.log(`wrote ${count}`)
}

async function read() {
  const consumer = kafka.consumer({ groupId: topic })
  let joins = 0
  // The next offsets by partition.
  const [delivered, committed] = [new Map(), new Map()]
  let resumed
  consumer.on(consumer.events.COMMIT_OFFSETS, ({ payload }) => {
    for (const { partition, offset } of payload.topics.flatMap(one => one.partitions)) committed.set(Number(partition), Number(offset))
  })
  consumer.on(consumer.events.GROUP_JOIN, () => {
    if (joins++ === 0) return
    if (!mayRejoin) fail('it has joined its group again')
    resumed = new Map(committed)
  })
  const eachMessage = async ({ partition, message }) => {
    const [offset, next] = [Number(message.offset), delivered.get(partition) ?? 0]
    if (resumed && offset < next && offset >= (resumed.get(partition) ?? 0)) {
      console.error(`the uncommitted offset ${offset} of partition ${partition} was delivered again`)
      return
    }
    delivered.set(partition, offset + 1)
    console.log(`read ${partition} ${message.value}`)
  }
  consumer.on(consumer.events.CRASH, event => fail(event.payload.error))
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage })
}

Promise.all([write(), read()]).catch(fail)
