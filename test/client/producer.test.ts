// Tests the producer against the executable, with injected faults. Acknowledged records must be stored once and in
// order per key. Each failed record must produce an error that states its outcome and a remedy.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { NaruError, Producer, type ProducerOptions } from '../../src/client/index.ts'
import { runCli } from '../support/broker-process.ts'
import { hashSlotOfKey, HashSlotToPartitionTable } from '../../src/core/storage/record/index.ts'
import { pollUntilTrue, type StoredRecord } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { diskLowResponse, FaultyProxy, isBatchesRequest, shuttingDownResponse } from './faulty-proxy.ts'

let fixture: BrokerFixture
let proxy: FaultyProxy
let topicCount = 0

beforeAll(async () => {
  fixture = await BrokerFixture.start()
  proxy = new FaultyProxy(() => fixture.url)
})

afterAll(async () => {
  await proxy.end()
  await fixture.end()
})

async function newTopic(partitions = 1): Promise<string> {
  const topic = `topic-${topicCount++}`
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions })
  return topic
}

async function withProducer<Answer>(
  options: Partial<ProducerOptions>,
  run: (producer: Producer) => Promise<Answer>,
): Promise<Answer> {
  const producer = new Producer({ brokers: proxy.url, lingerMs: 1, ...options })
  try {
    return await run(producer)
  } finally {
    proxy.fault = () => null
    await producer.close().catch(() => {})
  }
}

/**
 * Sends the numbers from 0 to `count` - 1 under seven keys. Waits for all sends to settle and returns the acknowledged
 * numbers.
 */
async function sendNumbers(producer: Producer, topic: string, count: number, pauseEvery = 0): Promise<number[]> {
  const kept: number[] = []
  const sends: Promise<void>[] = []
  for (let n = 0; n < count; n++) {
    const sent = producer.send(topic, { key: `k${n % 7}`, value: { n } })
    sends.push(
      sent.then(
        () => void kept.push(n),
        () => {},
      ),
    )
    if (pauseEvery > 0 && n % pauseEvery === 0) await Bun.sleep(1)
  }
  await Promise.all(sends)
  return kept.sort((a, b) => a - b)
}

function numbersOf(stored: readonly StoredRecord[]): number[] {
  return stored.map(({ value }) => (value as { n: number }).n)
}

function expectKeysInOrder(stored: readonly StoredRecord[]): void {
  const latest = new Map<string, number>()
  for (const { key, value } of stored) {
    const { n } = value as { n: number }
    expect(n).toBeGreaterThan(latest.get(key!) ?? -1)
    latest.set(key!, n)
  }
}

function range(count: number): number[] {
  return Array.from({ length: count }, (_, n) => n)
}

async function expectNaruError(promise: Promise<unknown>): Promise<NaruError> {
  const error: unknown = await promise.then(
    () => null,
    (reason: unknown) => reason,
  )
  expect(error).toBeInstanceOf(NaruError)
  return error as NaruError
}

