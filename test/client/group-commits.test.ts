// A group member's commit applies only to the log that it has read, and survives a restart of its broker.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import { GroupMember } from '../../src/client/consumer/group-member.ts'
import { Consumer, Producer } from '../../src/client/index.ts'
import { pollUntilTrue, waitUntil } from '../support/broker-process.ts'
import { BrokerFixture } from './broker-fixture.ts'

let fixture: BrokerFixture
let names = 0
beforeAll(async () => (fixture = await BrokerFixture.start()))
afterAll(() => fixture.end())

const valuesOf = (prefix: string) => [0, 1, 2, 3].map((i) => prefix + i)
const describeGroup = (group: string) => fixture.broker.call('GET', `/v1/groups/${group}`)

async function createTopic(topic: string, prefix: string): Promise<void> {
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await fixture.broker.produce(
    topic,
    valuesOf(prefix).map((value) => ({ value })),
  )
}

/** Blocks the event loop meanwhile, so that a member's next commit crosses the news of the change. */
function recreateUnnoticed(topic: string, group: string, awaited: 'target' | 'assignment'): void {
  const records = valuesOf('new').map((value) => ({ value }))
  const script = `
    const headers = { 'content-type': 'application/json' }
    const call = (method, path, body) => fetch('${fixture.url}/v1/' + path, { method, headers, body })
    await call('DELETE', 'topics/${topic}')
    await call('PUT', 'topics/${topic}', '{"partitions":1}')
    await call('POST', 'topics/${topic}/records', '${JSON.stringify({ records })}')
    while ((await (await call('GET', 'groups/${group}')).json()).members[0].${awaited}.length === 0) await Bun.sleep(10)`
  expect(Bun.spawnSync([process.execPath, '-e', script], { timeout: 60_000 }).exitCode).toBe(0)
}

/** Starts a member that stops during the record `old1` until `proceed` is called. */
function startMember(way: string, group: string, topics: string[], pausesAt = 'old1') {
  const { promise: paused, resolve: proceed } = Promise.withResolvers<void>()
  const [seen, warnings] = [[], []]
  const consumer = new Consumer({
    brokers: fixture.url,
    topics,
    group,
    transports: [way === 'websocket' ? way : 'poll'],
    onWarning: ({ code }) => void warnings.push(code),
  })
  const handle = async ({ value }) => {
    seen.push(value)
    if (value === pausesAt) await paused
  }
  const run = async () => {
    if (way !== 'transact') for await (const record of consumer) await handle(record)
    else {
      await using producer = new Producer({ brokers: fixture.url })
      await consumer.transact(producer, async ({ records }) => {
        for (const record of records) await handle(record)
      })
    }
  }
  const done = run()
  const stop = async () => {
    const stopping = consumer.shutdown()
    proceed()
    await Promise.all([stopping, done])
  }
  return { consumer, seen, warnings, proceed, stop, done }
}

/** Returns what the group delivers to a new member, up to a record that is produced now. */
async function readRest(group: string, topic: string): Promise<string[]> {
  await fixture.broker.produce(topic, [{ value: 'end' }])
  const successor = startMember('poll', group, [topic], '')
  await waitUntil(() => successor.seen.includes('end'))
  await successor.stop()
  return successor.seen.slice(0, -1)
}

async function restartBroker(): Promise<void> {
  await fixture.broker.stop()
  await fixture.start()
}

const WAYS = ['websocket', 'poll', 'transact']

test.each(WAYS.flatMap((way) => [false, true].map((restarts) => [way, restarts])))(
  'a member that uses %s skips no record of a topic that is created again (broker restarts: %p)',
  async (way, restarts) => {
    const name = `t${names++}`
    await createTopic(name, 'old')
    const member = startMember(way, name, [name])
    await waitUntil(() => member.seen.includes('old1'))
    if (restarts) await restartBroker()
    // Only the broker of a connected WebSocket takes over the new topic without its client.
    recreateUnnoticed(name, name, way === 'websocket' && !restarts ? 'assignment' : 'target')
    await member.stop()
    expect(await readRest(name, name)).toEqual(valuesOf('new'))
    expect(member.warnings).not.toContain('commit-failed')
  },
)

