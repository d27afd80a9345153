// Runs the example of the Kafka guide with distributed Connect while each broker is killed and a disk hangs. The topic,
// the jobs, the webhook requests and the page must then agree with the table.

import { SQL } from 'bun'
import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, waitUntil } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { runShellScript } from '../../support/shell.ts'
import { startPostgres } from '../postgres.ts'
import { KafkaCluster } from './kafka-cluster.ts'
import { JAVA } from './tools.ts'

type Row = { id: number; status: string }

test('the changes of a table reach a topic, a queue, a webhook and a page', async () => {
  await using cleanup = new AsyncDisposableStack()
  const pushed = new Set<string>()
  const routes = {
    '/': () => new Response(example('order-status-page'), { headers: { 'content-type': 'text/html' } }),
    '/hook': async (request: Request) => new Response(String(pushed.add(await request.text()).size)),
  }
  const site = cleanup.use(Bun.serve({ hostname: '127.0.0.1', port: 0, routes }))
  const cloud = cleanup.use(
    new KafkaCluster('cloud', ['--allow-origins', site.url.origin, '--push-allow', '127.0.0.1']),
  )
  await cloud.start()
  const { cluster } = cloud
  const { folder } = cluster
  const [databasePort, connectPort] = [await startPostgres(cleanup), findFreePort()]
  const example = (name: string): string =>
    readDocExample(name)
      .replace(':8083', `:${connectPort}`)
      .replace('"5432"', `"${databasePort}"`)
      .replace('localhost:9092', cloud.bootstrap)
      .replace('http://localhost:7070', cluster.urlOf(1))
  const env = {
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    NARU_SERVER: cluster.up.map((id) => cluster.urlOf(id)).join(),
  }
  const spawn = (...command: string[]) =>
    cleanup.adopt(Bun.spawn(command, { cwd: folder, env, stdout: 'ignore', stderr: 'ignore' }), (child) =>
      child.kill('SIGKILL'),
    )

  const sql = cleanup.use(new SQL(`postgres://postgres@127.0.0.1:${databasePort}/postgres`, { max: 2 }))
  await sql`CREATE TABLE orders (id int PRIMARY KEY, status text)`
  await sql`INSERT INTO orders SELECT n, 'placed' FROM generate_series(0, 99) n`
  await runShellScript(
    `set -e\n${example('debezium-setup')}naru queue push orders hook ${site.url.href}hook`,
    folder,
    env,
  )
  // Debezium is on the class path.
  mkdirSync(join(folder, 'plugins'))
  writeFileSync(join(folder, 'worker.properties'), example('debezium-worker'))
  spawn(...JAVA, 'org.apache.kafka.connect.cli.ConnectDistributed', 'worker.properties')
  await waitUntil(async () => (await fetch(`http://127.0.0.1:${connectPort}/health`)).ok)
  await runShellScript(example('debezium-connector'), folder)
  spawn(
    'naru',
    'work',
    'orders',
    '--queue',
    'ship',
    '--concurrency',
    '16',
    '--',
    'sh',
    '-c',
    'echo "$(cat)" >> shipped',
  )
  const page = await cleanup.use(await startChromium()).newPage()
  await page.goto(site.url.href)
  await waitUntil(() => pushed.size === 100)

  let changes = 0
  const stop = new AbortController()
  const changing = (async () => {
    for (; !stop.signal.aborted; await Bun.sleep(100)) {
      const [id, status] = [(++changes * 7) % 151, `step ${changes}`]
      await sql`INSERT INTO orders VALUES (${id}, ${status}) ON CONFLICT (id) DO UPDATE SET status = ${status}`
      if (changes % 5 === 0) await sql`DELETE FROM orders WHERE id = ${changes % 151}`
    }
  })()
  const faults = cloud.runFaults('orders', () => {
    const later = `"step ${changes + 10}"`
    return waitUntil(() => pushed.values().some((body) => body.includes(later)))
  })
  await Promise.all([changing, faults.finally(() => stop.abort())])

  const describe = (rows: Row[]): string[] => rows.map(({ id, status }) => `${id}: ${status}`).sort()
  const table = describe([...(await sql`SELECT * FROM orders`)])
  await waitUntil(async () => Bun.deepEquals((await page.locator('li').allTextContents()).sort(), table))
  const records = await cluster.broker(1).readAll<Row | undefined>('orders')
  expect(
    describe([...new Map(records.map(({ key, value }) => [key, value])).values()].flatMap((row) => row ?? [])),
  ).toEqual(table)
  const rows = new Set(records.flatMap(({ value }) => (value ? JSON.stringify(value) : [])))
  expect(rows.size).toBe(100 + changes)
  await waitUntil(() => rows.isSubsetOf(pushed))
  await waitUntil(() => rows.isSubsetOf(new Set(readFileSync(join(folder, 'shipped'), 'utf8').split('\n'))))
})
