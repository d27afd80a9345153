// Both clients on a cluster that requires keys: every way of giving a credential, a leader that refuses what the gateway
// would have added, and an offline partition.

import { afterAll, beforeAll, describe, expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Producer } from '../../../../src/client/index.ts'
import { createScratchFolder, waitUntil } from '../../../support/broker-process.ts'
import { testRequiring } from '../../../support/requirements.ts'
import { SecuredBrokers } from '../harness.ts'
import { type Actor, type Call, type Result, type Runtime, RUNTIMES, startActors } from './actors.ts'
import { Gateway } from './gateway.ts'

interface Partitions {
  readonly partitions: readonly { partition: number; leader: number | null }[]
}

const ALL_RUNTIMES = Object.keys(RUNTIMES) as Runtime[]
const stack = new AsyncDisposableStack()
let brokers: SecuredBrokers
let gateway: Gateway
let actors: Record<Runtime, Actor>
let folder: string
let ticket: string
/** A topic with one record, whose only partition the gateway's broker does not lead. */
let remote: string

beforeAll(async () => {
  folder = stack.adopt(createScratchFolder('calls'), ({ remove }) => remove()).folder
  ;[brokers, actors] = await Promise.all([SecuredBrokers.start('cluster', folder), startActors(stack)])
  stack.defer(() => brokers.end())
  gateway = stack.adopt(await Gateway.start(brokers.urls[0]), (one) => one.end())
  await brokers.call('PUT', '/v1/topics/out', { partitions: 3 })
  for (let leader: number | null = 1; leader === 1;) {
    remote = crypto.randomUUID()
    const settings = { partitions: 1, replicationFactor: 1, config: { keyIndex: 'on' } }
    leader = (await brokers.call<Partitions>('PUT', `/v1/topics/${remote}`, settings)).partitions[0].leader
  }
  await brokers.call('PUT', `/v1/topics/${remote}/keys/k`, 'v')
  const request = { topics: [remote, 'out'], actions: ['read', 'write'], unfiltered: true }
  ticket = (await brokers.call<{ ticket: string }>('POST', '/v1/tickets', request)).ticket
})
afterAll(() => stack.disposeAsync())

/** One call of each class, and a consumer for each transport, with the options that each needs. */
async function listUses(actor: Actor): Promise<[title: string, options: object, call: Call][]> {
  const queue = crypto.randomUUID()
  await brokers.call('PUT', `/v1/topics/${remote}/queues/${queue}`, { from: 'earliest' })
  const reading = { name: 'Consumer.iterate', args: [1] }
  const shared: [string, object, Call][] = [
    ['producer', {}, actor.withRecord('Producer.send', 'out', { value: 1 })],
    ['key store', { topic: remote }, { name: 'KeyStore.get', args: ['k'] }],
    ['worker', { topic: remote, queue }, { name: 'Worker.run', args: [1] }],
  ]
  if (actor.runtime === 'python')
    return [...shared, ['admin', {}, { name: 'Admin.history', args: [remote] }], ['poll', { topics: remote }, reading]]
  return [
    ...shared,
    ['admin', {}, { name: 'Admin.getTopic', args: [remote] }],
    ['send', {}, actor.withRecord('send', 'out', { value: 1 })],
    ['history', { topic: remote }, { name: 'history', args: [] }],
    ...['poll', 'events', 'websocket'].map((transport): [string, object, Call] => [
      transport,
      { topics: remote, transports: [transport] },
      reading,
    ]),
  ]
}

/** Returns the uses that fail with these options. */
async function findFailures(
  actor: Actor,
  options: object,
  applies: (title: string) => boolean = () => true,
): Promise<string[]> {
  const uses = (await listUses(actor)).filter(([title]) => applies(title))
  const results = await Promise.all(uses.map(([, own, call]) => actor.call({ ...options, ...own }, call)))
  return results.flatMap(({ error }, at) => (error === undefined ? [] : `${uses[at][0]}: ${error.message}`))
}

function writeKeyFile(content: string | Buffer): string {
  const path = join(folder, crypto.randomUUID())
  writeFileSync(path, content)
  return path
}

