// Tests the producer against a broker whose volume is really full. The producer's buffer stays bounded, its errors name
// the cause, and it recovers when space is freed.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { type NaruError, Producer } from '../../src/client/index.ts'
import { BrokerProcess, waitUntil } from '../support/broker-process.ts'
import { SmallVolume } from '../support/small-volume.ts'
import { suiteRequiring } from '../support/requirements.ts'

const { afterAll, test } = suiteRequiring('mount')

const BUFFER_BYTES = 256 * 1024
const PADDING = 'f'.repeat(1_000)

const volume = new SmallVolume(48 << 20)
let broker: BrokerProcess | null = null

afterAll(async () => {
  await broker?.kill()
  volume.end()
})

test('if the disk fills up and is freed, the producer reports each failed record and loses or duplicates no acknowledged one', async () => {
  broker = await BrokerProcess.start({ data: join(volume.folder, 'data') })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const options = { brokers: broker.url, bufferBytes: BUFFER_BYTES }
  const patient = new Producer(options)
  const hasty = new Producer({ ...options, deliveryTimeoutMs: 4_000 })
  const kept: number[] = []
  const errors: NaruError[] = []
  const sends: Promise<void>[] = []
  let next = 0
  /** Sends `count` records without waiting for acknowledgements. */
  const send = (producer: Producer, count: number): void => {
    for (let i = 0; i < count; i++) {
      const n = next++
      const sent = producer.send('t', { key: `k${n % 3}`, value: { n, filling: PADDING } })
      sends.push(
        sent.then(
          () => void kept.push(n),
          (error: unknown) => void errors.push(error as NaruError),
        ),
      )
      expect(producer.metrics.bufferedBytes).toBeLessThan(BUFFER_BYTES + 2 * PADDING.length)
    }
  }
  /** Sends records in groups that fit in the buffer, so that none can time out while it waits for buffer space. */
  const sendInGroups = async (producer: Producer, count: number): Promise<void> => {
    for (let left = count; left > 0; left -= 100) {
      send(producer, Math.min(left, 100))
      await Promise.all(sends)
    }
  }
  send(patient, 500)
  await Promise.all(sends)
  // Retry the first record, because on a busy host loading the topic metadata can exceed the delivery timeout.
  const first = next++
  await waitUntil(() => hasty.send('t', { value: { n: first } }).then(() => true))
  kept.push(first)
  await sendInGroups(hasty, 499)
  expect([kept.length, errors.length]).toEqual([1_000, 0])

  volume.fill()
  send(hasty, 1_000)
  await Promise.all(sends)
  expect(errors.length).toBe(1_000)
  for (const { message, outcome, retryable } of errors) {
    expect({ outcome, retryable }).toEqual({ outcome: 'none', retryable: true })
    expect(message).toMatch(
      /Not enough disk space: The disk is nearly full, so the broker rejects writes|Produce more slowly or increase bufferBytes/,
    )
  }

  // The producer with the long delivery timeout retries until space is freed.
  send(patient, 500)
  await waitUntil(async () => patient.metrics.retries > 0)
  volume.free()
  await Promise.all(sends)
  await sendInGroups(hasty, 500)
  expect([kept.length, errors.length]).toEqual([2_000, 1_000])
  for (const producer of [patient, hasty]) {
    expect(producer.metrics.bufferedBytes).toBe(0)
    await producer.close()
  }

  const path = '/v1/topics/t/partitions/0/records?limit=10000&maxBytes=8MiB'
  const { records } = await broker.call<{ records: { value: { n: number } }[] }>('GET', path)
  expect(records.map(({ value }) => value.n)).toEqual(kept.toSorted((a, b) => a - b))
})
