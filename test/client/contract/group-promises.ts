// The promises of the guides for a member of a consumer group.

import type { Consumer, ConsumerOptions, NaruError } from '../../../src/client/index.ts'
import {
  assertEqual,
  assertMatch,
  type Cell,
  type ClientPromise,
  failureOf,
  range,
  sleep,
  sorted,
  type Stage,
  until,
} from './stage.ts'

/** The shortest `pollMs` that the broker accepts. */
const POLL_MS = 6_000
const RECORD_MS = 400

/** A running member, with the values that it has processed and its rebalance callbacks. */
interface Running {
  readonly consumer: Consumer
  readonly values: number[]
  readonly events: string[]
  readonly held: Set<number>
  readonly done: Promise<void>
}

async function start(
  stage: Stage,
  options: Partial<ConsumerOptions> = {},
  handle: (value: number, consumer: Consumer) => unknown = () => stage.work(),
): Promise<Running> {
  const [values, events, held] = [[] as number[], [] as string[], new Set<number>()]
  const note = (event: string) => (places: readonly { partition: number }[]) => {
    for (const { partition } of places) held[event === 'assigned' ? 'add' : 'delete'](partition)
    events.push(event)
  }
  const callbacks = { onAssigned: note('assigned'), onRevoked: note('revoked'), onLost: note('lost') }
  const consumer = await stage.member({ ...callbacks, ...options })
  const done = (async () => {
    for await (const { value } of consumer) {
      await handle(value as number, consumer)
      values.push(value as number)
    }
  })()
  done.catch(() => {})
  return { consumer, values, events, held, done }
}

async function stop(...members: Running[]): Promise<number[]> {
  await Promise.all(members.flatMap(({ consumer, done }) => [consumer.close(), done]))
  return sorted(members.flatMap(({ values }) => values))
}

function untilProcessed(count: number, ...members: Running[]): Promise<void> {
  return until(() => new Set(members.flatMap(({ values }) => values)).size >= count)
}

function untilCommitted(stage: Stage, count: number): Promise<void> {
  return until(async () => (await stage.committed()) === count)
}

const isSlow = ({ pace }: Cell): boolean => pace === 'slow'

