// Counts the round trips and bytes of forwarded reads between real brokers. The simulator bypasses that link.

import { expect, test } from 'bun:test'
import { routes } from '../../../src/edge/server/routes.ts'
import { dataEndpoints } from '../../../src/edge/server/data-endpoints.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { testRequiring } from '../../support/requirements.ts'

const READS = {
  poll: ['POST', (name: string) => `groups/${name}/members/m/poll?wait=10s&`],
  getQueueRecords: ['GET', (name: string) => `topics/t/queues/${name}/records?state=leased&`],
} as const
const CASES = Object.keys(READS).flatMap((id) => [1, 100, 1_000].map((limit) => [id, limit] as const))

test('the table has every read of records that is forwarded', () => {
  const forwarded = routes.filter(
    ({ operation, leader }) => dataEndpoints.includes(operation) && ['group', 'queue'].includes(leader),
  )
  // A receive calls its coordinator, which sends the whole reply at once. Adding jobs reads no records.
  expect(forwarded.map(({ operation }) => operation.id).sort()).toEqual(
    [...Object.keys(READS), 'receive', 'addJobs'].sort(),
  )
})

testRequiring('C compiler')('forwarding adds one round trip to a read of up to 1 MiB', async () => {
  const cluster = await ClusterProcesses.startUnder({ peerRoundTripMs: 0 }, 2)
  try {
    let text = ''
    for (const id of cluster.up) cluster.host(id).proxy!.onData = (chunk) => (text += chunk.toString('latin1'))
    const first = cluster.broker(1)
    await first.setUp('PUT', '/v1/topics/t', { partitions: 1 })
    await first.setUp('POST', '/v1/topics/t/records', Array(1_000).fill({ value: 'x'.repeat(800) }))
    let count = 0

    /** Reads through the broker that is not the coordinator. */
    const measure = async (id: string, limit: number) => {
      const [method, pathOf] = READS[id]
      for (;;) {
        const name = `reader-${count++}`
        if (id === 'poll') await first.setUp('PUT', `/v1/groups/${name}/members/m`, { topics: ['t'], from: 'earliest' })
        else {
          await first.setUp('PUT', `/v1/topics/t/queues/${name}`, { from: 'earliest' })
          await first.setUp('POST', `/v1/topics/t/queues/${name}/receive?limit=${limit}&lease=1h&wait=10s`)
        }
        text = ''
        const url = `http://127.0.0.1:${cluster.broker(1 + (count % 2)).port}/v1/${pathOf(name)}limit=${limit}`
        const response = await fetch(url, { method, headers: { 'accept-encoding': 'identity' } })
        const body = await response.text()
        // WebSocket masks one direction, so either the requests or the responses are visible.
        const roundTrips = text.match(/"kind":"(ask|next|answer|piece)"/g)?.length ?? 0
        if (roundTrips > 0) return { roundTrips, body, peerBytes: text.length }
      }
    }

    for (const [id, limit] of CASES) {
      const { roundTrips, body, peerBytes } = await measure(id, limit)
      expect(JSON.parse(body).records, `${id} ${limit}`).toHaveLength(limit)
      expect(roundTrips, `${id} ${limit}`).toBe(1)
      // The coordinator may first have to fetch the records from their leader.
      if (limit === 1_000) expect(peerBytes / body.length).toBeLessThan(2.5)
    }

    const member = '/v1/groups/waiting/members/m'
    await first.setUp('PUT', member, { topics: ['t'], from: 'latest' })
    text = ''
    // One of the two brokers forwards the poll.
    const polls = [1, 2].map((id) =>
      fetch(`http://127.0.0.1:${cluster.broker(id).port}${member}/poll?wait=60s`, { method: 'POST' }),
    )
    await Bun.sleep(500)
    await first.setUp('POST', '/v1/topics/t/records', { value: 'x'.repeat(900_000) })
    for (const poll of polls) expect((await (await poll).json()).records).toHaveLength(1)
    expect(text.match(/"kind":"(ask|next|answer|piece)"/g)).toHaveLength(1)
  } finally {
    await cluster.end()
  }
})
