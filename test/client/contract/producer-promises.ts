// The promises of the guides for the producer.

import { type NaruError, Producer } from '../../../src/client/index.ts'
import { assertEqual, assertMatch, type ClientPromise, failureOf, range, sleep, sorted, until } from './stage.ts'

export const PRODUCER_PROMISES: readonly ClientPromise[] = [
  {
    title: 'send resolves with the position at which the record is stored',
    async run(stage) {
      await stage.createTopic(3)
      const producer = await stage.producer()
      const sent = await Promise.all(range(0, 20).map((n) => producer.send(stage.topic, { key: `k${n}`, value: n })))
      const stored = await stage.stored()
      const valueAt = (at: (typeof sent)[0]) =>
        stored.find((one) => one.partition === at.partition && one.offset === at.offset)
      assertEqual(
        sent.map((at) => valueAt(at)?.value),
        range(0, 20),
      )
    },
  },
  {
    title: 'a steady rate of sends that are not awaited builds no backlog of batches',
    when: ({ deployment }) => deployment === 'cloud',
    isInCloudSlice: true,
    async run(stage) {
      await stage.createTopic()
      const producer = await stage.producer({ deliveryTimeoutMs: 3_600_000 })
      await producer.send(stage.topic, { value: 0 })
      const sends = []
      for (const value of range(1, 500)) {
        sends.push(producer.send(stage.topic, { value }))
        await sleep(3)
      }
      const batchesSent = () => producer.metrics.requests - producer.metrics.retries
      const sentBefore = batchesSent()
      assertEqual(
        (await Promise.all(sends)).map(({ offset }) => offset),
        range(1, 500),
      )
      // Only the open batch was still unsent.
      assertMatch(batchesSent() - sentBefore, /^[01]$/)
    },
  },
  {
    title: 'close stores every added record, with compression and a small buffer, and later sends fail',
    async run(stage) {
      await stage.createTopic()
      const producer = await stage.producer({ compression: 'gzip', bufferBytes: 4_000, batchBytes: 1_000 })
      for (const n of range(0, 500)) await producer.add(stage.topic, { value: n })
      await producer.close()
      assertEqual(
        (await stage.stored()).map(({ value }) => value),
        range(0, 500),
      )
      assertEqual(producer.metrics.recordsAcknowledged, 500)
      assertEqual((await failureOf(producer.send(stage.topic, { value: 1 }))).code, 'closed')
    },
  },
  {
    title: 'an invalid record fails alone, and an undefined field counts as absent',
    async run(stage) {
      await stage.createTopic()
      const producer = await stage.producer({ lingerMs: undefined })
      const absent = { key: undefined, headers: undefined, tags: undefined, partition: undefined, tombstone: undefined }
      const valid = producer.send(stage.topic, { value: 1, ...absent })
      assertEqual((await failureOf(producer.send(stage.topic, { value: new Map() }))).code, 'invalid-record')
      assertEqual((await valid).offset, 0)
    },
  },
  {
    title: 'a delayed record is delivered unless it is cancelled',
    isInCloudSlice: true,
    async run(stage) {
      await stage.createTopic()
      const producer = await stage.producer()
      const { id } = await producer.schedule(stage.topic, { value: 'cancelled', delayMs: 600_000 })
      await producer.cancel(stage.topic, id)
      await producer.schedule(stage.topic, { value: 'due', delayMs: 1, scheduleId: undefined, deliverAt: undefined })
      await until(async () => (await stage.stored()).length > 0)
      assertEqual(
        (await stage.stored()).map(({ value }) => value),
        ['due'],
      )
    },
  },
  {
    title: 'a transaction stores all of its records, or none if its function throws',
    isInCloudSlice: true,
    async run(stage) {
      await Promise.all([stage.createTopic(), stage.createTopic(1, 0, stage.output)])
      const producer = await stage.producer()
      const write = (value: string) =>
        producer.transaction(async (transaction) => {
          for (const topic of [stage.topic, stage.output]) transaction.add(topic, { value })
          await stage.work()
          if (value === 'aborted') throw new Error(value)
        })
      await failureOf(write('aborted'))
      await write('committed')
      for (const topic of [stage.topic, stage.output]) {
        await until(async () => (await stage.stored(topic)).length > 0)
        assertEqual(
          (await stage.stored(topic)).map(({ value }) => value),
          ['committed'],
        )
      }
    },
  },
  {
    title: 'a producer warns once about a certificate that it does not trust, and send fails with that cause',
    // A browser does not tell a page why a request failed.
    when: ({ runtime }) => runtime !== 'chromium',
    async run(stage) {
      const warnings: NaruError[] = []
      const onWarning = (warning: NaruError) => warnings.push(warning)
      const producer = new Producer({
        brokers: (await stage.brokenUrls()).untrusted,
        onWarning,
        deliveryTimeoutMs: 15_000,
      })
      const error = await failureOf(producer.send(stage.topic, { value: 1 }))
      await producer.close()
      assertEqual(
        warnings.map(({ code }) => code),
        ['unreachable'],
      )
      for (const { message } of [error, warnings[0]])
        assertMatch(message, /self.signed certificate.*NODE_EXTRA_CA_CERTS/)
    },
  },
  {
    title: 'each record is stored once and in key order while a broker is killed',
    isDisruptive: true,
    async run(stage) {
      await stage.createTopic(3)
      const producer = await stage.producer()
      let count = 0
      let isRestarted = false
      await producer.send(stage.topic, { key: 'k0', value: count++ })
      const restart = stage.restartBroker().finally(() => (isRestarted = true))
      await until(async () => {
        for (const end = count + 20; count < end; count++)
          await producer.add(stage.topic, { key: `k${count % 5}`, value: count })
        return isRestarted
      })
      await restart
      await producer.close()
      await until(async () => (await stage.stored()).length >= count)
      const values = (await stage.stored()).map(({ value }) => value)
      assertEqual(sorted(values), range(0, count))
      for (const key of range(0, 5)) {
        const ofKey = values.filter((n) => n % 5 === key)
        assertEqual(ofKey, sorted(ofKey))
      }
    },
  },
]
