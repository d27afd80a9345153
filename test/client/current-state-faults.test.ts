// Tests indexed topics on the executable with slow clients, a broker kill, a restore, narrow API keys and a quota.

import { afterAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer, type ConsumerOptions, KeyStore, Producer, type Transport } from '../../src/client/index.ts'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../src/edge/host/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { ClusterProcesses } from '../support/cluster.ts'

const TRANSPORTS: Transport[] = ['websocket', 'events', 'poll']
const TOPIC = '/v1/topics/t'
const INDEXED = { partitions: 1, config: { keyIndex: 'on' } }
const TIMEOUT_MS = 120_000
const scratch = createScratchFolder('state')
const started: BrokerProcess[] = []

afterAll(async () => {
  await Promise.all(started.map((broker) => broker.kill()))
  scratch.remove()
})

async function startBroker(name: string, ...flags: string[]): Promise<BrokerProcess> {
  started.push(await BrokerProcess.start({ data: join(scratch.folder, name), flags }))
  return started.at(-1)!
}

const failureOf = (call: Promise<unknown>) => call.catch(({ code }: { code: string }) => code)

/** Returns the records, markers and resets that a consumer receives up to its marker. */
async function readToMarker(options: Omit<ConsumerOptions, 'topics'>): Promise<string[]> {
  const events: string[] = []
  const consumer: Consumer = new Consumer({
    topics: 't',
    ...(options.cursor === undefined && { from: 'state' }),
    onReset: () => void events.push('reset'),
    onStateComplete: () => void consumer.close(),
    ...options,
  })
  for await (const { key, value } of consumer) events.push(`${key as string}=${value as string}`)
  return events
}

test('slow clients get the exact state although keys change and their broker is killed in the middle of it', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const brokers = cluster.up.map((id) => cluster.urlOf(id))
    await cluster.broker(1).call('PUT', TOPIC, { ...INDEXED, partitions: 3 })
    await using producer = new Producer({ brokers, timeoutMs: TIMEOUT_MS, onWarning: () => {} })
    const model = new Map<unknown, unknown>()
    const keys = Array.from({ length: 600 }, (_, i) => `k${i}`)
    const write = (key: string, version: number | null) => {
      if (version === null) return (model.delete(key), producer.send('t', { key, tombstone: true }))
      model.set(key, version)
      // Random padding does not compress, so the state exceeds the socket buffers.
      const padding = crypto.getRandomValues(new Uint8Array(16_000)).toBase64()
      return producer.send('t', { key, value: { version, padding: version === 0 ? padding : '' } })
    }
    const change = (version: number) =>
      Promise.all(keys.flatMap((key, i) => (i % 7 === version ? [write(key, i % 2 === 0 ? null : version)] : [])))
    await Promise.all(keys.map((key) => write(key, 0)))

    const clients = TRANSPORTS.map((transport) => {
      const client = { view: new Map<unknown, unknown>(), markers: 0, resets: 0 }
      const consumer = new Consumer<{ version: number }>({
        brokers,
        topics: 't',
        from: 'state',
        transports: [transport],
        prefetchBytes: 100_000,
        onStateComplete: () => {
          client.markers++
        },
        onReset: () => {
          client.resets++
        },
        onWarning: () => {},
      })
      const records = consumer[Symbol.asyncIterator]()
      const readUntil = async (isEnough: () => boolean): Promise<void> => {
        while (!isEnough()) {
          const { key, value, tombstone } = (await records.next()).value!
          if (tombstone === true) client.view.delete(key)
          else client.view.set(key, value.version)
        }
      }
      return Object.assign(client, { consumer, readUntil })
    })
    try {
      await Promise.all(clients.map(({ view, readUntil }) => readUntil(() => view.size >= 20)))
      await change(1)
      await Promise.all(clients.map(({ view, readUntil }) => readUntil(() => view.size >= 60)))
      await cluster.kill(1)
      await change(2)
      expect(clients.map(({ markers }) => markers)).toEqual([0, 0, 0])
      await Promise.all(clients.map(({ view, readUntil }) => readUntil(() => view.size >= 450)))
      await change(3)
      // These keys are the last records of all partitions.
      const last = keys.slice(0, 20).map((key) => `last-${key}`)
      await Promise.all(last.map((key) => write(key, 4)))
      await Promise.all(clients.map(({ view, readUntil }) => readUntil(() => last.every((key) => view.has(key)))))
      // A record that is written after the state has been read follows the marker.
      for (const client of clients) {
        for (let i = 0; client.markers === 0; i++) {
          const key = `after-${clients.indexOf(client)}-${i}`
          await write(key, 5)
          await client.readUntil(() => client.view.has(key))
        }
      }
      await Promise.all(clients.map(({ view, readUntil }) => readUntil(() => view.size >= model.size)))
      for (const { view, markers, resets } of clients) expect([markers, resets, view]).toEqual([1, 0, model])
    } finally {
      await Promise.all(clients.map(({ consumer }) => consumer.close()))
    }
  }))

