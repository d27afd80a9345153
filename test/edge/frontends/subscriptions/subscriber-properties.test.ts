// Property test for subscribers with small buffers, limited credit, random disconnects and added partitions. A
// subscriber that resumes from its latest cursor must receive every record once and in order within each partition.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { repetitionCount } from '../../../support/repetitions.ts'
import { type FakeSocket, type DeliveredRecord, SubscriptionRig } from './subscription-rig.ts'

type Step =
  | { kind: 'produce'; partition: number; count: number; bytes: number }
  | { kind: 'read'; reader: number; bytes: number }
  | { kind: 'credit'; reader: number; records: number }
  | { kind: 'cut'; reader: number }
  | { kind: 'pass'; ms: number }
  | { kind: 'grow' }

const READER_COUNT = 5

const stepArbitrary: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('produce' as const),
      partition: fc.nat(3),
      count: fc.integer({ min: 1, max: 20 }),
      bytes: fc.constantFrom(1, 1, 100, 20_000),
    }),
  },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('read' as const),
      reader: fc.nat(READER_COUNT - 1),
      bytes: fc.constantFrom(0, 500, 5_000, 500_000),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('credit' as const),
      reader: fc.nat(READER_COUNT - 1),
      records: fc.integer({ min: 1, max: 60 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cut' as const), reader: fc.nat(READER_COUNT - 1) }) },
  {
    weight: 4,
    arbitrary: fc.record({ kind: fc.constant('pass' as const), ms: fc.constantFrom(0, 0.1, 0.3, 1, 20_000) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('grow' as const) }) },
)

/** A simulated client that stores its received records and its latest cursor. */
class SimulatedSubscriber {
  readonly records: DeliveredRecord[] = []
  socket!: FakeSocket
  #cursor: string | null = null
  #seen = 0

  constructor(
    readonly rig: SubscriptionRig,
    readonly hasCredit: boolean,
    readonly filter: { tags: string[] } | { keys: string[] } | null,
  ) {
    this.connect()
  }

  connect(): void {
    this.socket = this.rig.connect()
    this.#seen = 0
    this.socket.roomBytes = 2_000
    this.socket.say({
      op: 'subscribe',
      id: 's',
      topics: ['t'],
      ...(this.#cursor === null ? null : { cursor: this.#cursor }),
      ...(this.hasCredit ? { credit: { records: 10, bytes: 1_000_000 } } : null),
      ...this.filter,
    })
  }

  /** Processes the messages received so far, drops the connection and resubscribes from the latest cursor. */
  cut(): void {
    this.take()
    this.socket.hangUp()
    this.connect()
  }

  take(): void {
    for (; this.#seen < this.socket.messages.length; this.#seen++) {
      const message = this.socket.messages[this.#seen]
      if (typeof message['cursor'] === 'string') this.#cursor = message['cursor']
      if (message.op === 'records') this.records.push(...(message['records'] as DeliveredRecord[]))
      expect(message.op).not.toBe('reset')
      expect(message.op).not.toBe('error')
    }
  }
}

function runScenario(steps: readonly Step[], seed: number): void {
  const rig = new SubscriptionRig(seed)
  rig.createTopic('t')
  let partitions = 1
  let produced = 0
  const readers = [
    new SimulatedSubscriber(rig, false, null),
    new SimulatedSubscriber(rig, true, null),
    new SimulatedSubscriber(rig, false, { tags: ['even'] }),
    new SimulatedSubscriber(rig, false, { keys: ['k0'] }),
    new SimulatedSubscriber(rig, true, { keys: ['k0'] }),
  ]
  const producer = rig.connect()
  for (const step of steps) {
    switch (step.kind) {
      case 'produce': {
        const records = Array.from({ length: step.count }, () => {
          const value = [produced++, 'x'.repeat(step.bytes)]
          return { value, key: `k${produced % 11}`, tags: [produced % 2 === 0 ? 'even' : 'odd'] }
        })
        producer.say({ op: 'produce', id: 'p', topic: 't', partition: step.partition % partitions, records })
        break
      }
      case 'read':
        readers[step.reader].socket.read(step.bytes)
        break
      case 'credit':
        if (readers[step.reader].hasCredit) {
          readers[step.reader].socket.say({
            op: 'credit',
            sub: 's',
            records: step.records,
            bytes: step.records * 1_000,
          })
        }
        break
      case 'cut':
        readers[step.reader].cut()
        break
      case 'pass':
        rig.pass(step.ms)
        break
      case 'grow':
        if (partitions < 4) rig.clock.run(rig.broker.submit({ kind: 'add-partitions', name: 't', count: ++partitions }))
    }
    for (const reader of readers) {
      if (reader.socket.closed !== null) reader.cut()
    }
  }
  for (const reader of readers) {
    reader.socket.read(1e9)
    reader.socket.roomBytes = 1e9
    if (reader.hasCredit) reader.socket.say({ op: 'credit', sub: 's', records: 1_000_000, bytes: 500_000_000 })
  }
  rig.pass(100)
  for (const reader of readers) {
    reader.take()
    const interval = reader.filter === null ? 1 : 'tags' in reader.filter ? 2 : 11
    const wanted = Array.from({ length: produced }, (_, i) => i).filter((i) => (i + 1) % interval === 0)
    const got = reader.records.map(({ value }) => (value as [number])[0])
    expect(got.toSorted((a, b) => a - b)).toEqual(wanted)
    const latest = new Map<number, number>()
    for (const { partition, offset } of reader.records) {
      expect(offset).toBeGreaterThan(latest.get(partition) ?? -1)
      latest.set(partition, offset)
    }
  }
}

test('subscribers receive every record once and in order despite random disconnects, backpressure and added partitions', async () => {
  await fc.assert(fc.property(fc.array(stepArbitrary, { minLength: 5, maxLength: 60 }), fc.nat(), runScenario), {
    numRuns: repetitionCount(120, 40),
  })
})
