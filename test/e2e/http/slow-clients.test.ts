// Runs every way to move records with stalled clients, on a broker whose memory limit leaves it very small budgets. The
// nightly suite `slow_clients` has large crowds, three brokers and real memory.

import { expect } from 'bun:test'
import { connect, type Socket } from 'node:net'
import { type BrokerProcess, waitUntil } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { startStage } from '../../support/slow-clients/brokers.ts'
import { ROWS } from '../../support/slow-clients/rows.ts'

// A host on which bwrap works also lets the launcher create its mount namespace.
const test = testRequiring('bwrap', 'unshare')
const MIB = 1 << 20

/** Its budgets are 16 MiB for responses and 19 MiB for bodies. The topic `crowd` has two records of 10 MiB. */
async function onSmallBroker(use: (broker: BrokerProcess) => Promise<void>): Promise<void> {
  const flags = ['--slow-ms', '500']
  const options = { brokers: 1, memoryBytes: 128 * MIB, recordBytes: 10 * MIB, recordCount: 2, flags } as const
  const { stage, cluster } = await startStage(options)
  try {
    await use(cluster.broker(1))
    await stage.waitUntilReturned()
  } finally {
    await cluster.end()
  }
}

/** Sends the start of a request, and reads nothing until `readToEnd` is called. */
function stall({ port }: BrokerProcess, head: string, body = ''): Socket {
  const socket = connect(port, '127.0.0.1').on('error', () => {})
  socket.write(`${head.replace(/$/m, ' HTTP/1.1\nhost: localhost').replaceAll('\n', '\r\n')}\r\n\r\n${body}`)
  return socket.pause()
}

async function readToEnd(socket: Socket): Promise<string> {
  let text = ''
  socket.on('data', (bytes: Buffer) => (text += bytes.toString('latin1'))).resume()
  if (!socket.closed) await new Promise((resolve) => socket.on('close', resolve))
  return text
}

function waitUntilUsed({ url }: BrokerProcess, pool: string, bytesMin: number): Promise<void> {
  const pattern = new RegExp(`naru_budget_used_bytes\\{pool="${pool}"\\} (\\d+)`)
  return waitUntil(async () => Number(pattern.exec(await (await fetch(`${url}/metrics`)).text())![1]) >= bytesMin)
}

test('a stalled reader is closed when another reader needs its memory', () =>
  onSmallBroker(async (broker) => {
    for (const query of ['limit=1', 'follow=true']) {
      const stalled = stall(broker, `GET /v1/topics/crowd/records?cursor=0.0&${query}\naccept: application/x-ndjson`)
      await waitUntilUsed(broker, 'answers', 9 * MIB)
      const { records } = await broker.call('GET', '/v1/topics/crowd/records?cursor=0.1')
      expect(records.map(({ offset }) => offset)).toEqual([1])
      expect((await readToEnd(stalled)).length).toBeLessThan(9 * MIB)
    }
  }))

test('stalled bodies and unfinished lines give way to another large write', () =>
  onSmallBroker(async (broker) => {
    const post = 'POST /v1/topics/uploads/records\ncontent-type'
    for (const [type, count, declared, sent] of [
      ['text/plain', 4, 5 * MIB, 4 * MIB],
      ['application/x-ndjson', 8, 50 * MIB, 1.9 * MIB],
    ] as const) {
      const head = `${post}: ${type}\ncontent-length: ${declared}`
      const stalled = Array.from({ length: count }, () => stall(broker, head, 'x'.repeat(sent)))
      // Buffers for lines grow in steps, so these uploads may displace each other.
      await waitUntilUsed(broker, 'bodies', (type === 'text/plain' ? 16 : 12) * MIB)
      let response = ''
      for (const socket of stalled) socket.on('data', (bytes) => (response ||= String(bytes))).resume()
      await waitUntil(async () => {
        const init = { method: 'POST', body: 'x'.repeat(3 * MIB) }
        expect((await fetch(`${broker.url}/v1/topics/uploads/records`, init)).status, type).toBe(200)
        return response !== ''
      })
      expect(response).toStartWith('HTTP/1.1 503')
      for (const socket of stalled) socket.destroy()
      await waitUntil(async () => (await (await fetch(`${broker.url}/metrics`)).text()).includes('{pool="bodies"} 0'))
    }
  }))

test('stalled clients stay within the budgets, fail no other client, and return all memory', async () => {
  const { stage, cluster } = await startStage({
    brokers: 1,
    memoryBytes: 128 << 20,
    recordBytes: 1_000_000,
    recordCount: 12,
  })
  try {
    const report = await stage.run(ROWS, {
      clients: 6,
      bytesPerS: 0,
      isOver: (ms, _, poolShares) => ms >= ('push' in poolShares ? 2_000 : 60_000),
    })
    expect(report.healthyErrors).toEqual([])
    expect(Object.keys(report.poolShares)).toContain('push')
    expect(Object.entries(report.poolShares).filter(([, share]) => share > 1)).toEqual([])
    await stage.waitUntilReturned()
  } finally {
    await cluster.end()
  }
})

test('stalled WebSocket frames are counted, and give way to other writers', async () => {
  const { stage, cluster } = await startStage({
    brokers: 1,
    memoryBytes: 128 * MIB,
    recordBytes: 2_000_000,
    recordCount: 1,
  })
  try {
    const writers = ROWS.filter(({ name }) => name === 'WebSocket produce')
    const { healthyErrors } = await stage.run(writers, {
      clients: 40,
      bytesPerS: 0,
      isOver: (_, clients) => clients.filter(({ isClosed }) => isClosed).length >= 20,
    })
    expect(healthyErrors).toEqual([])
    await stage.waitUntilReturned()
  } finally {
    await cluster.end()
  }
})
