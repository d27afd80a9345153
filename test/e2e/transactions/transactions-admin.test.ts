// Tests how an operator finds and resolves a stuck transaction with the metrics and `naru transaction`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 10_000

const { folder, remove } = createScratchFolder('transactions-operated')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

const naru = (...args: string[]) => broker.cli('transaction', ...args)

/** Returns the transaction metrics, keyed by series name including labels. */
async function fetchTransactionMetrics(): Promise<Map<string, number>> {
  const text = await (await fetch(`${broker.url}/metrics`, { proxy: '' })).text()
  const lines = text.split('\n').filter((line) => line.startsWith('naru_transaction'))
  return new Map(lines.map((line) => [line.slice(0, line.lastIndexOf(' ')), Number(line.slice(line.lastIndexOf(' ')))]))
}

/** Polls until the series has `value`, because the metrics page is cached for one second. */
async function waitForMetric(series: string, value: number): Promise<void> {
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => (await fetchTransactionMetrics()).get(series) === value,
    100,
  )
}

test('an open transaction appears in the metrics and can be listed, described and aborted with the CLI', async () => {
  const open = 'naru_transactions{state="open"}'
  const begun = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {
    name: 'hangs',
    timeoutMs: 900_000,
  })
  const records = `/v1/topics/orders/records?transaction=${begun.transaction}`
  await broker.call('POST', records, { value: 1 })
  await waitForMetric(open, 1)
  expect((await fetchTransactionMetrics()).get('naru_transactions_oldest_seconds')).toBeGreaterThan(0)

  const [head, row, ...more] = (await naru('list', '--older-than', '1ms')).out.trimEnd().split('\n')
  expect([head.split(/ {2,}/), more]).toEqual([['TRANSACTION', 'NAME', 'STATE', 'AGE', 'PARTITIONS', 'GROUPS'], []])
  const [name, ...rest] = row.split(/ {2,}/)
  expect([rest[0], rest[1], ...rest.slice(3)]).toEqual(['hangs', 'open', '1', '0'])
  expect((await naru('list', '--older-than', '1h')).out.trimEnd().split('\n').length).toBe(1)
  const described = (await naru('describe', name)).out
  expect(described).toStartWith(`${name}  open  (name hangs, began `)
  expect(described).toContain('orders  0')

  expect(await naru('abort', name)).toEqual({ out: `aborted ${name}\n`, err: '', code: 0 })
  // Aborting again succeeds and has no further effect.
  expect((await naru('abort', name)).code).toBe(0)
  expect(JSON.parse((await naru('describe', name, '--json')).out)).toMatchObject({
    state: 'aborted',
    endedBy: 'operator',
  })
  expect(await naru('abort', '0-1-1')).toMatchObject({ out: '', code: 1 })
  await broker.call('POST', '/v1/records', { records: [{ topic: 'orders', value: 2 }] })
  await waitForMetric('naru_transaction_ends_total{how="commit"}', 1)
  await waitForMetric('naru_transactions_oldest_seconds', 0)
  const after = await fetchTransactionMetrics()
  expect([after.get(open), after.get('naru_transaction_ends_total{how="abort"}')]).toEqual([0, 1])
})

test('if a partition without a leader blocks a commit, the broker reports that partition, and no new transaction with the same name can begin', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const asked = cluster.broker(1)
    interface Led {
      readonly partitions: readonly { partition: number; leader: number | null }[]
    }
    const { partitions } = await asked.call<Led>('PUT', '/v1/topics/lone', { partitions: 3, replicationFactor: 1 })
    const { partition } = partitions.find(({ leader }) => leader === 3)!
    const { transaction } = await asked.call<{ transaction: string }>('POST', '/v1/transactions', {
      name: 'waits',
      timeoutMs: 900_000,
    })
    const at = `/v1/topics/lone/partitions/${partition}`
    await asked.call('POST', `${at}/records?transaction=${transaction}`, { value: 1 })
    await cluster.kill(3)
    const isLeaderless = async (): Promise<boolean> =>
      (await asked.call<Led>('GET', '/v1/topics/lone')).partitions.some(({ leader }) => leader === null)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isLeaderless)
    await asked.call('POST', `/v1/transactions/${transaction}/commit?wait=0s`)
    const body = JSON.stringify({ name: 'waits' })
    const refused = (await (await fetch(`${asked.url}/v1/transactions`, { method: 'POST', body })).json()) as object
    const name = transaction.split('-').slice(0, 3).join('-')
    expect(refused).toMatchObject({ code: 'transaction-pending', transaction: name })
    expect(await asked.call('GET', `/v1/transactions/${name}`)).toMatchObject({
      state: 'committing',
      partitions: [{ topic: 'lone', partitions: [partition], withoutLeader: [partition] }],
    })
  })
})

test('reads that stop at an open transaction report that later records are pending', async () => {
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', { timeoutMs: 900_000 })
  await broker.call('POST', '/v1/topics/held/records', { value: 'before' })
  await broker.call('POST', `/v1/topics/held/records?transaction=${transaction}`, { value: 'open' })
  await broker.call('POST', '/v1/topics/held/records', { value: 'behind' })
  const told =
    'naru: later records are not readable until an open transaction ends. Run naru transaction list to see it.\n'
  expect(await broker.cli('consume', 'held')).toEqual({ out: '"before"\n', err: told, code: 0 })
  expect(await broker.cli('consume', 'held', '--group', 'held')).toEqual({ out: '"before"\n', err: told, code: 0 })
  const [open, behind, beyond] = await Promise.all(
    [1, 2, 3].map((offset) => fetch(`${broker.url}/v1/topics/held/partitions/0/records/${offset}`)),
  )
  for (const { status, headers } of [open, behind]) expect([status, headers.has('retry-after')]).toEqual([503, true])
  expect(await behind.json()).toMatchObject({ code: 'transaction-pending', retryable: true, offset: 2 })
  expect(beyond.status).toBe(416)
  await broker.call('POST', `/v1/transactions/${transaction}/commit`)
  expect(await broker.cli('consume', 'held')).toEqual({ out: '"before"\n"open"\n"behind"\n', err: '', code: 0 })
})

test('a transaction that exceeds transactionPartitionsMax is rejected and writes no records', async () => {
  const { transactionPartitionsMax: max } = await broker.call<{ transactionPartitionsMax: number }>('GET', '/v1/limits')
  await broker.call('PUT', '/v1/topics/wide', { partitions: max + 1 })
  const records = Array.from({ length: max + 1 }, (_, partition) => ({ topic: 'wide', partition, value: partition }))
  const refused = await fetch(`${broker.url}/v1/records`, { method: 'POST', body: JSON.stringify({ records }) })
  expect([refused.status, await refused.json()]).toMatchObject([422, { code: 'limit-reached', outcome: 'none' }])
  for (const partition of [0, max]) {
    const { highWatermark } = await broker.call<{ highWatermark: number }>(
      'GET',
      `/v1/topics/wide/partitions/${partition}`,
    )
    expect(highWatermark).toBe(0)
  }
})
