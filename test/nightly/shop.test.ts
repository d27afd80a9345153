// Runs the shop of the outbox guide with PostgreSQL, Node.js and Chromium, while its relay, its worker and the brokers are
// killed. The jobs, the results, the webhook requests and the page must then agree with the database.

import { $, SQL } from 'bun'
import { expect, test } from 'bun:test'
import { cpSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SecuredBrokers } from '../client/contract/harness.ts'
import { binaryPath, pollUntilTrue } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'
import { findFreePort } from '../support/free-port.ts'
import { NPM_INSTALL, NpmProject } from '../support/npm-project.ts'
import { hasValidSignature, PushEndpoint } from '../support/push-endpoint.ts'
import { startPostgres } from './postgres.ts'

const ROOT = join(import.meta.dir, '../..')
const ROUNDS = Number(process.env['NARU_ROUNDS'] ?? 9)
const ORDERS_PER_ROUND = 1_111
/** One more order is placed from the page. */
const ORDERS = 1 + ROUNDS * ORDERS_PER_ROUND

const until = (probe: () => Promise<boolean>) => pollUntilTrue(Date.now() + 120_000, probe, 100)

test('each order gives one job and a true result while the relay, the worker and the brokers are killed', async () => {
  await using cleanup = new AsyncDisposableStack()
  const project = cleanup.adopt(new NpmProject(), ({ remove }) => remove())
  const { folder } = project
  cpSync(join(ROOT, 'docs/examples/shop'), folder, { recursive: true })
  await project.run(...NPM_INSTALL, 'express@5', 'pg@8', await project.pack(join(ROOT, 'dist/client')))
  const port = await startPostgres(cleanup)
  const sql = cleanup.use(new SQL(`postgres://postgres@127.0.0.1:${port}/postgres`, { max: 3 }))
  const warehouse = cleanup.use(new PushEndpoint())
  const site = new URL(`http://127.0.0.1:${findFreePort()}`)
  const brokers = await SecuredBrokers.start('cluster', folder, [
    '--allow-origins',
    site.origin,
    '--push-allow',
    '127.0.0.1',
  ])
  cleanup.defer(() => brokers.end())
  const env = {
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    PGHOST: '127.0.0.1',
    PGPORT: String(port),
    PGUSER: 'postgres',
    PORT: site.port,
    NARU_SERVER: brokers.urls.join(),
    NARU_KEY_FILE: 'admin.key',
    WAREHOUSE_URL: warehouse.url,
  }
  await $`sh setup.sh`.cwd(folder).env(env)

  const programs = new Map<string, Bun.Subprocess>()
  const start = (name: string) => programs.set(name, Bun.spawn(['node', `${name}.mjs`], { cwd: folder, env }))
  const kill = (name: string) => (programs.get(name)!.kill('SIGKILL'), programs.get(name)!.exited)
  cleanup.defer(async () => {
    await Promise.all([...programs.keys()].map(kill))
  })
  for (const name of ['web', 'relay', 'worker']) start(name)
  const page = await cleanup.use(await startChromium()).newPage()
  await until(async () => (await fetch(site)).ok)
  await page.goto(site.href)
  await page.getByText('Buy').click()
  await page.locator('output', { hasText: 'paid' }).waitFor()

  const countSettled = async (): Promise<number> =>
    (await sql`SELECT count(*)::int FROM orders WHERE status <> 'placed'`)[0].count
  for (let round = 0; round < ROUNDS; round++) {
    const settled = await countSettled()
    await kill('relay')
    await sql`
      INSERT INTO orders SELECT gen_random_uuid(), CASE WHEN n % 20 = 0 THEN 'ann' ELSE 'bob' END, n * 50
      FROM generate_series(1, ${ORDERS_PER_ROUND}::int) n`
    // A row lock stops the relay between its sends and its DELETE, so that the next relay repeats the sends.
    await sql.begin(async (transaction) => {
      await transaction`SELECT FROM outbox FOR UPDATE`
      start('relay')
      const blocked = () => sql`FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'DELETE%'`
      await until(async () => (await sql`SELECT pid ${blocked()}`).length > 0)
      await kill('relay')
      await sql`SELECT pg_terminate_backend(pid, 10000) ${blocked()}`
    })
    start('relay')
    await until(async () => (await countSettled()) > settled + ORDERS_PER_ROUND / 3)
    await Promise.all([brokers.restart(), kill('worker').then(() => start('worker'))])
  }

  const get = async (path: string) => {
    const response = await fetch(`${brokers.urls[0]}/v1/topics/${path}`, {
      headers: { authorization: `Bearer ${brokers.adminKey}` },
    })
    return JSON.parse(await response.text())
  }
  const readAll = async (topic: string) => {
    const records = []
    for (let query = 'from=earliest'; ;) {
      const page = await get(`${topic}/records?limit=1000&${query}`)
      if (page.records.length === 0) return records
      records.push(...page.records)
      query = `cursor=${page.cursor}`
    }
  }
  await until(async () => (await countSettled()) === ORDERS)
  // A later change to a paid order must not ship it again.
  await sql`UPDATE orders SET cents = cents + 1`
  await until(async () => (await sql`SELECT 1 FROM outbox LIMIT 1`).length === 0)
  for (const queue of ['shop.payments/queues/shop.payments', 'shop.shipments/queues/shop.shipments'])
    await until(async () => Object.values((await get(queue)).jobs).every((count) => count === 0))
  const orders: { id: string; customer: string; status: string }[] = [...(await sql`SELECT * FROM orders ORDER BY id`)]

  expect((await readAll('shop.payments')).map(({ value }) => value.id as string).sort()).toEqual(
    orders.map(({ id }) => id),
  )
  expect(
    new Map((await readAll('shop.payments.results')).map(({ key, value }) => [key, [value.status, value.value]])),
  ).toEqual(new Map(orders.map(({ id, status }) => [`shop.payments:shop.payments:${id}`, ['completed', status]])))
  const secret = readFileSync(join(folder, 'secrets/shop.shipments/shop.shipments.secret'), 'utf8').trim()
  expect(hasValidSignature(warehouse.requests.at(-1)!, secret)).toBe(true)
  const shipped = new Map(
    warehouse.requests.map(({ headers, body }) => [headers['webhook-id'], JSON.parse(String(body)).id as string]),
  )
  expect([...shipped.values()].sort()).toEqual(orders.filter(({ status }) => status === 'paid').map(({ id }) => id))
  const lines = orders.filter(({ customer }) => customer === 'ann').map(({ id, status }) => `${id}: ${status}`)
  await until(async () => Bun.deepEquals((await page.locator('li').allTextContents()).sort(), lines))
  await page.getByText('Live').waitFor()
  await sql`DELETE FROM orders WHERE customer = 'ann'`
  await until(async () => (await page.locator('li').count()) === 0)
  await sql.begin(async (transaction) => {
    await transaction`INSERT INTO orders VALUES (gen_random_uuid(), 'cy', 100)`
    await transaction`DELETE FROM orders WHERE customer = 'cy'`
  })
  await until(async () => (await readAll('shop.payments.results')).some(({ value }) => value.value === 'deleted'))
  expect(
    (await $`${binaryPath()} apply naru.yaml --key-file deploy.key --dry-run`.cwd(folder).env(env).nothrow()).exitCode,
  ).toBe(0)
}, 900_000)
