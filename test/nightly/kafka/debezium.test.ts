// Runs the example of the Kafka guide with distributed Connect while each broker is killed and a disk hangs. The topic,
// the jobs, the webhook requests and the page must then agree with the table, also after a backup and a restore.

import { SQL } from 'bun'
import { expect, test } from 'bun:test'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, waitUntil, BrokerProcess, pollUntilTrue } from '../../support/broker-process.ts'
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
  let pageBroker = cluster.urlOf(1)
  const example = (name: string): string =>
    readDocExample(name)
      .replace(':8083', `:${connectPort}`)
      .replace('"5432"', `"${databasePort}"`)
      .replace('localhost:9092', cloud.bootstrap)
      .replace('http://localhost:7070', pageBroker)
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
  const work = (...flags: string[]) =>
    spawn(
      'naru',
      'work',
      'orders',
      '--queue',
      'ship',
      '--concurrency',
      '16',
      ...flags,
      '--',
      'sh',
      '-c',
      'echo "$(cat)" >> shipped',
    )
  const worker = work()
  const page = await cleanup.use(await startChromium()).newPage()
  await page.goto(site.url.href)
  const readStatus = async () => (await fetch(`http://127.0.0.1:${connectPort}/connectors/orders/status`)).text()
  await pollUntilTrue(
    Date.now() + 120_000,
    async () => pushed.size === 100 || (await readStatus()).includes('FAILED'),
    500,
  )
  expect(await readStatus()).not.toContain('FAILED')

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
  const expectShippedInOrder = async (expected: Set<string>): Promise<void> => {
    const readShipped = () => new Set(readFileSync(join(folder, 'shipped'), 'utf8').split('\n').filter(Boolean))
    await waitUntil(() => expected.isSubsetOf(readShipped()))
    const byRow = (lines: Set<string>) => Object.groupBy(lines, (line) => (JSON.parse(line) as Row).id)
    expect(byRow(readShipped())).toEqual(byRow(expected))
  }
  const expectRowsByKey = async (broker: BrokerProcess): Promise<void> => {
    for (const row of (await sql`SELECT * FROM orders`) as Row[])
      expect(await broker.call<Row>('GET', `/v1/topics/orders/keys/${row.id}`)).toEqual(row)
  }
  await expectShippedInOrder(rows)
  await expectRowsByKey(cluster.broker(2))
  expect(new Set(records.map(({ partition }) => partition)).size).toBe(6)

  worker.kill('SIGTERM')
  await worker.exited
  for (const status of ['packed', 'sent'])
    for (const row of await sql`UPDATE orders SET status = ${status} RETURNING *`) rows.add(JSON.stringify(row))
  await waitUntil(() => rows.isSubsetOf(pushed))
  const backup = join(folder, 'backup')
  expect(await cluster.broker(1).cli('backup', 'create', backup)).toMatchObject({ code: 0 })
  const flags = ['--allow-origins', site.url.origin, '--push-allow', '127.0.0.1']
  const restored = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'restored'), flags }), (one) =>
    one.kill(),
  )
  expect(await restored.cli('backup', 'restore', backup)).toMatchObject({ code: 0 })
  await expectRowsByKey(restored)
  work('--server', restored.url)
  await expectShippedInOrder(rows)
  pageBroker = restored.url
  await page.reload()
  const finalTable = describe([...(await sql`SELECT * FROM orders`)])
  await waitUntil(async () => Bun.deepEquals((await page.locator('li').allTextContents()).sort(), finalTable))
  expect(await restored.readValues('__debezium-heartbeat.shop')).not.toBeEmpty()
})
