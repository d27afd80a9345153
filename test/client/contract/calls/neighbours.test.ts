// Calls that share a client, on every runtime: a record that is refused fails alone, each call keeps its own values, and
// the real nginx, whose upstream is cut at random, makes no call succeed that is not stored exactly once.

import { afterAll, beforeAll, describe, expect } from 'bun:test'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { join } from 'node:path'
import { createScratchFolder, waitUntil } from '../../../support/broker-process.ts'
import { findFreePort } from '../../../support/free-port.ts'
import { findProgram, isAvailable } from '../../../support/host.ts'
import { testRequiring } from '../../../support/requirements.ts'
import { BrokerFixture } from '../../broker-fixture.ts'
import { type Actor, type Runtime, RUNTIMES, startActors } from './actors.ts'
import { Gateway } from './gateway.ts'

const LARGE = 'x'.repeat(6_000)
/** Each way to be refused: the topic's settings, the proxy's limit, the fields of the refused record, and its error. */
const REFUSALS = {
  'lacks a key': [{ cleanup: 'compact' }, Infinity, { key: undefined }, /key-required/],
  "exceeds the topic's limit": [{ recordBytesMax: 2_048 }, Infinity, { value: LARGE }, /record-too-large|bad-batch/],
  "exceeds a proxy's limit": [{}, 4_000, { value: LARGE }, /body-too-large/],
} as const

const stack = new AsyncDisposableStack()
let fixture: BrokerFixture
let gateway: Gateway
let actors: Record<Runtime, Actor>
let nginxUrl: string
let cutCount = 0

const range = (length: number): number[] => Array.from({ length }, (_, n) => n)

beforeAll(async () => {
  fixture = stack.adopt(await BrokerFixture.start(), (one) => one.end())
  gateway = stack.adopt(await Gateway.start(fixture.url), (one) => one.end())
  actors = await startActors(stack)
  if (isAvailable('nginx')) nginxUrl = await startNginx(await startCutter())
})
afterAll(() => stack.disposeAsync())