test('after a restore, the state and ETags are those of the backup, and a state that depends on lost records resets', async () => {
  const [source, target] = await Promise.all([startBroker('source'), startBroker('target')])
  await source.call('PUT', TOPIC, INDEXED)
  const [before, after] = [source, target].map(({ url }) => new KeyStore({ brokers: url, topic: 't' }))
  const statePage = async () =>
    (await source.call<{ cursor: string }>('GET', `${TOPIC}/records?from=state&limit=1`)).cursor
  const kept = await before.put('a', 1)
  for (const key of ['b', 'c']) await before.put(key, 1)
  const validCursor = await statePage()
  await before.put('d', 1)
  const folder = join(scratch.folder, 'backup')
  expect(await source.cli('backup', 'create', folder)).toMatchObject({ code: 0 })
  const lost = await before.put('a', 2)
  // This page omits the first value of `a`, although its cursor points into the backup.
  const lostCursor = await statePage()
  expect(await target.cli('backup', 'restore', folder)).toMatchObject({ code: 0 })

  const state = ['a=1', 'b=1', 'c=1', 'd=1']
  for (const transport of TRANSPORTS) {
    const options = { brokers: target.url, transports: [transport] }
    expect(await readToMarker(options)).toEqual(state)
    expect(await readToMarker({ ...options, cursor: validCursor })).toEqual(state.slice(1))
    expect([transport, await readToMarker({ ...options, cursor: lostCursor })]).toEqual([
      transport,
      ['reset', ...state],
    ])
  }

  const reused = await after.put('a', 3, { ifMatch: kept })
  expect((await after.get('a'))!.offset).toBe((await before.get('a'))!.offset)
  expect(await failureOf(after.put('a', 4, { ifMatch: lost }))).toBe('precondition-failed')
  const response = await fetch(`${target.url}${TOPIC}/records?cursor=${lostCursor}`)
  expect(await response.json()).toMatchObject({ code: 'diverged' })

  await target.call('DELETE', TOPIC)
  await target.call('PUT', TOPIC, INDEXED)
  for (const etag of [kept, kept, kept, kept, reused]) {
    await after.put('a', 5)
    expect(await failureOf(after.put('a', 6, { ifMatch: etag }))).toBe('precondition-failed')
  }
  expect(await readToMarker({ brokers: target.url, cursor: validCursor })).toEqual(['reset', 'a=5'])
})

test('a cluster rejects a backup of a higher feature level until it is upgraded', async () => {
  const source = await startBroker('debounced')
  await source.call('POST', `${TOPIC}/records?debounce=u&delay=1h`, { value: 1 })
  const folder = join(scratch.folder, 'debounced-backup')
  expect(await source.cli('backup', 'create', folder)).toMatchObject({ code: 0 })
  const cluster = new ClusterProcesses(['--feature-level', 'hold'])
  try {
    const target = await cluster.startBroker(1)
    const err = expect.stringMatching(/requires feature level \d+, but this cluster is at level 15/)
    expect(await target.cli('backup', 'restore', folder)).toMatchObject({ code: 1, err })
    expect(await target.call('GET', '/v1/topics')).toMatchObject({ topics: [] })
    await target.call('POST', '/v1/cluster/upgrade', {})
    expect(await target.cli('backup', 'restore', folder)).toMatchObject({ code: 0 })
    expect(await target.call('GET', `${TOPIC}/scheduled/~debounce-u`)).toMatchObject({ value: 1 })
  } finally {
    await cluster.end()
  }
})

test('narrow API keys, WebSocket produce and the produce quota apply to an indexed topic', async () => {
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const file = join(scratch.folder, 'admin.key')
  writeFileSync(file, admin, { mode: 0o600 })
  const { url: brokers } = await startBroker('keyed', '--admin-key-file', file, '--quota-produce-bytes-per-s', '5000')
  const call = (key: string, method: string, path: string, body?: unknown) => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    return fetch(brokers + path, { method, headers, body: JSON.stringify(body) })
  }
  const createKey = async (action: string, topic: string): Promise<string> => {
    const request = { name: `${action}-${topic}`, grants: [{ actions: [action], topics: [topic] }] }
    return ((await (await call(admin, 'POST', '/v1/keys', request)).json()) as { key: string }).key
  }
  await call(admin, 'PUT', TOPIC, INDEXED)
  const [writer, reader, stranger] = [
    await createKey('write', 't'),
    await createKey('read', 't'),
    await createKey('read', 'u'),
  ]

  const socket = new WebSocket(`${brokers.replace('http', 'ws')}/v1/ws`, {
    protocol: 'naru.v1.json',
    headers: { authorization: `Bearer ${writer}` },
  })
  const records = [
    { key: 'a', value: 1 },
    { key: 'b', value: 1 },
    { key: 'a', value: 2 },
    { key: 'b', tombstone: true },
  ]
  socket.onopen = () => socket.send(JSON.stringify({ op: 'produce', id: 'p', topic: 't', records }))
  const produced = await new Promise((resolve, reject) => {
    socket.onclose = reject
    socket.onmessage = ({ data }) => JSON.parse(data).id === 'p' && resolve(JSON.parse(data))
  })
  socket.close()
  expect(produced).toMatchObject({ op: 'produced' })
  const store = new KeyStore({ brokers, topic: 't', key: reader })
  expect([await store.get('a'), await store.get('b')]).toMatchObject([{ value: 2, offset: 2 }, null])
  expect(await failureOf(store.put('a', 3))).toBe('not-allowed')
  for (const transport of TRANSPORTS) {
    const read = (key: string) => readToMarker({ brokers, key, transports: [transport] })
    expect(await read(reader)).toEqual(['a=2'])
    for (const key of [writer, stranger]) expect(await failureOf(read(key))).toBe('not-allowed')
  }

  expect((await call(writer, 'PUT', `${TOPIC}/keys/large`, 'x'.repeat(900_000))).status).toBe(200)
  for (const [method, path, body] of [
    ['PUT', 'a', 3],
    ['DELETE', 'a'],
    ['POST', 'a/records', { value: 3 }],
  ] as const)
    expect([method, (await call(writer, method, `${TOPIC}/keys/${path}`, body)).status]).toEqual([method, 429])
  expect(await store.get('a')).toMatchObject({ value: 2 })
})