const PROMISES: readonly ClientPromise[] = [
  {
    title: 'members share the partitions as they join and leave, and process each record once',
    async run(stage) {
      await stage.createTopic(4, 60)
      const ann = await start(stage)
      await untilProcessed(10, ann)
      const bob = await start(stage)
      await until(() => ann.held.size === 2 && bob.held.size === 2)
      await stage.produce(60, 120)
      await until(() => bob.values.length > 0)
      await stop(ann)
      await stage.produce(120, 180)
      await untilCommitted(stage, 180)
      assertEqual(await stop(ann, bob), range(0, 180))
      assertEqual([await stage.memberCount(), ann.events, stage.warnings], [0, ['assigned', 'revoked'], []])
    },
  },
  {
    title: 'a record is committed when the next one is requested, and a record whose handler throws is not',
    async run(stage) {
      await stage.createTopic(1, 10)
      const ann = await start(stage, {}, async (n) => {
        if (n < 4) return stage.work()
        await untilCommitted(stage, 4)
        throw new Error('four')
      })
      assertEqual((await failureOf(ann.done)).message, 'four')
      const bob = await start(stage)
      await untilProcessed(6, bob)
      assertEqual(await stop(bob), range(4, 10))
    },
  },
  {
    title: 'a batch is committed when the next one is requested',
    isInCloudSlice: true,
    async run(stage) {
      await stage.createTopic()
      await stage.admin('POST', `/v1/topics/${stage.topic}/records`, {
        records: range(0, 10).map((value) => ({ value })),
      })
      const consumer = await stage.member()
      const batches = consumer.batches()
      assertEqual((await batches.next()).value!.records.length, 10)
      assertEqual(await stage.committed(), 0)
      const next = batches.next()
      await untilCommitted(stage, 10)
      await consumer.close()
      assertEqual((await next).done, true)
    },
  },
  ...(['at-least-once', 'at-most-once'] as const).map((delivery): ClientPromise => ({
    title: `a member that makes progress stays in the group although its batch takes longer than pollMs (${delivery})`,
    hasShortTimeout: true,
    when: isSlow,
    async run(stage) {
      // With at-most-once delivery, heartbeats suffice unless there are records that the member has not received.
      await stage.createTopic(1, 30)
      const ann = await start(stage, { delivery, pollMs: POLL_MS }, () => sleep(RECORD_MS))
      await untilProcessed(1, ann)
      await stage.produce(30, 31)
      await untilCommitted(stage, 31)
      await untilProcessed(31, ann)
      assertEqual([await stop(ann), ann.events, stage.warnings], [range(0, 31), ['assigned'], []])
    },
  })),
  {
    title: 'a member that is killed has committed all but its last few seconds of work',
    hasShortTimeout: true,
    when: isSlow,
    async child(stage) {
      await (
        await start(stage, {}, (n) => Promise.all([stage.report(n), sleep(RECORD_MS)]))
      ).done
    },
    async run(stage) {
      await stage.createTopic(1, 500)
      await stage.spawn()
      await until(async () => (await stage.childState()).reports.length >= 20)
      await stage.killChild()
      const repeated = (await stage.childState()).reports.length - (await stage.committed())
      assertEqual({ repeated, isFew: repeated >= 0 && repeated <= 10 }, { repeated, isFew: true })
    },
  },
  {
    title: 'a member commits during a batch although its handler never yields to the event loop',
    when: isSlow,
    async child(stage) {
      // A page may not block in `Atomics.wait`, which uses no CPU.
      const block = (until: number) => {
        if (stage.cell.runtime !== 'chromium') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RECORD_MS)
        while (Date.now() < until);
      }
      await (
        await start(stage, {}, () => block(Date.now() + RECORD_MS))
      ).done
    },
    async run(stage) {
      await stage.createTopic(1, 1_000)
      await stage.spawn()
      await until(async () => (await stage.committed()) >= 10)
      await stage.killChild()
    },
  },
  {
    title: 'a process can exit as soon as close resolves, without repeating a record or delaying the group',
    async child(stage) {
      let reached = () => {}
      const atLast = new Promise<void>((resolve) => (reached = resolve))
      const ann = await start(stage, {}, (n) => (n === 10 ? (reached(), sleep(50)) : stage.work()))
      await atLast
      await ann.consumer.close()
      await stage.exit()
    },
    async run(stage) {
      await stage.createTopic(1, 100)
      await stage.spawn()
      await until(async () => (await stage.childState()).hasEnded)
      assertEqual([await stage.committed(), await stage.memberCount()], [11, 0])
    },
  },
  ...(['signal listener', 'timer'] as const).map((caller): ClientPromise => ({
    title: `close in a ${caller} waits for slow processing, so that the process can exit without repeating a record`,
    when: (cell) => isSlow(cell) && cell.runtime !== 'chromium',
    async child(stage) {
      const consumer = await stage.member()
      const shutDown = async () => {
        await consumer.close()
        process.exit(0)
      }
      if (caller === 'timer') return consumer.run(() => (setTimeout(() => void shutDown()), sleep(4_000)))
      process.on('SIGTERM', () => void shutDown())
      for await (const _ of consumer) {
        process.kill(process.pid, 'SIGTERM')
        await sleep(4_000)
      }
    },
    async run(stage) {
      await stage.createTopic(1, 1)
      await stage.spawn()
      await until(async () => (await stage.childState()).hasEnded)
      assertEqual([await stage.committed(), await stage.memberCount()], [1, 0])
    },
  })),
  {
    title: 'a process that awaits close in the loop and exits is warned, and its restart does not wait for sessionMs',
    when: isSlow,
    async child(stage) {
      // The session outlasts the test.
      const consumer = await stage.member({ sessionMs: 300_000 })
      for await (const { value } of consumer) {
        if (value !== 3) continue
        await consumer.close()
        await stage.report(stage.warnings.map(({ code }) => code))
        await stage.exit()
      }
    },
    async run(stage) {
      await stage.createTopic(1, 5)
      await stage.spawn()
      await until(async () => (await stage.childState()).hasEnded)
      assertEqual((await stage.childState()).reports, [['close-incomplete']])
      const restarted = await start(stage)
      await untilProcessed(2, restarted)
      assertEqual(await stop(restarted), [3, 4])
    },
  },
  {
    title: 'a handler that awaits close keeps its partition, and commits a record that outlasts the shortened session',
    when: isSlow,
    async run(stage) {
      await stage.createTopic(1, 3)
      let isClosed = false
      const ann = await start(stage, {}, async (_, consumer) => {
        await consumer.close()
        isClosed = true
        await sleep(10_000)
      })
      await until(() => isClosed)
      const bob = await start(stage)
      await ann.done
      await untilProcessed(3, ann, bob)
      assertEqual([await stop(ann, bob), stage.warnings.map(({ code }) => code)], [[0, 1, 2], ['close-incomplete']])
    },
  },
  {
    title: 'close warns and resolves after pollMs if the current record never finishes',
    when: isSlow,
    async run(stage) {
      await stage.createTopic(1, 1)
      await new Promise<void>((resolve, reject) => {
        const hang = (_: number, consumer: Consumer) =>
          new Promise(() => setTimeout(() => void consumer.close().then(resolve)))
        start(stage, { pollMs: POLL_MS }, hang).catch(reject)
      })
      await until(() => stage.warnings.some(({ code }) => code === 'close-incomplete'))
      assertEqual(await stage.committed(), 0)
    },
  },
  {
    title: 'a handler can await close, and its record is committed when the loop ends',
    async run(stage) {
      await stage.createTopic(1, 100)
      let committedAtClose = 0
      const ann = await start(stage, {}, async (n, consumer) => {
        await stage.work()
        if (n === 10) committedAtClose = await consumer.close().then(() => stage.committed())
      })
      await ann.done
      assertEqual([committedAtClose, await stage.committed(), await stage.memberCount()], [10, 11, 0])
    },
  },
  ...(['record', 'batch'] as const).map((unit): ClientPromise => ({
    title: `close commits a ${unit} that takes more than 30 seconds to finish`,
    when: isSlow,
    async run(stage) {
      await stage.createTopic(1, 1)
      const consumer = await stage.member({ sessionMs: 20_000 })
      const handle = () => (void consumer.close(), sleep(32_000))
      if (unit === 'batch') await consumer.run(handle)
      else for await (const _ of consumer) await handle()
      assertEqual([await stage.committed(), await stage.memberCount(), stage.warnings], [1, 0, []])
    },
  })),
  {
    title: 'close resolves and warns if the processed records cannot be committed',
    async run(stage) {
      await stage.createTopic(1, 5)
      const { id, key } = await stage.createKey('consumer')
      let closed: Promise<void> | undefined
      const ann = await start(stage, { key }, async (_, consumer) => {
        void consumer.close()
        await stage.admin('DELETE', `/v1/keys/${id}`)
        // Wait until every broker knows that the key is revoked.
        const headers = { authorization: `Bearer ${key}` }
        for (const url of stage.brokers)
          await until(async () => (await fetch(`${url}/v1/topics`, { headers })).status === 401)
        await sleep(500)
        closed = sleep(0).then(() => consumer.close())
      })
      await ann.done
      await closed!
      assertEqual(
        stage.warnings.map(({ code }) => code),
        ['commit-failed'],
      )
    },
  },
  {
    title: 'a member releases a partition in the middle of a batch, and the new owner reads the rest',
    async run(stage) {
      await stage.createTopic(2, 600)
      // Until it is revoked, the first member would need minutes for its batch.
      let isRevoked = false
      const ann = await start(stage, { onRevoked: () => void (isRevoked = true) }, () => isRevoked || sleep(RECORD_MS))
      await untilProcessed(2, ann)
      const bob = await start(stage, {}, () => {})
      await untilCommitted(stage, 600)
      assertEqual([await stop(ann, bob), bob.values.length > 100, stage.warnings], [range(0, 600), true, []])
    },
  },
  {
    title: 'a paused member stays in the group for longer than pollMs, and releases revoked partitions',
    hasShortTimeout: true,
    async run(stage) {
      await stage.createTopic(2, 40)
      const ann = await start(stage, { pollMs: POLL_MS }, (_, consumer) => ann.values.length === 0 && consumer.pause())
      await untilProcessed(1, ann)
      await sleep(POLL_MS + 2_000)
      const bob = await start(stage)
      await until(() => bob.held.size === 1)
      ann.consumer.resume()
      await untilCommitted(stage, 40)
      assertEqual([ann.events, await stop(ann, bob)], [['assigned', 'revoked'], range(0, 40)])
    },
  },
  {
    title: 'a member that exceeds pollMs is told why and what to do, and resumes at the committed offset',
    hasShortTimeout: true,
    async run(stage) {
      await stage.createTopic(1, 10)
      const isTooSlow = ({ problem }: NaruError) => problem?.['timeout'] === 'pollMs'
      const ann = await start(stage, { pollMs: POLL_MS }, (n) => n === 5 && until(() => stage.warnings.some(isTooSlow)))
      await untilCommitted(stage, 10)
      assertEqual([await stop(ann), ann.events], [sorted([...range(0, 10), 5]), ['assigned', 'lost', 'assigned']])
      assertMatch(stage.warnings.find(isTooSlow), /within its pollMs of 6000 ms.*join with a higher pollMs/)
    },
  },
  {
    title: 'with at-most-once delivery, the records that a failed member received are not delivered again',
    async run(stage) {
      await stage.createTopic(1, 40)
      const options = { delivery: 'at-most-once', prefetchRecords: 10 } as const
      const ann = await start(stage, options, (n) => (n === 20 ? Promise.reject(new Error('twenty')) : stage.work()))
      await failureOf(ann.done)
      await stage.produce(40, 41)
      const bob = await start(stage, options)
      await until(() => bob.values.includes(40))
      assertEqual(
        (await stop(bob)).filter((n) => n <= 20),
        [],
      )
    },
  },
  {
    title: 'a member fails with group-differs if its settings conflict with those of the group',
    async run(stage) {
      await stage.createTopic()
      await (
        await start(stage)
      ).consumer.opened
      assertEqual((await failureOf((await start(stage, { delivery: 'at-most-once' })).done)).code, 'group-differs')
    },
  },
  {
    title: 'a static member gets its partitions back after a restart, without a rebalance',
    async run(stage) {
      await stage.createTopic(2)
      const [ann, bob] = [await start(stage, { static: 'left' }), await start(stage, { static: 'right' })]
      await until(() => ann.held.size === 1 && bob.held.size === 1)
      const [held, events] = [[...ann.held], [...bob.events]]
      await stop(ann)
      const again = await start(stage, { static: 'left' })
      await until(() => again.held.size === 1)
      assertEqual([[...again.held], bob.events], [held, events])
    },
  },
  {
    title: 'a member warns once about a topic that does not exist, and reads it once it is created',
    async run(stage) {
      const ann = await start(stage)
      await until(() => stage.warnings.length > 0)
      await stage.createTopic(1, 3)
      await untilProcessed(3, ann)
      assertEqual([await stop(ann), stage.warnings.map(({ code }) => code)], [range(0, 3), ['unknown-topic']])
    },
  },
  {
    title: 'transact writes the output of each record once, although the first handler throws',
    when: ({ transport }) => transport === 'poll',
    async run(stage) {
      await Promise.all([stage.createTopic(2, 40), stage.createTopic(1, 0, stage.output)])
      const key = await stage.key('transform')
      const producer = await stage.producer({ key })
      const transform = async (failAfter: number) => {
        const consumer = await stage.member({ key, prefetchRecords: 10 })
        await consumer.transact(producer, async ({ records }, transaction) => {
          for (const { key, value } of records) transaction.add(stage.output, { key, value })
          await stage.work()
          if (failAfter-- === 0) throw new Error('failed')
        })
      }
      assertEqual((await failureOf(transform(1))).message, 'failed')
      void transform(-1)
      await untilCommitted(stage, 40)
      await until(async () => (await stage.stored(stage.output)).length >= 40)
      assertEqual(sorted((await stage.stored(stage.output)).map(({ value }) => value)), range(0, 40))
    },
  },
  {
    title: 'a group processes every record and repeats no committed one while brokers are killed',
    isDisruptive: true,
    async run(stage) {
      await stage.createTopic(2, 40)
      const members = [await start(stage), await start(stage)]
      await untilCommitted(stage, 40)
      await stage.restartBroker()
      await stage.produce(40, 80)
      await stage.restartBroker()
      await untilCommitted(stage, 80)
      const values = await stop(...members)
      assertEqual([values.filter((n) => n < 40), sorted(new Set(values))], [range(0, 40), range(0, 80)])
    },
  },
]

/** An event stream cannot carry commits, so a group never uses it. */
export const GROUP_PROMISES = PROMISES.map((promise) => ({
  ...promise,
  when: (cell: Cell) => cell.transport !== 'events' && promise.when?.(cell) !== false,
}))