describe('producing records', () => {
  test('stores records unchanged at the partition and offset that send returns', async () => {
    const topic = await newTopic()
    const records = [
      { key: 'ann', value: { item: '茶', price: 2.5 }, headers: { trace: 'é1' }, tags: ['vip', 'new'] },
      { value: 'text' },
      { value: null, timestamp: 1_700_000_000_000 },
      { key: new Uint8Array([0xff]), value: new Uint8Array([1, 0xff]) },
      { key: 'ann', tombstone: true as const },
    ]
    const sent = await withProducer({}, (producer) =>
      Promise.all(records.map((record) => producer.send(topic, record))),
    )
    expect(sent.map(({ partition, offset }) => [partition, offset])).toEqual(range(5).map((n) => [0, n]))
    expect(await fixture.stored(topic)).toMatchObject([
      records[0],
      { value: 'text' },
      { value: null, timestamp: 1_700_000_000_000 },
      { keyBase64: '/w==', valueBase64: 'Af8=' },
      { key: 'ann', tombstone: true },
    ] as object[])
  })

  test('partitions records by key, spreads keyless records and honours an explicit partition', async () => {
    const topic = await newTopic(5)
    await withProducer({ lingerMs: 0 }, async (producer) => {
      for (let n = 0; n < 40; n++) await producer.send(topic, { key: `key-${n}`, value: n })
      for (let n = 0; n < 10; n++) await producer.send(topic, { value: n })
      expect((await producer.send(topic, { value: 'there', partition: 3 })).partition).toBe(3)
    })
    const slots = new HashSlotToPartitionTable([0, 1, 2, 3, 4])
    const stored = await fixture.stored(topic)
    for (const { key, partition } of stored.filter((record) => record.key !== undefined)) {
      const bytes = new TextEncoder().encode(key)
      expect(partition).toBe(slots.partitionOf(hashSlotOfKey(bytes, 0, bytes.length)))
    }
    const keyless = stored.filter(({ key, value }) => key === undefined && value !== 'there')
    expect(new Set(keyless.map(({ partition }) => partition)).size).toBe(5)
  })

  test('compresses with gzip and accepts single records larger than batchBytes', async () => {
    const topic = await newTopic()
    const filling = 'abcdefghij'.repeat(1_000)
    await withProducer({ compression: 'gzip', batchBytes: 2_000 }, async (producer) => {
      await Promise.all(range(20).map((n) => producer.send(topic, { value: { n, filling } })))
      expect(producer.metrics.bytesAcknowledged).toBeLessThan(20 * 1_000)
    })
    expect(await fixture.stored(topic)).toMatchObject(range(20).map((n) => ({ value: { n, filling } })))
  })

  test('stores each record intact if many large batches reuse the same buffers', async () => {
    const topic = await newTopic()
    const values = range(200).map((n) => ({ n, filling: String(n % 10).repeat(10_000) }))
    await withProducer({ batchBytes: 100_000, bufferBytes: 400_000, lingerMs: 50 }, (producer) =>
      Promise.all(values.map((value) => producer.send(topic, { value }))),
    )
    expect((await fixture.stored(topic)).map(({ value }) => value)).toEqual(values)
  })

  test('the producer creates a missing topic unless the createTopics option is false', async () => {
    await withProducer({}, (producer) => producer.send('made-by-use', { value: 1 }))
    expect(await fixture.stored('made-by-use')).toHaveLength(1)
    const error = await withProducer({ createTopics: false }, (producer) =>
      expectNaruError(producer.send('not-made', { value: 1 })),
    )
    expect(error).toMatchObject({ code: 'unknown-topic', outcome: 'none' })
    expect(error.message).toContain('Topic "not-made" does not exist')
  })

  test('fails with unknown-topic if the broker has automatic topic creation disabled', async () => {
    const strict = await BrokerFixture.start(['--auto-create-topics', 'false'])
    try {
      const error = await withProducer({ brokers: strict.url }, (producer) =>
        expectNaruError(producer.send('mistyped', { value: 1 })),
      )
      expect(error).toMatchObject({ code: 'unknown-topic', outcome: 'none' })
      await strict.broker.call('PUT', '/v1/topics/made', {})
      await withProducer({ brokers: strict.url }, (producer) => producer.send('made', { value: 1 }))
      expect(await strict.stored('made')).toHaveLength(1)
    } finally {
      await strict.end()
    }
  })
})

