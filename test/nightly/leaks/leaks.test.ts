// Tests that a broker forgets what its clients have deleted or abandoned. The test repeats each lifecycle under new
// names, advances the clock past every retention period, and counts the entries of the collections in the heap.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { AdvanceableProcessClock } from '../../support/fake-time.ts'
import { testRequiring } from '../../support/requirements.ts'
import { createLastingObjects, fillLastingTopic, LIFECYCLES } from './lifecycles.ts'

const CYCLES_PER_ROUND = 12
/** A collection leaks if it grows by this much in both of the rounds that follow the first. */
const GROWTH_MIN = CYCLES_PER_ROUND / 2
const LEAP_S = 8 * 24 * 60 * 60
/** One expiry can start the next retention period. For example, a member expires first, and then its group. */
const LEAPS_PER_ROUND = 3
const TIMEOUT_MS = 60_000

/** The collections that keep their entries until they are full. Add one only if a constant limits its size. */
const LIMITED = new Set([
  'AuthenticatedCaller.#currentPermissions',
  'ClusterImage.deletedAtByName',
  'ClusterImage.deletions',
  'ClusterState.#deletedAtByName',
  'ClusterState.#deletions',
  'ClusterState.#deletionsInOrder',
  'ConnectionLimiter.#admitted',
  'EventLog.#retained',
  'HttpPushSender.#endpoints',
  'IdempotencyKeyIndex.#shards',
  'MemberHistory.#entries',
  'MemberHistory.#groups',
  'PartitionTransactions.#ended',
  'QuotaRegistry.#allowances',
  'ReceiverTracker.#receivers',
  'RecentWritesCache.#pieces',
  'RequestAuthenticator.#callerCache',
  'Router.#cache',
  // A timing wheel allocates its levels on first use.
  'TimingWheel.#wheels',
  'Wheel.heads',
  // Ended leases are swept after `LEASES_PER_SWEEP_MIN` new ones.
  'ReceiverTracker.#holders',
  // The partitions that the current maintenance round has not visited yet.
  'ReplicaMaintenance.#round',
])

const SOURCE = join(import.meta.dir, '../../../src')
/**
 * The owners whose collections are checked: modules and the classes of the broker. The constant tables of the runtime
 * and of libraries are reachable on several paths, so their owner changes from one census to the next.
 */
const OWNERS = new Set(['JSModuleEnvironment'])
for (const file of new Bun.Glob('**/*.ts').scanSync(SOURCE))
  for (const [, name] of readFileSync(join(SOURCE, file), 'utf8').matchAll(/\bclass (\w+)/g)) OWNERS.add(name)

const adminKey = generateApiKey(randomFillSync)

async function send(url, method, path, body, headers, expected) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await Bun.sleep(50)) {
    const response = await fetch(url + path, {
      method,
      body: JSON.stringify(body),
      headers: { authorization: `Bearer ${adminKey}`, ...(body && { 'content-type': 'application/json' }), ...headers },
    })
    const text = await response.text()
    if (response.ok || response.status === expected) return text.startsWith('{') ? JSON.parse(text) : null
    if (response.status < 500 || Date.now() > deadline) throw new Error(`${method} ${path}: ${text}`)
    // The failed attempt may have taken effect.
    if (method === 'DELETE') expected = 404
  }
}

/** Waits for a lifecycle. If it does not end, the error names it and includes the end of the broker's log. */
async function failIfStuck(what, running, cluster) {
  const { promise: stuck, reject } = Promise.withResolvers()
  const fail = () => reject(new Error(`the lifecycle "${what}" is stuck:\n${cluster.broker(1).output.slice(-4_000)}`))
  const timer = setTimeout(fail, 2 * TIMEOUT_MS)
  await Promise.race([running, stuck]).finally(() => clearTimeout(timer))
}

/** Returns the number of entries in each collection of a broker. */
async function takeCensus(pid, folder) {
  const file = join(folder, String(pid))
  rmSync(file, { force: true })
  process.kill(pid, 'SIGUSR2')
  await pollUntilTrue(Date.now() + TIMEOUT_MS, async () => existsSync(file))
  // The bundler appends a number to a name that is declared twice.
  const isChecked = ([name]) => OWNERS.has(name.replace(/\d*\..*/, ''))
  return Object.fromEntries(Object.entries<number>(JSON.parse(readFileSync(file, 'utf8'))).filter(isChecked))
}

testRequiring('faketime')(
  'no collection grows with the number of deleted or abandoned objects',
  async () => {
    const { folder, remove } = createScratchFolder('leaks')
    const clock = new AdvanceableProcessClock(join(folder, 'clock'))
    await using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
    const keyFile = join(folder, 'admin.key')
    writeFileSync(keyFile, adminKey, { mode: 0o600 })
    const archive = `file://${join(folder, 'archive')}`
    const flags = ['--access', 'open', '--admin-key-file', keyFile, '--archive', archive, '--push-allow', '127.0.0.1']
    const preload = `--preload ${join(import.meta.dir, 'census-preload.ts')}`
    const environment = { ...clock.environment, CENSUS_FOLDER: folder, BUN_OPTIONS: preload }

    const check = async (cluster) => {
      const url = cluster.urlOf(1)
      const { pid } = cluster.broker(1)
      const site = { url, pushUrl: endpoint.url.href, call: (...request) => send(url, ...request) }
      const leap = async () => {
        clock.leap(LEAP_S)
        await Bun.sleep(1_500)
      }
      let names = 0
      const runRound = async () => {
        await fillLastingTopic(site)
        for (let cycle = 0; cycle < CYCLES_PER_ROUND; cycle++)
          await Promise.all(
            Object.entries(LIFECYCLES).map(([what, live]) => failIfStuck(what, live(site, `n${names++}`), cluster)),
          )
        for (let i = 0; i < LEAPS_PER_ROUND; i++) await leap()
        return takeCensus(pid, folder)
      }
      await createLastingObjects(site)
      const first = await runRound()
      const second = await runRound()
      let third = await runRound()
      const hasGrown = (name, before, after) => after[name] - (before[name] ?? 0) >= GROWTH_MIN
      const findGrown = () =>
        Object.keys(third).filter((name) => hasGrown(name, first, second) && hasGrown(name, second, third))
      const findLeaks = () => findGrown().filter((name) => !LIMITED.has(name))
      for (const deadline = Date.now() + TIMEOUT_MS; findLeaks().length > 0 && Date.now() < deadline;) {
        await leap()
        third = await takeCensus(pid, folder)
      }
      expect(findLeaks().map((name) => `${name}: ${first[name] ?? 0}, ${second[name]}, ${third[name]}`)).toEqual([])
      // A census that sees nothing would find no leak either.
      expect(findGrown()).toContain('Router.#cache')
    }
    await ClusterProcesses.run(1, check, flags, environment).finally(remove)
  },
  10 * TIMEOUT_MS,
)
