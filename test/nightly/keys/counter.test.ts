// Increments one counter by compare-and-set from four clients, while the brokers of a real cluster are killed.

import { expect, test } from 'bun:test'
import { KeyStore, NaruError } from '../../../src/client/index.ts'
import { CHAOS_TOPIC, ChaosCluster } from '../../e2e/chaos/chaos-cluster.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

const CLIENTS = 4
const INCREMENTS = Number(process.env['NARU_INCREMENTS'] ?? 250)
/** A broker is killed whenever the counter has advanced this far. */
const INCREMENTS_PER_KILL = 90
const TIMEOUT_MS = 900_000

/** Reads the counter and writes the next value. Resolves to false if another client was faster. */
type Increment = () => Promise<boolean>

function overHttp(brokers: string[]): Increment {
  let turn = 0
  const send = async (init: RequestInit): Promise<{ status: number; etag: string; text: string }> => {
    for (const endMs = Date.now() + TIMEOUT_MS; Date.now() < endMs; turn++, await Bun.sleep(50)) {
      try {
        const url = `${brokers[turn % brokers.length]}/v1/topics/${CHAOS_TOPIC}/keys/counter`
        const response = await fetch(url, { ...init, signal: AbortSignal.timeout(10_000) })
        const { status, headers } = response
        if (status < 500) return { status, etag: headers.get('etag')!, text: await response.text() }
      } catch {
        // The broker was killed.
      }
    }
    throw new Error('no broker responds')
  }
  return async () => {
    const read = await send({})
    expect(read.status).toBeOneOf([200, 404])
    const condition = read.status === 200 ? { 'if-match': read.etag } : { 'if-none-match': '*' }
    const headers = { ...condition, 'content-type': 'application/json', 'idempotency-key': crypto.randomUUID() }
    const { status } = await send({
      method: 'PUT',
      headers,
      body: `${read.status === 200 ? Number(read.text) + 1 : 1}`,
    })
    expect(status).toBeOneOf([200, 412])
    return status === 200
  }
}

function withKeyStore(brokers: string[]): Increment {
  const store = new KeyStore<number>({ brokers, topic: CHAOS_TOPIC, timeoutMs: TIMEOUT_MS, onWarning: () => {} })
  return async () => {
    const entry = await store.get('counter')
    try {
      await store.put('counter', (entry?.value ?? 0) + 1, entry ? { ifMatch: entry.etag } : { ifAbsent: true })
      return true
    } catch (error) {
      if (error instanceof NaruError && error.code === 'precondition-failed') return false
      throw error
    }
  }
}

test.each([
  ['plain HTTP', overHttp],
  ['KeyStore', withKeyStore],
] as const)(
  `four clients that use %s increment a counter to exactly ${CLIENTS * INCREMENTS} while brokers are killed`,
  async (_, connect) => {
    const scratch = createScratchFolder('counter')
    const cluster = new ChaosCluster(scratch.folder)
    try {
      await cluster.begin(3)
      await cluster.call('PUT', `/v1/topics/${CHAOS_TOPIC}`, { partitions: 1, config: { keyIndex: 'on' } })
      await cluster.whole()
      const urls = cluster.ids.map((id) => cluster.urlOf(id))
      const total = CLIENTS * INCREMENTS
      const counts = { increments: 0, conflicts: 0, kills: 0 }
      /** The clients wait here until the previous kill has healed, so that their speed does not decide the kills. */
      let killing = Promise.resolve()
      let healed = Promise.resolve()
      const kill = async (): Promise<void> => {
        await healed
        // Two of three kills hit the leader.
        const leader = (await cluster.topic()).partitions[0].leader!
        const id = counts.kills++ % 3 === 2 ? (leader % urls.length) + 1 : leader
        // The delay lets the clients resume, so that the kill interrupts requests.
        healed = Bun.sleep(Math.random() * 50)
          .then(() => cluster.kill(id, counts.kills % 2 === 0))
          .then(() => cluster.start(id))
          .then(() => cluster.whole())
      }
      const run = async (increment: Increment): Promise<void> => {
        for (let done = 0; done < INCREMENTS; done++) {
          await killing
          while (!(await increment())) counts.conflicts++
          if (++counts.increments % INCREMENTS_PER_KILL === 0) killing = killing.then(kill)
        }
      }
      await Promise.all(
        Array.from({ length: CLIENTS }, (_, i) => run(connect([...urls.slice(i), ...urls.slice(0, i)]))),
      )
      await killing
      await healed
      console.log(counts)
      for (const id of cluster.ids) {
        const broker = cluster.stand(id).process!
        expect(await broker.call<number>('GET', `/v1/topics/${CHAOS_TOPIC}/keys/counter`)).toBe(total)
        expect(await broker.readValues(CHAOS_TOPIC)).toEqual(Array.from({ length: total }, (_, i) => i + 1))
      }
      expect(cluster.errors).toEqual([])
    } finally {
      await cluster.end()
      scratch.remove()
    }
  },
  TIMEOUT_MS,
)
