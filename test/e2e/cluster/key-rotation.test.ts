// Rotates an API key while clients read with it through every transport of three brokers.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { kafkaOf, request, sqsOf, type Use } from '../../support/front-ends.ts'

const OVERLAP_MS = 3_000
const IDS = [1, 2, 3]
const VALUE_PATTERN = /(?:early|late)-\d+\./g

/** Reads until the broker ends or rejects it, and passes all that it receives to `see`. */
type Reader = (use: Use, see: (text: string) => void) => Promise<unknown>

async function call(use: Omit<Use, 'topic'>, method: string, path: string, body?: unknown) {
  const response = await request(use, method, `/v1${path}`, body)
  if (!response.ok) throw new Error(await response.text())
  return JSON.parse(await response.text())
}

async function readStream(url: string, headers: Record<string, string>, see: (text: string) => void): Promise<void> {
  const response = await fetch(url, { headers: { ...headers, accept: 'application/x-ndjson, text/event-stream' } })
  for await (const chunk of response.body!) see(Buffer.from(chunk).toString())
}

function readSocket({ broker, key, topic }: Use, op: object, see: (text: string) => void): Promise<unknown> {
  const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`, {
    headers: { authorization: `Bearer ${key}` },
  })
  socket.onopen = () => socket.send(JSON.stringify({ id: 's', topic, ...op }))
  socket.onmessage = ({ data }) => see(data)
  return new Promise((resolve) => (socket.onclose = resolve))
}

const recordsUrl = ({ broker, topic }: Use): string => `${broker.url}/v1/topics/${topic}/records`

const READERS: Record<string, Reader> = {
  async poll(use, see) {
    for (let start = 'from=earliest'; ;) {
      const page = await call(use, 'GET', `/topics/${use.topic}/records?${start}&wait=50s`)
      see(JSON.stringify(page))
      start = `cursor=${page.cursor}`
    }
  },
  // All brokers but the group's coordinator forward this request.
  async group(use, see) {
    const member = `/groups/${crypto.randomUUID()}/members/m`
    await call(use, 'PUT', member, { topics: [use.topic] })
    for (let commit = ''; ;) {
      const page = await call(use, 'POST', `${member}/poll?wait=20s&commit=${commit}`)
      see(JSON.stringify(page))
      commit = page.cursor ?? ''
    }
  },
  follow: (use, see) =>
    readStream(`${recordsUrl(use)}?from=earliest&follow=true`, { authorization: `Bearer ${use.key}` }, see),
  events: (use, see) =>
    readStream(`${recordsUrl(use)}/stream?from=earliest`, { authorization: `Bearer ${use.key}` }, see),
  async ticket(use, see) {
    const { ticket } = await call(use, 'POST', '/tickets', { topics: [use.topic], unfiltered: true })
    await readStream(`${recordsUrl(use)}/stream?from=earliest&ticket=${ticket}`, {}, see)
  },
  socket: (use, see) =>
    readSocket(use, { op: 'subscribe', topic: undefined, topics: [use.topic], from: 'earliest' }, see),
  async kafka(use, see) {
    using client = await kafkaOf(use)
    for (let offset = 0; ;) {
      const { errorCode, records, highWatermark } = await client.fetch(use.topic, offset, { maxWaitMs: 30_000 })
      // Only one of the brokers leads the partition.
      if (errorCode !== 0) return
      if (!records?.length) continue
      see(Buffer.from(records).toString('latin1'))
      offset = highWatermark
    }
  },
}

/** The old and the new secret share the jobs of each worker's queue. Its leases outlast the test. */
const WORKERS: Record<string, Reader> = {
  async 'http-worker'(use, see) {
    for (;;) see(JSON.stringify(await call(use, 'POST', `/topics/${use.topic}/queues/${use.topic}/receive?wait=50s`)))
  },
  'socket-worker': (use, see) => readSocket(use, { op: 'receive', queue: use.topic, credit: 1_000 }, see),
  async 'sqs-worker'(use, see) {
    const [sqs, QueueUrl] = [sqsOf(use), `${use.broker.url}/000000000000/${use.topic}`]
    for (;;) see(JSON.stringify(await sqs.receiveMessage({ QueueUrl, WaitTimeSeconds: 20, MaxNumberOfMessages: 10 })))
  },
}

test('after the overlap of a rotation, the old secret receives nothing and the new secret everything', async () => {
  await using cleanup = new AsyncDisposableStack()
  const keyFile = join(cleanup.adopt(createScratchFolder('rotation'), ({ remove }) => remove()).folder, 'admin.key')
  const adminKey = generateApiKey(randomFillSync)
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  const cluster = await ClusterProcesses.start(3, [
    '--access',
    'open',
    '--admin-key-file',
    keyFile,
    '--kafka-port',
    '0',
  ])
  cleanup.defer(() => cluster.end())
  const admin = { broker: cluster.broker(1), key: adminKey }
  await call(admin, 'PUT', '/topics/log', { partitions: 1 })
  for (const QueueName of Object.keys(WORKERS))
    await sqsOf(admin).createQueue({ QueueName, Attributes: { VisibilityTimeout: '600' } })
  await call(admin, 'PUT', '/access', { mode: 'required' })
  const grants = [{ actions: ['read', 'consume'], topics: ['*'], groups: ['*'] }]
  const created = await call(admin, 'POST', '/keys', { name: 'app', grants, sqs: true })

  const connect = (key: string) =>
    Object.entries({ ...READERS, ...WORKERS }).map(([name, read]) => {
      const texts = IDS.map(() => '')
      const client = { name, openCount: IDS.length, values: (): string[] => texts.join().match(VALUE_PATTERN) ?? [] }
      const onEnd = (): number => client.openCount--
      const topic = name in WORKERS ? name : 'log'
      IDS.forEach(
        (id, i) =>
          void read({ broker: cluster.broker(id), key, topic }, (text) => (texts[i] += text)).then(onEnd, onEnd),
      )
      return client
    })
  const written: string[] = []
  const write = async (phase: 'early' | 'late'): Promise<void> => {
    const value = `${phase}-${written.length}.`
    written.push(value)
    await Promise.all(
      ['log', ...Object.keys(WORKERS)].map((topic) => call(admin, 'POST', `/topics/${topic}/records`, [{ value }])),
    )
  }
  const expectNone = async (list: () => string[]): Promise<void> => {
    await waitUntil(() => list().length === 0).catch(() => {})
    expect(list()).toEqual([])
  }

  // A reader ends at its first error, and a broker waits only briefly for a key that it does not know yet.
  const waitForKey = (key: string) =>
    Promise.all(
      IDS.map((id) =>
        waitUntil(async () => (await request({ broker: cluster.broker(id), key }, 'GET', '/v1/whoami')).ok),
      ),
    )

  await waitForKey(created.key)
  const old = connect(created.key)
  await write('early')
  await expectNone(() => old.filter(({ values }) => values().length === 0).map(({ name }) => name))
  const rotated = await call(admin, 'POST', `/keys/${created.id}/rotate`, { overlapMs: OVERLAP_MS })
  // The writes pause before the overlap ends, so that each long poll is waiting at that moment.
  const pauseAt = Date.now() + OVERLAP_MS / 2
  await waitForKey(rotated.key)
  const renewed = connect(rotated.key)
  await waitUntil(async () => {
    if (Date.now() < pauseAt) await write('early')
    const responses = await Promise.all(
      IDS.map((id) => request({ broker: cluster.broker(id), key: created.key }, 'GET', '/v1/whoami')),
    )
    return responses.every(({ status }) => status === 401)
  })
  for (let i = 0; i < 20; i++) await write('late')

  await expectNone(() => old.filter(({ openCount }) => openCount > 0).map(({ name }) => name))
  expect(old.filter(({ values }) => values().join().includes('late')).map(({ name }) => name)).toEqual([])
  await expectNone(() =>
    renewed.flatMap(({ name, values }, i) => {
      const seen = new Set([...values(), ...(name in WORKERS ? old[i].values() : [])])
      return written.filter((value) => !seen.has(value)).map((value) => `${name} ${value}`)
    }),
  )
})