describe('producer under request failures', () => {
  test('retries batches whose responses are lost and stores each record once and in order', async () => {
    const topic = await newTopic(2)
    proxy.fault = (request, nth) => (isBatchesRequest(request) && nth % 3 === 0 ? { kind: 'lose-answer' } : null)
    const kept = await withProducer({ batchBytes: 500 }, async (producer) => {
      const sent = await sendNumbers(producer, topic, 500)
      expect(producer.metrics.retries).toBeGreaterThan(0)
      return sent
    })
    expect(kept).toEqual(range(500))
    const stored = await fixture.stored(topic)
    expect(numbersOf(stored).sort((a, b) => a - b)).toEqual(range(500))
    expectKeysInOrder(stored)
  })

  test('stores each record once and in order despite 503 errors and delayed responses', async () => {
    const topic = await newTopic(3)
    const refused = new Set([2, 5, 6, 11, 17])
    let batches = 0
    proxy.fault = (request) => {
      if (!isBatchesRequest(request)) return null
      batches++
      if (refused.has(batches)) {
        const response = shuttingDownResponse()
        response.headers.delete('retry-after')
        return { kind: 'refuse', response }
      }
      return batches % 4 === 0 ? { kind: 'delay', ms: 30 } : null
    }
    const kept = await withProducer({ batchBytes: 500 }, (producer) => sendNumbers(producer, topic, 400, 20))
    expect(kept).toEqual(range(400))
    const stored = await fixture.stored(topic)
    expect(stored).toHaveLength(400)
    expectKeysInOrder(stored)
  })

  test('waits for the Retry-After interval before retrying', async () => {
    const topic = await newTopic()
    await withProducer({}, async (producer) => {
      await producer.send(topic, { value: 0 })
      let refusedAtMs = 0
      proxy.fault = (request) => {
        if (!isBatchesRequest(request) || refusedAtMs > 0) return null
        refusedAtMs = performance.now()
        return { kind: 'refuse', response: shuttingDownResponse() }
      }
      await producer.send(topic, { value: 1 })
      expect(performance.now() - refusedAtMs).toBeGreaterThanOrEqual(950)
    })
  })

  test('still stores later batches after one batch is permanently rejected', async () => {
    const topic = await newTopic()
    await fixture.broker.call('PATCH', `/v1/topics/${topic}`, { config: { recordBytesMax: 2_000 } })
    await withProducer({ batchBytes: 1_000 }, async (producer) => {
      const sends = range(60).map((n) =>
        producer.send(topic, { value: { n, filling: n === 20 ? 'x'.repeat(5_000) : '' } }).then(
          () => n,
          (error: NaruError) => error,
        ),
      )
      const outcomes = await Promise.all(sends)
      const failed = outcomes.filter((outcome) => outcome instanceof NaruError)
      expect(failed.length).toBeGreaterThan(0)
      for (const error of failed) expect(error).toMatchObject({ code: 'bad-batch', outcome: 'none' })
      const kept = outcomes.filter((outcome) => typeof outcome === 'number')
      expect(numbersOf(await fixture.stored(topic))).toEqual(kept)
      expect(kept).toContain(59)
    })
  })

  test('stores the batches after a rejected one if their sequence errors arrive out of order', async () => {
    const topic = await newTopic()
    await fixture.broker.call('PATCH', `/v1/topics/${topic}`, { config: { recordBytesMax: 2_000 } })
    await withProducer({ batchBytes: 1_000 }, async (producer) => {
      await producer.send(topic, { value: { n: 0 } })
      // The batch with sequence 1 is rejected. Hold the responses to 1 and 2 until the client has the one to 3.
      const held = Promise.withResolvers<void>()
      const gap = { code: 'gap', status: 409, detail: 'gap', outcome: 'none', retryable: false, expectedSeq: 1 }
      proxy.fault = (request) => {
        const sequence = request.headers.get('producer-seq')
        if (sequence === '1' || sequence === '2') return { kind: 'hold-answer', until: held.promise }
        if (sequence !== '3') return null
        setTimeout(held.resolve, 200)
        return {
          kind: 'refuse',
          response: Response.json(gap, { status: 409, headers: { 'content-type': 'application/problem+json' } }),
        }
      }
      const sends = [5_000, 900, 900].map((bytes, i) =>
        producer.send(topic, { value: { n: i + 1, filling: 'x'.repeat(bytes) } }),
      )
      const outcomes = await Promise.allSettled(sends)
      expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled'])
    })
    expect(numbersOf(await fixture.stored(topic))).toEqual([0, 2, 3])
  })

  test('without idempotence, reports an unknown outcome for a lost response instead of retrying', async () => {
    const topic = await newTopic()
    await withProducer({ idempotence: false }, async (producer) => {
      await producer.send(topic, { value: 0 })
      let isLost = false
      proxy.fault = (request) => {
        if (!isBatchesRequest(request) || isLost) return null
        isLost = true
        return { kind: 'lose-answer' }
      }
      expect(await expectNaruError(producer.send(topic, { value: 1 }))).toMatchObject({
        outcome: 'unknown',
        retryable: true,
      })
    })
    expect(await fixture.stored(topic)).toHaveLength(2)
  })

  test('while the broker disk is full, the producer limits its buffer and reports an error, and it resumes sending once space is free', async () => {
    const topic = await newTopic()
    await withProducer({ bufferBytes: 20_000, deliveryTimeoutMs: 400 }, async (producer) => {
      // Load the topic metadata first, because on a busy host that can take longer than the delivery timeout.
      await pollUntilTrue(Date.now() + 30_000, () => producer.send(topic, { value: 'first' }).then(() => true))
      proxy.fault = (request) => (isBatchesRequest(request) ? { kind: 'refuse', response: diskLowResponse() } : null)
      const errors: NaruError[] = []
      for (let n = 0; n < 500; n++) {
        const room = producer.add(topic, { value: { n, filling: 'x'.repeat(200) } })
        await room?.catch((error: NaruError) => void errors.push(error))
        expect(producer.metrics.bufferedBytes).toBeLessThan(21_000)
        if (errors.length > 2) break
      }
      const error = await expectNaruError(producer.flush())
      expect(error).toMatchObject({ outcome: 'unknown', cause: { outcome: 'none' } })
      expect(error.message).toMatch(/disk is nearly full|timed out waiting for buffer space/)
      proxy.fault = () => null
      await pollUntilTrue(Date.now() + 30_000, () => producer.send(topic, { value: 'space again' }).then(() => true))
    })
    expect((await fixture.stored(topic)).at(-1)!.value).toBe('space again')
  })

  test('producer.add yields to the event loop, so that acknowledgements arrive before a tight loop of calls fills the send buffer', async () => {
    const topic = await newTopic()
    const bufferBytes = 64 << 20
    await withProducer({ brokers: fixture.url, batchBytes: 1_000, bufferBytes }, async (producer) => {
      const record = { value: new Uint8Array(800) }
      while (producer.metrics.batchesAcknowledged === 0) {
        const turn = producer.add(topic, record)
        if (turn !== undefined) await turn
      }
      expect(producer.metrics.bufferedBytes).toBeLessThan(bufferBytes / 2)
    })
  })

  test('rejects sends with buffer-full if the caller ignores backpressure', async () => {
    const topic = await newTopic()
    await withProducer({ bufferBytes: 100_000 }, async (producer) => {
      const sends = range(12_000).map((n) => producer.send(topic, { value: { n } }))
      const refused = (await Promise.allSettled(sends)).filter(({ status }) => status === 'rejected')
      expect(refused.length).toBeGreaterThan(0)
      for (const { reason } of refused as PromiseRejectedResult[]) {
        expect(reason).toMatchObject({ code: 'buffer-full', outcome: 'none' })
      }
      expect(await fixture.stored(topic)).toHaveLength(12_000 - refused.length)
    })
  })

  test('if no broker is listening, send fails with the error code "unreachable" and a message that suggests checking the broker URL', async () => {
    const error = await withProducer({ brokers: 'http://127.0.0.1:1', deliveryTimeoutMs: 300 }, (producer) =>
      expectNaruError(producer.send('any', { value: 1 })),
    )
    expect(error).toMatchObject({ code: 'unreachable', outcome: 'none', retryable: true })
    expect(error.message).toContain('Check that a broker is running and that the URL is correct.')
  })
})

