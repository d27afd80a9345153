// Tests single-request transactions that need a broker which is paused but keeps its connections open.

import { expect, test } from 'bun:test'
import { FailoverCluster } from '../../support/cluster.ts'

const CONCURRENT_TRANSACTIONS = 8

test('single-request transactions fail promptly and expose no records while a required broker is paused', async () => {
  await FailoverCluster.run(2, async (cluster) => {
    const broker = cluster.broker(1)
    const send = async (value: number | string, time = '5s'): Promise<{ status: number; outcome?: string }> => {
      const body = JSON.stringify({ records: [{ topic: 'bills', value }] })
      const signal = AbortSignal.timeout(60_000)
      const headers = { 'idempotency-key': `bill ${value}` }
      const path = `/v1/records?timeout=${time}`
      const answer = await fetch(broker.url + path, { method: 'POST', body, headers, signal, proxy: '' })
      const { outcome } = (await answer.json()) as { outcome?: string }
      return outcome === undefined ? { status: answer.status } : { status: answer.status, outcome }
    }
    expect(await send('first', '30s')).toEqual({ status: 200 })
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions')
    const path = `${broker.url}/v1/transactions/${transaction}`
    /** Polls the transaction, whose abort cannot be replicated, and returns the first status other than 200. */
    const look = async (): Promise<number> => {
      for (;;) {
        const { status } = await fetch(path, { proxy: '' })
        if (status !== 200) return status
        await Bun.sleep(50)
      }
    }
    const { pid } = cluster.broker(2)
    process.kill(pid, 'SIGSTOP')
    try {
      // Each record needs two replicas, and the paused broker cannot replicate.
      const ended = fetch(`${path}/abort`, { method: 'POST', proxy: '' })
      const looking = look()
      const answers = await Promise.all(
        Array.from({ length: CONCURRENT_TRANSACTIONS }, (_, i) => send(i, i % 2 === 0 ? '5s' : '15m')),
      )
      expect(answers).toEqual(answers.map(() => ({ status: 503, outcome: 'none' })))
      expect(await looking).toBe(503)
      expect((await ended).status).toBeGreaterThanOrEqual(503)
    } finally {
      process.kill(pid, 'SIGCONT')
    }
    for (const deadline = Date.now() + 30_000; (await send('last')).status !== 200;) {
      expect(Date.now()).toBeLessThan(deadline)
    }
    const values = async (): Promise<unknown[]> => {
      const read = await broker.call<{ records: { value: unknown }[] }>('GET', '/v1/topics/bills/records?wait=10s')
      return read.records.map(({ value }) => value)
    }
    expect((await values()).filter((value) => typeof value === 'number')).toEqual([])
    // A retry does not wait for the first attempt's timeout to expire.
    expect(await send(1, '15m')).toEqual({ status: 200 })
    expect((await values()).filter((value) => typeof value === 'number')).toEqual([1])
  })
})
