// KafkaJS behind the line protocol of client-process.ts.

import { readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import kafkajs from 'kafkajs'

const { KAFKA_BROKERS, KAFKA_CA, NARU_KEY } = process.env
const [command, topic, argument] = process.argv.slice(2)
const kafka = new kafkajs.Kafka({
  brokers: KAFKA_BROKERS.split(','),
  logLevel: kafkajs.logLevel.ERROR,
  ...(KAFKA_CA && {
    ssl: { ca: readFileSync(KAFKA_CA) },
    sasl: { mechanism: 'plain', username: 'naru', password: NARU_KEY },
  }),
})

if (command === 'produce') {
  const producer = kafka.producer()
  const compression = kafkajs.CompressionTypes[argument === 'gzip' ? 'GZIP' : 'None']
  const messages = []
  await producer.connect()
  for await (const line of createInterface(process.stdin)) {
    if (line === '') {
      await producer.send({ topic, compression, messages: messages.splice(0) })
      console.log('flushed')
    } else {
      const [key, value, h] = line.split(' ').map((field) => (field === '-' ? null : Buffer.from(field, 'hex')))
      messages.push({ key, value, headers: { h } })
    }
  }
  await producer.disconnect()
} else {
  const consumer = kafka.consumer({ groupId: argument })
  if (command === 'follow')
    consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload }) =>
      console.log(`position ${Number(payload.lastOffset) + 1}`),
    )
  await consumer.subscribe({ topic, fromBeginning: command !== 'follow' })
  await consumer.run({
    async eachMessage({ partition, message: { offset, key, value, headers } }) {
      console.log(
        [partition, offset, ...[key, value, headers.h].map((field) => field?.toString('hex') ?? '-')].join(' '),
      )
      if (String(value) === 'end') consumer.on(consumer.events.COMMIT_OFFSETS, () => void consumer.disconnect())
    },
  })
}