describe('producer under broker failures', () => {
  test('stores each acknowledged record once and in order across repeated broker kills', async () => {
    const topic = await newTopic(3)
    await withProducer({ brokers: fixture.url, batchBytes: 1_000 }, async (producer) => {
      const sending = sendNumbers(producer, topic, 3_000, 10)
      // Only the retries of produce requests are counted, so the first kill must not hit the producer's setup.
      while (producer.metrics.requests === 0) await Bun.sleep(1)
      for (let round = 0; round < 3; round++) {
        await Bun.sleep(60 * round)
        await fixture.broker.kill()
        await fixture.start()
      }
      expect(await sending).toEqual(range(3_000))
      expect(producer.metrics.retries).toBeGreaterThan(0)
    })
    const stored = await fixture.stored(topic)
    expect(numbersOf(stored).sort((a, b) => a - b)).toEqual(range(3_000))
    expectKeysInOrder(stored)
  })

  test('stores each record once and in order if the broker is suspended for longer than the request timeout', async () => {
    const topic = await newTopic()
    await withProducer({ brokers: fixture.url, requestTimeoutMs: 150, batchBytes: 500 }, async (producer) => {
      const sending = sendNumbers(producer, topic, 300, 10)
      await Bun.sleep(10)
      process.kill(fixture.broker.pid, 'SIGSTOP')
      await Bun.sleep(600)
      process.kill(fixture.broker.pid, 'SIGCONT')
      expect(await sending).toEqual(range(300))
    })
    const stored = await fixture.stored(topic)
    expect(numbersOf(stored).sort((a, b) => a - b)).toEqual(range(300))
    expectKeysInOrder(stored)
  })
})

