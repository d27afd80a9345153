// Follows the manual's recovery of a deleted topic, with API keys, a push queue, a webhook and a running producer.

import { expect } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { hasValidSignature, PushEndpoint } from '../../support/push-endpoint.ts'
import { testRequiring } from '../../support/requirements.ts'
import { runShellScript } from '../../support/shell.ts'

const TOPIC = '/v1/topics/orders'
/** A number that `jq` would round. */
const EXACT_VALUE = '{"id":12345678901234567890}'

testRequiring('curl', 'jq')('recovering a deleted topic runs each unfinished and each new job once', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder, remove } = createScratchFolder('deleted-topic')
  cleanup.defer(remove)
  const endpoint = cleanup.use(new PushEndpoint())
  const key = (await runCli(['key', 'new'])).out.trim()
  const keyFile = join(folder, 'key')
  writeFileSync(keyFile, key, { mode: 0o600 })
  const start = async (name: string, ...flags: string[]) =>
    cleanup.adopt(
      await BrokerProcess.start({ data: join(folder, name), flags: ['--admin-key-file', keyFile, ...flags] }),
      (broker) => broker.kill(),
    )
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  const call = async ({ url }: BrokerProcess, method: string, path: string, body: object | string = {}) => {
    const text = typeof body === 'string' ? body : JSON.stringify(body)
    const response = await fetch(url + path, { method, headers, body: text })
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`)
    return response.status === 204 ? null : response.json()
  }
  const worked: string[] = []
  const workUntil = (broker: BrokerProcess, count: number) =>
    waitUntil(async () => {
      const { records } = await call(broker, 'POST', `${TOPIC}/queues/ship/receive?limit=100`)
      worked.push(...records.map(({ value }) => value))
      const receipts = records.map(({ receipt }) => receipt)
      if (receipts.length > 0) await call(broker, 'POST', `${TOPIC}/queues/ship/ack`, { receipts })
      return worked.length >= count
    })

  const cluster = await start('cluster')
  const port = `--port=${findFreePort()}`
  let temporary = await start('temporary', port, '--push-allow', 'none')
  const environment = { CLUSTER: cluster.url, TEMPORARY: temporary.url, NARU_KEY_FILE: keyFile }
  const shell = (script: string) =>
    runShellScript(`set -eo pipefail\n${script.replaceAll('/mnt/backups/naru', 'backup')}`, folder, {
      ...environment,
      NARU_SERVER: cluster.url,
      PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    })
  const send = (record: object | string) => call(cluster, 'POST', `${TOPIC}/records`, record)

  endpoint.respond = () => new Response(null, { status: 503 })
  await call(cluster, 'PUT', TOPIC, { partitions: 3 })
  await call(cluster, 'PUT', `${TOPIC}/queues/ship`)
  await call(cluster, 'PUT', `${TOPIC}/webhooks/shop`)
  await send({ value: 'finished' })
  await workUntil(cluster, 1)
  const notify = { from: 'latest', push: { url: `${endpoint.url}/orders` } }
  let { secret } = (await call(cluster, 'PUT', `${TOPIC}/queues/notify`, notify)).push
  await send({ value: 'unfinished' })
  const delayMs = 86_400_000
  await send(`{"value":${EXACT_VALUE},"delayMs":${delayMs}}`)
  await send({ value: 'kept', delayMs, scheduleId: 'kept' })
  await send({ value: 'debounced', delayMs, debounce: 'user' })
  await send({ value: 'outdated', delayMs, scheduleId: 'rebooked' })
  await send({ value: 'cancelled', delayMs, headers: { 'job-id': 'cancelled' } })
  await call(cluster, 'POST', `${TOPIC}/queues/ship/cancel`, { id: 'cancelled' })
  await call(cluster, 'PUT', '/v1/topics/mail/queues/send', { push: { url: `${endpoint.url}/mail` } })
  await call(cluster, 'POST', '/v1/topics/mail/records', { value: 'of another topic' })
  await call(cluster, 'PUT', '/v1/schedules/yearly', { topic: 'orders', cron: '0 0 29 2 *', record: { value: 1 } })
  await shell('naru backup create backup; naru topic delete orders --yes; naru queue delete mail send --yes')

  // A write creates the topic in the same way, but only a minute after the deletion.
  await call(cluster, 'PUT', TOPIC)
  const sent: string[] = []
  const producing = new AbortController()
  await send({ value: 'rebooked', delayMs, scheduleId: 'rebooked' })
  await send({ value: 'unnamed', delayMs })
  const producer = (async () => {
    while (!producing.signal.aborted) {
      const value = `new ${sent.length}`
      await send({ value })
      sent.push(value)
      await Bun.sleep(200)
    }
  })()
  cleanup.defer(() => (producing.abort(), producer))

  const save = readDocExample('recover-topic-save')
  const findPoint = 'POINT=$(naru backup list backup --json | jq -r .points[-1].id)\n'
  await shell(findPoint + readDocExample('recover-topic-restore') + save)
  endpoint.requests.length = 0
  endpoint.respond = () => new Response(null, { status: 204 })
  await temporary.stop()
  temporary = await start('temporary', port)
  await workUntil(temporary, 2)
  await waitUntil(() => endpoint.requests.length > 0)
  expect(hasValidSignature(endpoint.requests[0], secret)).toBe(true)
  await shell(`NARU_SERVER=$TEMPORARY\n${save}${readDocExample('recover-topic-apply')}`)
  producing.abort()
  await producer

  const readSecret = (name: string) => readFileSync(join(folder, 'secrets/orders', name), 'utf8').trim()
  secret = readSecret('notify.secret')
  await call(cluster, 'POST', new URL(readSecret('shop.url'), cluster.url).pathname, '"delivery"')
  const jobs = ['unfinished', 'delivery', ...sent]
  await workUntil(cluster, jobs.length + 1)
  expect(worked.toSorted()).toEqual(['finished', ...jobs].sort())
  await waitUntil(() => endpoint.requests.length >= jobs.length)
  expect(endpoint.requests.map(({ body }) => body.toString().replaceAll('"', '')).sort()).toEqual(jobs.sort())
  expect(hasValidSignature(endpoint.requests.at(-1)!, secret)).toBe(true)
  const delayed = await shell('naru schedule waiting orders -o ndjson')
  expect(delayed).toContain(EXACT_VALUE)
  expect(Bun.JSONL.parse(delayed).slice(1)).toMatchObject([
    { id: 'kept', value: 'kept' },
    { value: 'debounced' },
    { id: 'rebooked', value: 'rebooked' },
    { value: 'unnamed' },
  ])
})
