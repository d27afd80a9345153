// The chat and the shop each lose a topic on three brokers under load, and get it back from a folder or from S3, while
// their pages stay open.

import { $, SQL } from 'bun'
import { expect, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Page } from 'playwright-core'
import { SecuredBrokers } from '../client/contract/harness.ts'
import { STRICT_BUCKET, StrictS3 } from '../e2e/backup/strict-s3.ts'
import { binaryPath, pollUntilTrue } from '../support/broker-process.ts'
import { startChromium } from '../support/chromium.ts'
import { findFreePort } from '../support/free-port.ts'
import { NPM_INSTALL, NpmProject } from '../support/npm-project.ts'
import { callAs } from '../support/pages.ts'
import { PushEndpoint } from '../support/push-endpoint.ts'
import { startPostgres } from './postgres.ts'

const ROOT = join(import.meta.dir, '../..')
const STORAGES = ['a folder', 'S3'] as const
const TIMEOUT_MS = 600_000

const until = (probe: () => Promise<boolean>) => pollUntilTrue(Date.now() + 60_000, probe, 100)
const expectList = (page: Page, selector: string, expected: readonly string[]) =>
  until(
    async () => (expect((await page.locator(selector).allTextContents()).sort()).toEqual(expected.toSorted()), true),
  )

/** Installs an example, and starts three brokers with a load on another topic. */
async function startExample(
  cleanup: AsyncDisposableStack,
  example: string,
  storage: (typeof STORAGES)[number],
  variables = {},
  packages: string[] = [],
) {
  const project = cleanup.adopt(new NpmProject(), ({ remove }) => remove())
  const { folder } = project
  cpSync(join(ROOT, 'docs/examples', example), folder, { recursive: true })
  await project.run(...NPM_INSTALL, ...packages, await project.pack(join(ROOT, 'dist/client')))
  const site = new URL(`http://127.0.0.1:${findFreePort()}`)
  const brokers = await SecuredBrokers.start('cluster', folder, [
    '--allow-origins',
    site.origin,
    '--push-allow',
    '127.0.0.1',
  ])
  cleanup.defer(() => brokers.end())
  const s3 = cleanup.use(new StrictS3())
  const env = {
    PATH: `${dirname(binaryPath())}:${process.env['PATH']}`,
    PORT: site.port,
    NARU_SERVER: brokers.urls.join(),
    NARU_KEY_FILE: 'admin.key',
    AWS_ACCESS_KEY_ID: 'id',
    AWS_SECRET_ACCESS_KEY: 'secret',
    AWS_ENDPOINT_URL: s3.endpoint,
    ...variables,
  }
  await $`sh setup.sh`.cwd(folder).env(env).quiet()
  const naru = (...args: string[]) => $`${binaryPath()} ${args}`.cwd(folder).env(env).text()
  const call = (method: string, path: string, body?: unknown, at = 0) =>
    callAs(brokers.adminKey, method, `${brokers.urls[at % 3]}/v1/${path}`, body)
  const start = (name: string): (() => Promise<unknown>) => {
    const child = Bun.spawn(['node', `${name}.mjs`], { cwd: folder, env })
    const kill = () => (child.kill('SIGKILL'), child.exited)
    cleanup.defer(async () => {
      await kill()
    })
    return kill
  }
  start('web')
  await until(async () => (await fetch(site)).ok)

  await call('PUT', 'topics/other', { partitions: 3 })
  await call('PUT', 'topics/other/queues/q', {})
  const load = { isStopped: false, statuses: [] as number[] }
  const loading = (async () => {
    for (let n = 0; !load.isStopped; n++) {
      load.statuses.push((await call('POST', 'topics/other/records', Array(20).fill({ value: n }), n)).status)
      load.statuses.push((await call('POST', 'topics/other/queues/q/receive?limit=40&ack=now', {}, n)).status)
      load.statuses.push((await call('GET', 'topics/other/records?from=latest', undefined, n)).status)
    }
  })()
  const stopLoad = () => ((load.isStopped = true), loading)
  cleanup.defer(stopLoad)
  const location = storage === 'S3' ? `s3://${STRICT_BUCKET}/naru` : 'backup'
  return {
    site,
    naru,
    call,
    start,
    browser: cleanup.use(await startChromium()),
    backUp: () => naru('backup', 'create', location),
    restore: (topic: string) => naru('backup', 'restore', location, '--topic', topic),
    async expectOthersUnharmed(): Promise<void> {
      await stopLoad()
      expect([new Set(load.statuses), s3.refusals, s3.objects.size > 0]).toEqual([new Set([200]), [], storage === 'S3'])
    },
  }
}