const TYPESCRIPT_WAYS: Record<string, (key: string) => object> = {
  'a key with the line end of its file': (key) => ({ key: `${key}\r\n` }),
  'a function': (key) => ({ key: { $function: `${key}\n` } }),
  'an async function': (key) => ({ key: { $asyncFunction: key } }),
  'a ticket': () => ({ ticket: `${ticket}\n` }),
  'a function for a ticket': () => ({ ticket: { $asyncFunction: ticket } }),
}
const PYTHON_WAYS: Record<string, (key: string) => object> = {
  'a key with the line end of its file': (key) => ({ key: `${key}\r\n` }),
  'a function': (key) => ({ key: { $function: `${key}\n` } }),
  'a file with a byte order mark': (key) => ({ $env: { NARU_KEY_FILE: writeKeyFile(`\ufeff${key}\r\n`) } }),
  'a file in UTF-16': (key) => ({ $env: { NARU_KEY_FILE: writeKeyFile(Buffer.from(`\ufeff${key}`, 'utf16le')) } }),
  'a variable': (key) => ({ $env: { NARU_KEY_FILE: 'env:ADMIN_KEY', ADMIN_KEY: key } }),
}
/** The gateway of these tests cannot pass a WebSocket. */
const usesHttp = (title: string): boolean => title !== 'websocket'

for (const runtime of ALL_RUNTIMES) {
  describe(runtime, () => {
    const test = testRequiring(...RUNTIMES[runtime])

    for (const [way, optionsOf] of Object.entries(runtime === 'python' ? PYTHON_WAYS : TYPESCRIPT_WAYS)) {
      test.concurrent(`${way} works in every class and on every transport`, async () => {
        const takers = way === 'a ticket' ? /send|history|poll|events|websocket/ : /history|poll|events|websocket/
        const options = { brokers: brokers.urls[0], ...optionsOf(brokers.adminKey) }
        const applies = (title: string): boolean => !way.includes('ticket') || takers.test(title)
        expect(await findFailures(actors[runtime], options, applies)).toEqual([])
      })
    }

    test.concurrent('the user name and password of a URL reach the gateway', async () => {
      const basic = `Basic ${btoa('ann:p@ss')}`
      const { url } = gateway.openLane({
        authorize: (given) => (given === basic ? `Bearer ${brokers.adminKey}` : undefined),
      })
      expect(await findFailures(actors[runtime], { brokers: url.replace('//', '//ann:p%40ss@') }, usesHttp)).toEqual([])
    })

    test.concurrent('a client returns to the gateway that adds its key, if the leader refuses it', async () => {
      const actor = actors[runtime]
      const options = { brokers: gateway.openLane({ authorize: () => `Bearer ${brokers.adminKey}` }).url }
      expect(await findFailures(actor, options, usesHttp)).toEqual([])
      const calls = Array.from({ length: 9 }, (_, n) =>
        actor.withRecord('Producer.send', 'out', { key: `k${n}`, value: n }),
      )
      const id = crypto.randomUUID()
      for (const round of [1, 2]) {
        const results = await actor.callAll({ ...options, followLeader: 'any' }, calls, { id })
        expect(
          results.filter(({ error }) => error !== undefined),
          `round ${round}`,
        ).toEqual([])
      }
    })

    test.concurrent('no error shows a key, a password or a ticket', async () => {
      const actor = actors[runtime]
      // The gateway answers this path with a page that shows the request.
      const echoing = `${gateway.url}/echo`
      const reading = { name: runtime === 'python' ? 'Admin.history' : 'Admin.getTopic', args: ['t'] }
      const attempts: [object, Call][] = [
        [{ brokers: echoing, key: 'naru_SECRET' }, reading],
        [{ brokers: echoing, key: 'naru_SECRET\nSECRET' }, reading],
        [{ brokers: echoing, key: { $function: 'naru_SECRET\nSECRET' } }, reading],
        [{ brokers: echoing.replace('//', '//ann:SECRET@') }, reading],
        [{ brokers: 'http://ann:SECRET/#@localhost:1' }, reading],
        runtime === 'python'
          ? [{ brokers: echoing, $env: { NARU_KEY_FILE: 'naru_SECRET' } }, reading]
          : [{ brokers: echoing, ticket: 'SECRET' }, actor.withRecord('send', 't', { value: 1 })],
      ]
      const results = await Promise.all(
        attempts.map(([options, call]) => actor.call({ ...options, timeoutMs: 1_000 }, call)),
      )
      for (const { error } of results) expect(error!.text).not.toContain('SECRET')
    })
  })
}