describe('partition changes', () => {
  const retire = (topic: string) =>
    fixture.broker.call('POST', `/v1/topics/${topic}/partitions/1/retire`, { afterMs: 60_000 })

  test.each(['none', 'gzip'] as const)(
    'reroutes the records of a retired partition intact and in order, with compression %s',
    async (compression) => {
      const topic = await newTopic(2)
      await withProducer({ compression, batchBytes: 400 }, async (producer) => {
        await producer.send(topic, { value: 0, partition: 1 })
        await retire(topic)
        const records = range(60).map((n) => ({
          key: `k${n % 7}`,
          value: { n },
          tags: [`t${n % 2}`],
          headers: { n: `${n}` },
          timestamp: n,
        }))
        const pinned = expectNaruError(producer.send(topic, { value: 0, partition: 1 }))
        const sending = Promise.all(records.map((record) => producer.send(topic, record)))
        await producer.flush()
        expect(producer.metrics).toMatchObject({ recordsAcknowledged: 61, recordsFailed: 1, bufferedBytes: 0 })
        const stored = (await fixture.stored(topic)).filter(({ partition }) => partition === 0)
        expect((await sending).map(({ offset }) => stored[offset])).toMatchObject(records)
        expect(stored).toHaveLength(60)
        expectKeysInOrder(stored)
        expect(await pinned).toMatchObject({ code: 'partition-retiring', outcome: 'none' })
      })
    },
  )

  test('stores every record once and each key in order across two resizes', async () => {
    const topic = await newTopic(2)
    await withProducer({ batchBytes: 400 }, async (producer) => {
      const sends: Promise<unknown>[] = []
      const sendMore = (): Promise<unknown> => {
        for (const n of range(30).map((i) => sends.length + i))
          sends.push(
            producer.send(topic, {
              key: `k${n % 7}`,
              value: { n },
              idempotencyKey: n % 100 === 99 ? `${n}` : undefined,
            }),
          )
        return sends.at(-30)!
      }
      for (const count of [8, 3]) {
        await sendMore()
        const resizing = fixture.broker.call('POST', `/v1/topics/${topic}/resize`, { count })
        for (let i = 0; i < 3; i++) await sendMore()
        await resizing
        await sendMore()
      }
      await Promise.all(sends)
      const stored = (await fixture.stored(topic)).sort((a, b) => a.partition - b.partition || a.offset - b.offset)
      expect(stored).toHaveLength(sends.length)
      for (const k of range(7))
        expect(numbersOf(stored).filter((n) => n % 7 === k)).toEqual(range(sends.length).filter((n) => n % 7 === k))
    })
  })
})

