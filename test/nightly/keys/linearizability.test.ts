// Records the key operations of concurrent clients on three brokers under faults, and checks them with Porcupine.
// NARU_KEY_HISTORY_SECONDS sets the duration.

import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CHAOS_TOPIC, ChaosCluster } from '../../e2e/chaos/chaos-cluster.ts'
import { FAULT_KINDS } from '../../e2e/chaos/faults.ts'
import { injectRoundFaults } from '../../e2e/chaos/run.ts'
import { SeededRandom } from '../../e2e/soak/seeded-random.ts'
import { TEST_SEED } from '../../sim/seeds.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { HistoryClients, type KeyOperation } from './history-clients.ts'

const test = testRequiring('go')

const SECONDS = Number(process.env['NARU_KEY_HISTORY_SECONDS'] ?? 600)
const KINDS = ['kill', 'pause', 'lead', ...FAULT_KINDS.filter((kind) => kind.startsWith('network-'))]
const ROUND_GAP_MS_MAX = 1_500

/** Returns Porcupine's result for each key that did not pass, and writes a page about each to `folder`. */
async function findFailures(histories: Record<string, KeyOperation[]>, folder: string): Promise<object> {
  const checker = Bun.spawn(['go', 'run', '-buildvcs=false', '.', folder], {
    cwd: join(import.meta.dir, 'checker'),
    env: { ...process.env, CGO_ENABLED: '0' },
    stdin: Buffer.from(JSON.stringify(histories)),
    stderr: 'inherit',
  })
  const output = await checker.stdout.text()
  expect(await checker.exited).toBe(0)
  return JSON.parse(output)
}

test('the checker rejects each anomaly, and lets a write with an unknown outcome happen late or never', async () => {
  const put = (value: string, result = 'written', more = {}) => ({ method: 'PUT', value, result, ...more })
  const read = (seen: string) => ({ method: 'GET', result: 'read', seen })
  const legal = {
    late: [put('a', 'unknown'), put('b'), read('b'), read('a')],
    never: [put('a'), put('b', 'unknown'), read('a')],
    unmet: [put('a'), put('b', 'unknown', { ifState: '' }), read('a')],
    unseen: [put('a', 'unknown'), put('b', 'mismatch', { ifState: '', isSeenNew: true })],
  }
  const illegal = {
    stale: [put('a'), put('b'), read('a')],
    lost: [put('a'), read('')],
    invented: [read('a')],
    twice: [put('a', 'unknown'), read('a'), put('b'), read('a')],
    'two-winners': [put('a'), put('b', 'written', { ifState: 'a' }), put('c', 'written', { ifState: 'a' })],
    'false-mismatch': [put('a'), put('b', 'mismatch', { ifState: 'a', isSeenNew: true })],
    'stale-mismatch': [put('a'), put('b'), put('c', 'mismatch', { ifState: '', seen: 'a' })],
    'ignored-condition': [put('a'), put('b', 'unknown', { ifState: '' }), read('b')],
  }
  const histories = Object.entries({ ...legal, ...illegal }).map(([name, steps]) => [
    name,
    steps.map((step, i) => ({ client: 0, start: 2 * i, end: 2 * i + 1, ...step })),
  ])
  const scratch = createScratchFolder('checker')
  const failures = await findFailures(Object.fromEntries(histories), scratch.folder).finally(scratch.remove)
  expect(failures).toEqual(Object.fromEntries(Object.keys(illegal).map((name) => [name, 'Illegal'])))
}, 600_000)

test(
  'key operations through three brokers are linearizable under kills, pauses, leader moves and network faults',
  async () => {
    const random = new SeededRandom(TEST_SEED)
    const { folder, remove } = createScratchFolder('key-histories')
    console.log(`If the test fails, the histories and broker logs are kept in ${folder}`)
    const cluster = new ChaosCluster(folder)
    const faults: Record<string, number> = {}
    let clients: HistoryClients | undefined
    let histories: Record<string, KeyOperation[]>
    try {
      await cluster.begin(3)
      await cluster.call('PUT', `/v1/topics/${CHAOS_TOPIC}`, { partitions: 3, config: { keyIndex: 'on' } })
      await cluster.whole()
      clients = new HistoryClients(cluster, random.fork())
      for (const endMs = Date.now() + SECONDS * 1_000; Date.now() < endMs;) {
        await Bun.sleep(random.between(0, ROUND_GAP_MS_MAX))
        console.log(await injectRoundFaults(cluster, random, KINDS, faults, null))
        await cluster.whole()
      }
      await clients.stop()
      histories = await clients.finish()
    } finally {
      await clients?.stop()
      await cluster.end()
    }
    writeFileSync(join(folder, 'histories.json'), JSON.stringify(histories))
    const results = Map.groupBy(Object.values(histories).flat(), ({ result }) => result)
    const operations = Object.fromEntries(results.entries().map(([result, { length }]) => [result, length]))
    console.log({ keys: Object.keys(histories).length, operations, faults, responses: clients.responses })
    expect(await findFailures(histories, folder)).toEqual({})
    expect([...clients.violations, ...cluster.errors]).toEqual([])
    for (const result of ['read', 'written', 'mismatch']) expect(operations[result]).toBeGreaterThan(SECONDS)

    // The checker must notice a single stale read in this history: a read returns an overwritten value. It is an early
    // read, because each earlier write with an unknown outcome doubles the search.
    const doctored = Object.entries(histories).flatMap(([key, history]) => {
      const writes = history.filter(({ result }) => result === 'written')
      const first = writes.find(({ method }) => method === 'PUT')
      const second = first && writes.find(({ start }) => start > first.end)
      if (second === undefined) return []
      const at = history.findIndex(({ result, start }) => result === 'read' && start > second.end)
      return [[key, history.with(at, { ...history[at], seen: first!.value! })] as const]
    })
    const [key, history] = doctored[0]
    expect(await findFailures({ [key]: history }, folder)).toEqual({ [key]: 'Illegal' })
    remove()
  },
  (SECONDS + 1_800) * 1_000,
)