test.each(WAYS)('a member that uses %s repeats no record if its other topic is deleted', async (way) => {
  const [gone, kept] = [`t${names++}`, `t${names++}`]
  await createTopic(gone, 'old')
  await fixture.broker.call('PUT', `/v1/topics/${kept}`, { partitions: 1 })
  const member = startMember(way, kept, [gone, kept])
  await waitUntil(() => member.seen.includes('old1'))
  await createTopic(kept, 'kept')
  await fixture.broker.call('DELETE', `/v1/topics/${gone}`)
  member.proceed()
  await waitUntil(() => member.seen.includes('kept3'))
  await member.stop()
  const rest = await readRest(kept, kept)
  expect([...member.seen.filter((value) => value.startsWith('kept')), ...rest]).toEqual(valuesOf('kept'))
  expect([member.warnings, member.consumer.connections]).toEqual([[], 1])
})

/** The order in which the consumer is shut down, its broker stops and starts, and its handler finishes. */
const ORDERS = [
  'shutdown stop start finish',
  'shutdown stop finish start',
  'stop shutdown start finish',
  'stop shutdown finish start',
  'stop finish shutdown start',
  'stop start shutdown finish',
]

test.each(['websocket', 'poll'].flatMap((way) => ORDERS.map((order) => [way, order])))(
  'a member that uses %s commits its last record and leaves after: %s',
  async (way, order) => {
    const name = `t${names++}`
    await createTopic(name, 'old')
    const member = startMember(way, name, [name])
    await waitUntil(() => member.seen.includes('old1'))
    const steps = {
      shutdown: () => void member.consumer.shutdown(),
      stop: () => fixture.broker.stop(),
      start: () => fixture.start(),
      finish: member.proceed,
    }
    for (const step of order.split(' ')) await steps[step]()
    await member.stop()
    expect(member.warnings).not.toContain('commit-failed')
    expect((await describeGroup(name)).members).toEqual([])
    expect([...member.seen, ...(await readRest(name, name))]).toEqual(valuesOf('old'))
  },
)

test.each(['websocket', 'poll'])('a member that uses %s and finds no broker ends with a warning', async (way) => {
  const name = `t${names++}`
  await createTopic(name, 'old')
  const member = startMember(way, name, [name])
  await waitUntil(() => member.seen.includes('old1'))
  await fixture.broker.stop()
  await member.stop()
  await fixture.start()
  expect(member.warnings.filter((code) => code === 'commit-failed')).toHaveLength(1)
})

test.each(['websocket', 'poll'])('an idle member that uses %s ends without a warning during an outage', async (way) => {
  const name = `t${names++}`
  await createTopic(name, 'old')
  const member = startMember(way, name, [name], '')
  await waitUntil(() => member.seen.includes('old3'))
  // A stopping broker ends a poll, whose response confirms the commit that it has carried.
  await pollUntilTrue(Date.now() + 60_000, async () => (await describeGroup(name)).partitions[0].lag === 0)
  await fixture.broker.stop()
  await waitUntil(() => member.consumer.transport === null)
  await member.stop()
  await fixture.start()
  expect(member.warnings).not.toContain('commit-failed')
})

test('a closing member that finds itself removed does not join again', async () => {
  const name = `t${names++}`
  await createTopic(name, 'old')
  const member = startMember('websocket', name, [name])
  await waitUntil(() => member.seen.includes('old1'))
  const [{ member: id }] = (await describeGroup(name)).members
  const { fetch } = globalThis
  const asked = Promise.withResolvers<void>()
  const removed = Promise.withResolvers<void>()
  using _ = spyOn(globalThis, 'fetch').mockImplementation(async (request, init) => {
    if (String(request.url ?? request).endsWith('/heartbeat')) {
      asked.resolve()
      await removed.promise
    }
    return fetch(request, init)
  })
  using detach = spyOn(GroupMember.prototype, 'detach')
  using socket = spyOn(globalThis, 'WebSocket')
  await restartBroker()
  await asked.promise
  void member.consumer.shutdown()
  await fixture.broker.call('DELETE', `/v1/groups/${name}/members/${id}`)
  removed.resolve()
  await waitUntil(() => detach.mock.calls.length > 0)
  expect((await describeGroup(name)).members).toEqual([])
  await member.stop()
  expect(socket).not.toHaveBeenCalled()
  expect(member.warnings).toContain('commit-failed')
})
