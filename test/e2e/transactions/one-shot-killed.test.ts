// A transaction that is one request is run by the broker that got it. When that broker is killed in the midst of it, nobody can end it: it is
// aborted as soon as the broker is back, or others know that it is gone, and not only when its time is over.

import { afterAll, expect, test } from 'bun:test'
import { BrokerProcess, scratchFolder, until } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

interface Listed {
  readonly transactions: readonly { readonly endedBy: string | null }[]
}

const PARTITIONS = 8
const UNDER_WAY = 8
/** Large ones are being written for most of the time that they take. */
const VALUE = 'x'.repeat(100_000)
const { folder, remove } = scratchFolder('one-shot-killed')
let broker: BrokerProcess

afterAll(async () => {
  await broker.kill()
  remove()
})

async function list(query = '', of = broker): Promise<Listed['transactions']> {
  return (await of.call<Listed>('GET', `/v1/transactions${query}`)).transactions
}

/** Kills the broker while it works on some. Each has a key, which chooses its coordinator. */
async function killAtWork(kill = () => broker.kill()): Promise<void> {
  const records = Array.from({ length: PARTITIONS }, (_, partition) => ({ topic: 'bills', partition, value: VALUE }))
  const body = JSON.stringify({ records })
  const send = async (): Promise<void> => {
    for (;;) {
      const headers = { 'idempotency-key': crypto.randomUUID() }
      await (await fetch(`${broker.url}/v1/records?timeout=15m`, { method: 'POST', body, headers })).arrayBuffer()
    }
  }
  const sent = Array.from({ length: UNDER_WAY }, () => send().catch(() => {}))
  await until(Date.now() + 20_000, async () => (await list('?state=open')).length > 0, 1)
  await kill()
  await Promise.all(sent)
}

test('what it was working on holds back nobody once it is back', async () => {
  broker = await BrokerProcess.start({ data: folder })
  await broker.call('PUT', '/v1/topics/bills', { partitions: PARTITIONS })
  const deadline = Date.now() + 60_000
  // Those that were open may have ended just before the kill.
  for (let orphans = 0; orphans === 0;) {
    await killAtWork()
    broker = await BrokerProcess.start({ data: folder })
    await until(deadline, async () => (await list()).length === 0)
    orphans = (await list('?state=aborted')).filter(({ endedBy }) => endedBy === 'broker-gone').length
  }
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const at = `/v1/topics/bills/partitions/${partition}`
    const { lastStableOffset, highWatermark } = await broker.call<Record<string, number>>('GET', at)
    expect(lastStableOffset).toBe(highWatermark)
  }
}, 90_000)

test('in a cluster the others end it, whichever of them coordinates it', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const partitions = PARTITIONS
    await cluster.broker(1).call('PUT', '/v1/topics/bills', { partitions })
    const deadline = Date.now() + 60_000
    for (let orphans = 0; orphans === 0;) {
      broker = cluster.broker(3)
      await killAtWork(() => cluster.kill(3))
      const other = cluster.broker(1)
      await until(deadline, async () => (await list('', other)).length === 0)
      orphans = (await list('?state=aborted', other)).filter(({ endedBy }) => endedBy === 'broker-gone').length
      await cluster.startBroker(3)
    }
  })
}, 90_000)
