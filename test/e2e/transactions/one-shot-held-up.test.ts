// A transaction that is one request needs several brokers, and one of them may stand still without its connections ending.

import { expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

const SHOTS = 8

test('while a broker is held up, what needs it is answered in time, and nothing of it is read', async () => {
  await ClusterProcesses.run(2, async (cluster) => {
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
    expect(await send('first')).toEqual({ status: 200 })
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions')
    const path = `${broker.url}/v1/transactions/${transaction}`
    /** What is said of a transaction whose end cannot be committed. */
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
      // Two replicas have to have each record, and one of them takes nothing.
      const ended = fetch(`${path}/abort`, { method: 'POST', proxy: '' })
      const looking = look()
      const answers = await Promise.all(Array.from({ length: SHOTS }, (_, i) => send(i, i % 2 === 0 ? '5s' : '15m')))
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
    // No repeat waits until the time of the first attempt is over.
    expect(await send(1, '15m')).toEqual({ status: 200 })
    expect((await values()).filter((value) => typeof value === 'number')).toEqual([1])
  })
}, 150_000)