test.each(STORAGES)(
  'the chat gets its messages and their authors back from %s',
  async (storage) => {
    await using cleanup = new AsyncDisposableStack()
    const chat = await startExample(cleanup, 'chat', storage)
    const enter = async (user: string): Promise<Page> => {
      const page = await (await chat.browser.newContext()).newPage()
      await page.goto(chat.site.href)
      await page.getByLabel('Name').fill(user)
      await page.getByText('Sign in').click()
      await page.getByLabel('Room', { exact: true }).fill('deck')
      await page.getByText('Join').click()
      await until(async () => (await page.getByLabel('Room', { exact: true }).inputValue()) === '')
      return page
    }
    const say = async (page: Page, text: string): Promise<void> => {
      await page.getByLabel('Message').fill(text)
      await page.getByText('Send').click()
      await until(async () => (await page.getByLabel('Message').inputValue()) === '')
    }
    const pages = [await enter('ann'), await enter('bob')]
    const expectMessages = (...lines: string[]) =>
      Promise.all(pages.map((page) => expectList(page, '#messages li', lines)))
    const [ann, bob] = pages
    await say(ann, 'one')
    await say(bob, 'two')
    await chat.backUp()
    await say(ann, 'lost')
    await say(bob, 'lost too')
    await expectMessages('ann: one', 'bob: two', 'ann: lost', 'bob: lost too')

    await chat.naru('topic', 'delete', 'messages', '--yes')
    await chat.restore('messages')
    await expectMessages('ann: one', 'bob: two')
    await say(bob, 'three')
    pages.push(await enter('cy'))
    await expectMessages('ann: one', 'bob: two', 'bob: three')
    await chat.expectOthersUnharmed()
  },
  TIMEOUT_MS,
)

test.each(STORAGES)(
  'the shop gets its payments and its orders back from %s, and charges no finished order again',
  async (storage) => {
    await using cleanup = new AsyncDisposableStack()
    const port = await startPostgres(cleanup)
    const sql = cleanup.use(new SQL(`postgres://postgres@127.0.0.1:${port}/postgres`, { max: 2 }))
    const warehouse = cleanup.use(new PushEndpoint())
    const variables = { PGHOST: '127.0.0.1', PGPORT: String(port), PGUSER: 'postgres', WAREHOUSE_URL: warehouse.url }
    const shop = await startExample(cleanup, 'shop', storage, variables, ['express@5', 'pg@8'])
    const place = async (count: number): Promise<void> => {
      await sql`
        INSERT INTO orders SELECT gen_random_uuid(), CASE WHEN n % 20 = 0 THEN 'ann' ELSE 'bob' END, 100
        FROM generate_series(1, ${count}::int) n`
    }
    const isRelayed = async () => (await sql`SELECT 1 FROM outbox LIMIT 1`).length === 0
    const isIdle = async () => {
      const { json } = await shop.call('GET', 'topics/shop.payments/queues/shop.payments')
      return (
        (await sql`SELECT 1 FROM orders WHERE status = 'placed' LIMIT 1`).length === 0 &&
        Object.values(json.jobs).every((count) => count === 0) &&
        (await isRelayed())
      )
    }
    const expectOrders = async () => {
      const orders = await sql`SELECT * FROM orders WHERE customer = 'ann'`
      await expectList(
        page,
        'li',
        orders.map(({ id, status }) => `${id}: ${status}`),
      )
    }
    shop.start('relay')
    const killWorker = shop.start('worker')
    const page = await shop.browser.newPage()
    await page.goto(shop.site.href)
    await place(200)
    await until(isIdle)
    await killWorker()
    await place(100)
    await until(isRelayed)
    await expectOrders()
    await shop.backUp()

    await shop.naru('queue', 'delete', 'shop.payments', '--topics', '--yes')
    await shop.naru('topic', 'delete', 'shop.orders', '--yes')
    await page.getByText('Connecting').waitFor()
    await shop.restore('shop.orders')
    const output = await shop.restore('shop.payments')
    shop.start('worker')
    await shop.naru(...output.slice(output.indexOf('queue resume')).trim().split(' '))
    await page.getByText('Buy').click()
    await page.locator('output', { hasText: 'paid' }).waitFor()
    await until(isIdle)
    await expectOrders()
    await page.getByText('Live').waitFor()
    // Each run of a job stores a result.
    const { records } = (await shop.call('GET', 'topics/shop.payments.results/records?limit=1000')).json
    expect([records.length, new Set(records.map(({ key }) => key)).size]).toEqual([301, 301])
    await until(async () => warehouse.requests.length === 301)
    await shop.expectOthersUnharmed()
  },
  TIMEOUT_MS,
)