testRequiring(...new Set(Object.values(RUNTIMES).flat()))(
  'while a partition is offline, sends to the others complete, and the rest are stored in order when it returns',
  async () => {
    const topic = 'unreplicated'
    const options = { brokers: brokers.urls, key: brokers.adminKey }
    const path = `/v1/topics/${topic}`
    await brokers.call('PUT', path, { partitions: 3, replicationFactor: 1 })
    const keys = Array.from({ length: 20 }, (_, n) => `k${n}`)
    const send = (
      actor: Actor,
      id: string,
      step: number,
      chosen: string[],
      name = 'Producer.send',
    ): Promise<Result[]> =>
      actor.callAll(
        options,
        chosen.map((key) => actor.withRecord(name, topic, { key, value: `${id} ${key} ${step}` })),
        { id },
      )
    const readValues = async (): Promise<string[]> =>
      (await brokers.call<{ records: { value: string }[] }>('GET', `${path}/records?limit=1000`)).records.map(
        ({ value }) => value,
      )
    const all = Object.values(actors)
    const [placed] = await Promise.all(all.map((actor) => send(actor, actor.runtime, 0, keys)))
    const lost = (await brokers.call<Partitions>('GET', path)).partitions.find(({ leader }) => leader === 1)!.partition
    const offline = keys.filter((_, at) => (placed[at].value as { partition: number }).partition === lost)
    const healthy = keys.filter((key) => !offline.includes(key))
    expect([offline.length > 0, healthy.length > 0]).toEqual([true, true])

    const restart = await brokers.kill(1)
    await waitUntil(async () => (await brokers.call<Partitions>('GET', path)).partitions[lost].leader === null)
    const held: Promise<Result[]>[] = []
    const completed = all.map(async (actor) => {
      const { runtime } = actor
      held.push(send(actor, runtime, 1, keys))
      const isStored = async (): Promise<boolean> => (await readValues()).includes(`${runtime} ${healthy.at(-1)} 1`)
      await waitUntil(isStored)
      const results = [...(await send(actor, runtime, 2, healthy)), ...(await send(actor, runtime, 3, healthy))]
      held.push(send(actor, runtime, 4, offline))
      // Another list of brokers gives a client that knows nothing yet. Its first broker is the one that is down.
      const cold = { ...options, brokers: [brokers.urls[0], brokers.urls[2]] }
      for (const name of runtime === 'python' ? ['Producer.send'] : ['send', 'Producer.send'])
        results.push(
          await actor.call(cold, actor.withRecord(name, topic, { key: healthy[0], value: `${runtime}-${name} k 0` })),
        )
      // A client that knows nothing must not wait for the broker's search, which takes longer than its timeout.
      const hurried = { ...options, brokers: brokers.urls[2] }
      const [name, timeout] = runtime === 'python' ? ['Producer.send', 'deliveryTimeoutMs'] : ['send', 'timeoutMs']
      const record = { key: healthy[0], value: `${runtime}-hurried k 0` }
      results.push(await actor.call({ ...hurried, [timeout]: 4_000 }, actor.withRecord(name, topic, record)))
      return results
    })
    const failures = (await Promise.all(completed)).flat()
    const keyless = new Producer({ brokers: brokers.urls[2], key: options.key })
    for (let n = 0; n < 6; n++) expect((await keyless.send(topic, { value: 'keyless k 0' })).partition).not.toBe(lost)
    await keyless.close()
    for (const actor of all) {
      const name = actor.runtime === 'python' ? 'Producer.send' : 'send'
      const calls = Array.from({ length: 12 }, (_, n) =>
        actor.withRecord(name, topic, { value: `${actor.runtime}-keyless-${n} k 0` }),
      )
      failures.push(...(await actor.callAll({ ...options, brokers: brokers.urls[2] }, calls)))
    }
    await restart()
    failures.push(...(await Promise.all(held)).flat())
    expect(failures.filter(({ error }) => error !== undefined)).toEqual([])

    const steps = Map.groupBy(
      (await readValues()).map((value) => value.split(' ')),
      ([id, key]) => `${id} ${key}`,
    )
    expect(steps.size).toBe(4 * keys.length + 12 + 12 * all.length)
    for (const [name, values] of steps) {
      const key = name.split(' ')[1]
      const stored = values.map(([, , step]) => step).join('')
      expect(stored, name).toBe(
        name === 'keyless k' ? '000000' : key === 'k' ? '0' : offline.includes(key) ? '014' : '0123',
      )
    }
  },
)
