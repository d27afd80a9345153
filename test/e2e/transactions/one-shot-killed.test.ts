// A single-request transaction is run by the broker that received it, so no client can end it if that broker is killed.
// These tests check that it is aborted as soon as the broker restarts or the cluster detects the failure, rather than
// when it times out.

import { afterAll, expect, test } from 'bun:test'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

interface TransactionList {
  readonly transactions: readonly { readonly endedBy: string | null }[]
}

const PARTITIONS = 8
const CONCURRENT_TRANSACTIONS = 8
/** A large value keeps each transaction in its write phase for most of its duration. */
const LARGE_VALUE = 'x'.repeat(100_000)
const { folder, remove } = createScratchFolder('one-shot-killed')
let broker: BrokerProcess

afterAll(async () => {
  await broker.kill()
  remove()
})

async function listTransactions(query = '', of = broker): Promise<TransactionList['transactions']> {
  return (await of.call<TransactionList>('GET', `/v1/transactions${query}`)).transactions
}

/**
 * Kills the broker while single-request transactions are in progress. Each has a random idempotency key, which selects
 * its coordinator.
 */
async function killDuringTransactions(kill = () => broker.kill()): Promise<void> {
  const records = Array.from({ length: PARTITIONS }, (_, partition) => ({
    topic: 'bills',
    partition,
    value: LARGE_VALUE,
  }))
  const body = JSON.stringify({ records })
  const send = async (): Promise<void> => {
    for (;;) {
      const headers = { 'idempotency-key': crypto.randomUUID() }
      await (await fetch(`${broker.url}/v1/records?timeout=15m`, { method: 'POST', body, headers })).arrayBuffer()
    }
  }
  const sent = Array.from({ length: CONCURRENT_TRANSACTIONS }, () => send().catch(() => {}))
  await pollUntilTrue(Date.now() + 20_000, async () => (await listTransactions('?state=open')).length > 0, 1)
  await kill()
  await Promise.all(sent)
}

test('a restarted broker aborts its interrupted single-request transactions and unblocks their partitions', async () => {
  broker = await BrokerProcess.start({ data: folder })
  await broker.call('PUT', '/v1/topics/bills', { partitions: PARTITIONS })
  const deadline = Date.now() + 60_000
  // The open transactions may have finished just before the kill, so repeat until one is interrupted.
  for (let orphans = 0; orphans === 0;) {
    await killDuringTransactions()
    broker = await BrokerProcess.start({ data: folder })
    await pollUntilTrue(deadline, async () => (await listTransactions()).length === 0)
    orphans = (await listTransactions('?state=aborted')).filter(({ endedBy }) => endedBy === 'broker-gone').length
  }
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const at = `/v1/topics/bills/partitions/${partition}`
    const { lastStableOffset, highWatermark } = await broker.call<Record<string, number>>('GET', at)
    expect(lastStableOffset).toBe(highWatermark)
  }
})

test('the remaining brokers abort the single-request transactions of a killed broker', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const partitions = PARTITIONS
    await cluster.broker(1).setUp('PUT', '/v1/topics/bills', { partitions })
    const deadline = Date.now() + 60_000
    for (let orphans = 0; orphans === 0;) {
      broker = cluster.broker(3)
      await killDuringTransactions(() => cluster.kill(3))
      const other = cluster.broker(1)
      await pollUntilTrue(deadline, async () => (await listTransactions('', other)).length === 0)
      orphans = (await listTransactions('?state=aborted', other)).filter(
        ({ endedBy }) => endedBy === 'broker-gone',
      ).length
      await cluster.startBroker(3)
    }
  })
})
