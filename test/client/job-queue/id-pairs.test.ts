// Each kind of job, in each state, meets each call that takes an id. A call that is confirmed, and is not a duplicate,
// must run and get its own result. The earlier job must keep its own.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Admin, JobQueue, type NaruError, NonRetryableError } from '../../../src/client/index.ts'
import { BrokerFixture } from '../broker-fixture.ts'

type Queue = JobQueue<string, string>
type State = (typeof STATES)[number]

let world: BrokerFixture

beforeAll(async () => void (world = await BrokerFixture.start()))
afterAll(() => world.end())

async function post({ name }: Queue, path: string, body?: unknown): Promise<ReturnType<typeof JSON.parse>> {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body ?? {}) }
  return (await fetch(`${world.url}/v1/queues/${name}/${path}`, init)).json()
}

/** Each stores a job with the value `first`, and returns its id. */
const KINDS: Record<string, (queue: Queue, id: string) => Promise<string>> = {
  plain: async (queue, id) => (await queue.add('first', { id: `${id}.0` })).id,
  random: async (queue) => (await queue.add('first')).id,
  'named by the broker': async (queue) => (await post(queue, 'jobs', 'first')).id,
  delayed: async (queue, id) => (await queue.add('first', { id, delayMs: 1 })).id,
  'delayed and named by the broker': async (queue) => (await post(queue, 'jobs?delay=1ms', 'first')).id,
  final: async (queue, id) => (await queue.addBatch([], { final: 'first', id })).id,
  'random final': async (queue) => (await queue.addBatch([], { final: 'first' })).id,
  member: async (queue, id) => (await queue.addBatch(['first'], { final: 'other', id })).jobIds[0],
  'random member': async (queue) => (await queue.addBatch(['first'], { final: 'other' })).jobIds[0],
  merged: async (queue, id) =>
    (await queue.addMany([id, `${id}-2`].map((id) => ({ id, key: id.replace('-2', ''), value: 'first' }))))[0].id,
  async scheduled(queue, id) {
    const admin = new Admin({ brokers: world.url })
    await queue.schedule(id, { cron: '0 0 1 1 *', value: 'first' })
    const list = async () => (await admin.listJobs(queue.name, queue.name, { state: 'waiting' })).jobs
    const count = (await list()).length
    await fetch(`${world.url}/v1/schedules/${queue.name}.${id}/run`, { method: 'POST' })
    while ((await list()).length === count) await Bun.sleep(10)
    return (await list()).at(-1)!.id!
  },
}

/** Each tries to store a job with the value `second` under the id, or under ids that include it. */
const CALLS: Record<string, (queue: Queue, id: string) => Promise<{ duplicate?: boolean }>> = {
  add: (queue, id) => queue.add('second', { id }),
  'delayed add': (queue, id) => queue.add('second', { id, delayMs: 1 }),
  'batch of that id': (queue, id) => queue.addBatch(['second'], { final: 'second', id }),
  'batch with such a member': (queue, id) =>
    queue.addBatch(['second'], { final: 'second', id: id.replace(/\.0$/, '') }),
}
const STATES = ['waiting', 'running', 'completed', 'dead', 'cancelled', 'purged'] as const

test.concurrent.each(Object.keys(KINDS).flatMap((kind) => STATES.map((state): [string, State] => [kind, state])))(
  'the id of a job that is %s and %s is never shared',
  async (kind, state) => {
    const name = `${kind.replaceAll(' ', '-')}-${state}`
    await using queue: Queue = new JobQueue(name, { brokers: world.url, onWarning: () => {} })
    await queue.configure({ merge: kind === 'merged' })
    const pairs: { call: string; id: string }[] = []
    for (const [n, call] of Object.keys(CALLS).entries()) pairs.push({ call, id: await KINDS[kind](queue, `j${n}`) })
    for (const { id } of pairs) while ((await queue.get(id))?.state === 'delayed') await Bun.sleep(10)

    const mayFinish = Promise.withResolvers<void>()
    const work = () =>
      queue.work(
        async ({ value }) => {
          if (state === 'running') await mayFinish.promise
          if (state === 'dead' && value === 'first') throw new NonRetryableError('dead')
          return value
        },
        { concurrency: 16 },
      )
    const outcomeOf = (id: string) => queue.result(id, { waitMs: 60_000 }).catch((error: Error) => error.name)
    const hasFailed = ['dead', 'cancelled', 'purged'].includes(state)
    const isWorking = ['running', 'completed', 'dead'].includes(state)
    if (isWorking) await work()
    if (state === 'running') while ((await queue.counts()).inFlight < pairs.length) await Bun.sleep(10)
    if (state === 'completed' || state === 'dead') await Promise.all(pairs.map(({ id }) => outcomeOf(id)))
    if (state === 'cancelled') for (const { id } of pairs) await queue.cancel(id)
    if (state === 'purged') await queue.purge()

    const [accepted, misreported]: string[][] = [[], []]
    for (const { call, id } of pairs) {
      const outcome = await CALLS[call](queue, id).catch((error: NaruError) => {
        if (error.code !== 'key-conflict' && error.code !== 'invalid') misreported.push(error.message)
        return null
      })
      if (outcome?.duplicate === false) accepted.push(call)
      // A duplicate promises that the earlier job runs. A batch runs its final job even if a member has failed.
      const isSameBatch = kind.endsWith('member') && call === 'batch with such a member'
      if (outcome?.duplicate === true && hasFailed && !isSameBatch) misreported.push(call)
    }
    mayFinish.resolve()
    expect([accepted, misreported]).toEqual([[], []])
    if (!isWorking) await work()
    const expected = hasFailed ? 'JobFailedError' : 'first'
    expect(await Promise.all(pairs.map(({ id }) => outcomeOf(id)))).toEqual(pairs.map(() => expected))
  },
  180_000,
)