/** Relays connections to the broker, and cuts a quarter of them: before the request, or instead of the response. */
async function startCutter(): Promise<number> {
  const server = createServer((socket) => {
    const draw = Math.random()
    if (draw < 0.25) cutCount++
    if (draw < 0.125) return void socket.destroy()
    const upstream = connect(fixture.broker.port, '127.0.0.1')
    const cut = (): void => {
      socket.destroy()
      upstream.destroy()
    }
    socket.on('error', cut).pipe(upstream.on('error', cut))
    if (draw < 0.25) upstream.once('data', cut)
    else upstream.pipe(socket)
  })
  stack.defer(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

async function startNginx(upstreamPort: number): Promise<string> {
  const { folder } = stack.adopt(createScratchFolder('nginx'), ({ remove }) => remove())
  const port = findFreePort()
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${folder}/${name};`,
  )
  writeFileSync(join(folder, 'notice.html'), '<html><body>Back soon</body></html>')
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; pid ${folder}/pid; error_log stderr crit; events {}
    http { access_log off; ${paths.join(' ')} server { listen 127.0.0.1:${port}; error_page 502 = /notice.html;
      location = /notice.html { root ${folder}; default_type text/html; }
      location / { proxy_pass http://127.0.0.1:${upstreamPort}; } } }`,
  )
  const nginx = Bun.spawn([findProgram('nginx')!, '-e', 'stderr', '-p', folder, '-c', join(folder, 'nginx.conf')])
  stack.defer(async () => {
    nginx.kill()
    await nginx.exited
  })
  const url = `http://127.0.0.1:${port}`
  await waitUntil(() => fetch(`${url}/notice.html`).then(Boolean, () => false))
  return url
}

async function createTopic(config: object = {}): Promise<string> {
  const topic = crypto.randomUUID()
  await fixture.broker.setUp('PUT', `/v1/topics/${topic}`, { partitions: 1, config })
  return topic
}

for (const runtime of Object.keys(RUNTIMES) as Runtime[]) {
  describe(runtime, () => {
    const test = testRequiring(...RUNTIMES[runtime])

    for (const [refusal, [config, bodyBytesMax, refused, code]] of Object.entries(REFUSALS)) {
      for (const way of ['send', 'send with idempotency keys', 'add']) {
        test.concurrent(`of 20 calls of ${way}, only those fail whose record ${refusal}`, async () => {
          const [actor, topic] = [actors[runtime], await createTopic(config)]
          const isRefused = (n: number): boolean => n === 7 || n === 15
          const calls = range(20).map((n) => {
            const own = way.endsWith('keys') && { idempotencyKey: `${n}` }
            const record = { key: `k${n}`, value: n, ...own, ...(isRefused(n) && refused) }
            return actor.withRecord(`Producer.${way.split(' ')[0]}`, topic, record)
          })
          const results = await actor.callAll({ brokers: gateway.openLane({ bodyBytesMax }).url }, calls)
          const stored = range(20).filter((n) => !isRefused(n))
          expect(await fixture.broker.readValues(topic)).toEqual(stored)
          // A flush cannot tell its callers apart.
          if (way === 'add') return expect(results[7].error?.code).toMatch(code)
          const error = { code: expect.stringMatching(code), outcome: 'none', retryable: false }
          expect(results).toMatchObject(
            range(20).map((n) => (isRefused(n) ? { error } : { value: { offset: stored.indexOf(n) } })),
          )
        })
      }
    }

    if (runtime === 'python')
      test.concurrent.each([20, 150])("a batch of %d records that exceeds a proxy's limit is split", async (count) => {
        const topic = await createTopic()
        const records = range(count).map((value) => ({ $record: { value } }))
        const { url } = gateway.openLane({ bodyBytesMax: 400 })
        const result = await actors.python.call(
          { brokers: url },
          { name: 'Producer.send_batch', args: [topic, records] },
        )
        expect(result).toMatchObject({ value: range(count).map((offset) => ({ offset })) })
        expect(await fixture.broker.readValues(topic)).toEqual(range(count))
      })

    test.concurrent('a refused send does not fail the flush of the records that were added beside it', async () => {
      const [actor, topic] = [actors[runtime], await createTopic({ cleanup: 'compact' })]
      const results = await actor.callAll({ brokers: fixture.url }, [
        actor.withRecord('Producer.send', topic, { value: 0 }),
        actor.withRecord('Producer.add', topic, { key: 'k', value: 1 }),
      ])
      expect(results).toMatchObject([{ error: { code: 'key-required' } }, { value: null }])
    })

    testRequiring(...RUNTIMES[runtime], 'nginx').concurrent(
      'behind nginx with an error page, each call that succeeds is stored exactly once',
      async () => {
        const [actor, topic] = [actors[runtime], await createTopic({ keyIndex: 'on' })]
        const [output, brokers] = [await createTopic(), nginxUrl]
        const ways = [
          'Producer.send',
          'Producer.add',
          'Producer.transaction',
          runtime === 'python' ? 'Producer.send' : 'send',
        ]
        const results = await Promise.all(
          range(30).flatMap((value) => [
            actor.call({ brokers }, actor.withRecord(ways[value % 4], output, { value })),
            actor.call({ brokers, topic }, { name: 'KeyStore.put', args: [`k${value}`, value] }),
          ]),
        )
        expect(results.filter(({ error }) => error !== undefined)).toEqual([])
        for (const written of [topic, output])
          expect((await fixture.broker.readValues<number>(written)).toSorted((a, b) => a - b)).toEqual(range(30))
        const reads = range(30).map((n) => actor.call({ brokers, topic }, { name: 'KeyStore.get', args: [`k${n}`] }))
        expect(await Promise.all(reads)).toMatchObject(range(30).map((value) => ({ value: { value } })))
        expect([actor.isRunning, cutCount > 0]).toEqual([true, true])
      },
    )
  })
}