describe('records with idempotency keys', () => {
  test('stores a record once although two producers batch it differently', async () => {
    const topic = await newTopic(3)
    const relay = (count: number) =>
      withProducer({}, async (producer) => {
        const sent = await Promise.all(
          range(count).map((n) => producer.send(topic, { value: { n }, idempotencyKey: `row-${n}` })),
        )
        expect(producer.metrics).toMatchObject({ requests: 1, recordsAcknowledged: count, bufferedBytes: 0 })
        return sent
      })
    const first = await relay(20)
    expect(await relay(21)).toMatchObject([
      ...first.map((sent) => ({ ...sent, duplicate: true })),
      { duplicate: false },
    ])
    expect(await fixture.stored(topic)).toHaveLength(21)
  })

  test('batches records that alternate between partitions, without overtaking one that the broker routes', async () => {
    const topic = await newTopic(3)
    await withProducer({ lingerMs: 60_000 }, async (producer) => {
      const sends = range(61).map((n) =>
        producer.send(topic, { value: { n }, idempotencyKey: `${n}`, partition: n === 30 ? undefined : n % 3 }),
      )
      await producer.flush()
      expect(producer.metrics.requests).toBe(7)
      expect((await sends[30]).offset).toBe(10)
    })
  })

  test.each([[[]], [['--idempotency-key', 'k']]])(
    'naru produce %j does not count a repeat as stored',
    async (flags) => {
      const topic = await newTopic(3)
      const input = ['a', 'b', 'a']
        .map((idempotencyKey) => `${JSON.stringify({ value: 1, idempotencyKey })}\n`)
        .join('')
      const { err } = await runCli(['produce', topic, '--format', 'record', '--server', fixture.url, ...flags], {
        input,
      })
      expect(err).toBe(`2 records stored in ${topic}, 1 already stored\n`)
    },
  )

  test('a failed upload does not count a repeat as stored', async () => {
    const topic = await newTopic(3)
    const input = `${'{"value":1,"idempotencyKey":"a"}\n'.repeat(3)}{"value":\n`
    const flags = ['--format', 'record', '--idempotency-key', 'k', '--server', fixture.url]
    const { err } = await runCli(['produce', topic, ...flags], { input })
    expect(err).toContain('(1 record stored, 2 already stored)')
  })

  test('keeps the order of records with and without idempotency keys', async () => {
    const topic = await newTopic(3)
    await withProducer({ batchBytes: 300 }, async (producer) => {
      const records = range(100).map((n) => ({
        key: 'k',
        value: { n },
        idempotencyKey: n % 20 === 9 ? `${n}` : undefined,
      }))
      const sent = await Promise.all(records.map((record) => producer.send(topic, record)))
      expect(sent.map(({ offset }) => offset)).toEqual(range(100))
    })
  })
})

describe('flushing and closing a producer', () => {
  test('close does not repeat the error that a concurrent flush reports', async () => {
    await fixture.broker.setUp('PUT', '/v1/topics/flushed', { config: { recordBytesMax: 1_024 } })
    const producer = new Producer({ brokers: fixture.url, onWarning() {} })
    await producer.send('flushed', { value: 1 })
    void producer.add('flushed', { value: 'x'.repeat(2_000) })
    const results = await Promise.allSettled([producer.flush(), producer.close()])
    expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled'])
  })

  test('flush and close store all added records, and send fails after close', async () => {
    const topic = await newTopic()
    const producer = new Producer({ brokers: fixture.url, lingerMs: 60_000 })
    for (let n = 0; n < 100; n++) await producer.add(topic, { value: { n } })
    await producer.flush()
    expect(numbersOf(await fixture.stored(topic))).toEqual(range(100))
    await producer.add(topic, { value: { n: 100 } })
    await producer.close()
    expect(await fixture.stored(topic)).toHaveLength(101)
    expect(await expectNaruError(producer.send(topic, { value: 1 }))).toMatchObject({ code: 'closed', outcome: 'none' })
    const { metrics } = producer
    expect(metrics).toMatchObject({
      recordsAccepted: 101,
      recordsAcknowledged: 101,
      recordsFailed: 0,
      bufferedBytes: 0,
    })
  })

  test('close times out if the broker does not respond, and pending sends fail with an unknown outcome', async () => {
    const topic = await newTopic()
    const producer = new Producer({ brokers: proxy.url })
    await producer.send(topic, { value: 0 })
    proxy.fault = () => ({ kind: 'delay', ms: 1_000 })
    const sent = expectNaruError(producer.send(topic, { value: 1 }))
    await producer.close({ timeoutMs: 50 })
    expect(await sent).toMatchObject({ code: 'closed', outcome: 'unknown' })
    proxy.fault = () => null
  })
})
