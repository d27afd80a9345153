// A client or command that was given an https URL sends nothing without TLS, whichever address a response names.

import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath } from '../support/broker-process.ts'
import { PYTHON } from '../support/python.ts'
import { testRequiring } from '../support/requirements.ts'
import { BrokerFixture } from './broker-fixture.ts'
import { FaultyProxy } from './faulty-proxy.ts'

const CERTIFICATE = join(import.meta.dir, '../e2e/http/localhost-cert.pem')
const tls = { cert: Bun.file(CERTIFICATE), key: Bun.file(CERTIFICATE.replace('cert.pem', 'key.pem')) }
const fixture = await BrokerFixture.start()
afterAll(() => fixture.end())

const typescript = (code: string) => [
  'bun',
  '-e',
  `import * as naru from '${join(import.meta.dir, '../../src/client/index.ts')}'
  const brokers = process.env.NARU_SERVER, topic = process.env.TOPIC
  ${code}
  process.exit()`,
]
const consumer = (options: string) =>
  typescript(`for await (const _ of new naru.Consumer({ brokers, topics: topic, from: 'earliest', ${options} })) break`)
const command = (line: string) => ['sh', '-c', `exec "$0" ${line}`, binaryPath()]

const PROGRAMS = {
  producer: typescript(`const producer = new naru.Producer({ brokers })
    for (const idempotencyKey of [undefined, undefined, 'a']) await producer.send(topic, { key: 'k', value: 1, idempotencyKey })
    await producer.schedule(topic, { key: 'k', value: 1, delayMs: 1 })`),
  worker: typescript(`const worker = new naru.Worker({ brokers, topic, queue: 'q' })
    await worker.run(() => void worker.close())`),
  admin: typescript(`await new naru.Admin({ brokers }).putQueue(topic, 'q', { attemptsMax: 2 })`),
  'key-store': typescript(`await new naru.KeyStore({ brokers, topic }).put('k', 1)`),
  poll: consumer(`transports: ['poll']`),
  events: consumer(`transports: ['events']`),
  group: consumer(`transports: ['poll'], group: 'g'`),
  'naru-produce': command('produce $TOPIC --key-pointer /k'),
  'naru-consume': command('consume $TOPIC --from earliest --follow --limit 1'),
  'naru-work': command('work $TOPIC --queue q -- kill $$'),
  python: [PYTHON, '-c', 'import naru_client, os; naru_client.Producer().send(os.environ["TOPIC"], 1, key="k")'],
}

function forward(request: Request): Promise<Response> {
  const { pathname, search } = new URL(request.url)
  const { method, body } = request
  const headers = new Headers(request.headers)
  headers.set('accept-encoding', 'identity')
  headers.delete('upgrade')
  return fetch(fixture.url + pathname + search, { method, headers, body })
}

/** Runs a program behind a proxy that terminates TLS, and returns its exit code and its errors. */
async function runBehind(program: string[], respond: (request: Request, nth: number) => Promise<Response>) {
  const topic = crypto.randomUUID()
  await fixture.broker.setUp('PUT', `/v1/topics/${topic}`, { config: { keyIndex: 'on' } })
  await fixture.broker.setUp('POST', `/v1/topics/${topic}/records`, { key: 'k', value: 0 })
  await fixture.broker.setUp('PUT', `/v1/topics/${topic}/queues/q`, {})
  let count = 0
  using proxy = Bun.serve({ port: 0, hostname: '127.0.0.1', tls, fetch: (request) => respond(request, count++) })
  const trust = { NODE_EXTRA_CA_CERTS: CERTIFICATE, NARU_CA: CERTIFICATE }
  const env = { ...process.env, ...trust, NARU_SERVER: proxy.url.origin, TOPIC: topic }
  const child = Bun.spawn(program, {
    env,
    stdin: Buffer.from('{"k":"k"}\n'),
    stdout: 'ignore',
    stderr: 'pipe',
    timeout: 60_000,
  })
  return { code: await child.exited, errors: await child.stderr.text() }
}

for (const [name, program] of Object.entries(PROGRAMS))
  testRequiring(...(name === 'python' ? ['python venv'] : []))(
    `${name} follows no hint or redirect to http`,
    async () => {
      const plain = new FaultyProxy(() => fixture.url)
      const hinted = await runBehind(program, async (request) => {
        let response = await forward(request)
        if (/topics\/[^/]+$/.test(request.url)) {
          const topic = (await response.json()) as { partitions: object[] }
          response = Response.json({
            ...topic,
            partitions: topic.partitions.map((one) => ({ ...one, leaderUrl: plain.url })),
          })
        }
        response.headers.set('naru-leader', plain.url)
        return response
      })
      expect(hinted.code, hinted.errors).toBe(0)
      const problem = {
        code: 'not-leader',
        outcome: 'none',
        retryable: true,
        leader: { nodeId: 2, address: plain.url },
      }
      await runBehind(program, async (request, nth) => {
        if (nth === 0) return Response.redirect(request.url.replace(/^https:..[^/]+/, plain.url), 307)
        return nth === 1 ? Response.json(problem, { status: 503 }) : forward(request)
      })
      await plain.end()
      expect(plain.seen).toBe(0)
    },
  )

test.each(['producer', 'worker', 'naru-consume', 'naru-work'] as const)(
  '%s follows a redirect to https',
  async (name) => {
    using target = Bun.serve({ port: 0, hostname: '127.0.0.1', tls, fetch: forward })
    const { code, errors } = await runBehind(PROGRAMS[name], async ({ url }) =>
      Response.redirect(url.replace(/^https:..[^/]+/, target.url.origin), 308),
    )
    expect(code, errors).toBe(0)
  },
)
