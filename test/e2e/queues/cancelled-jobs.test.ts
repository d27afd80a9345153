// Tests what follows the cancellation of a job, through each broker of a cluster.

import { afterAll, expect, test } from 'bun:test'
import { ClusterProcesses } from '../../support/cluster.ts'

const cluster = await ClusterProcesses.start(2)
afterAll(() => cluster.end())

type Received = { records: { value: unknown; receipt: string }[] }

test.each([1, 2])(
  'a retry cannot revive a reminder that was sent to broker %d, but a new record replaces it',
  async (id) => {
    const [broker, other, topic] = [cluster.broker(id), cluster.broker(3 - id), '/v1/topics/reminders']
    const reminder = {
      value: id,
      scheduleId: `r${id}`,
      delayMs: 600_000,
      ttlMs: 600_000,
      headers: { 'job-id': `r${id}`, to: 'ann' },
      tags: ['a', 'b'],
    }
    await broker.call('PUT', `${topic}/queues/q`, {})
    await broker.call('POST', `${topic}/records`, [reminder])
    await broker.call('POST', `${topic}/queues/q/cancel`, { id: `r${id}` })
    for (const one of [broker, other])
      expect(await one.call('POST', `${topic}/records`, [reminder]).catch(String)).toContain('already-cancelled')
    const reordered = { ...reminder, headers: { to: 'ann', 'job-id': `r${id}` }, tags: ['b', 'a'] }
    expect(await broker.call('POST', `${topic}/records`, [reordered]).catch(String)).toContain('already-cancelled')
    await other.call('POST', `${topic}/records`, [{ ...reminder, delayMs: 1 }])
    expect(await broker.call('POST', `${topic}/queues/q/receive?wait=30s&ack=now`)).toMatchObject({
      records: [{ value: id }],
    })
  },
)

async function createQueue(topic: string) {
  const broker = cluster.broker(1)
  const queue = `/v1/topics/${topic}/queues/q`
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.call('PUT', queue, { fair: true, inFlightPerKeyMax: 1, leaseMs: 600_000 })
  await broker.call(
    'POST',
    `/v1/topics/${topic}/records`,
    [1, 2].map((value) => ({ key: 'k', value })),
  )
  return (operation: string, body?: object) => broker.call<Received>('POST', `${queue}/${operation}`, body)
}

test('the extension of a cancelled job asks for a release, which frees its key', async () => {
  const post = await createQueue('http')
  const receipts = [(await post('receive?wait=30s')).records[0].receipt]
  await post('cancel', { partition: 0, offset: 0 })
  expect(await post('extend', { receipts }).catch(String)).toContain('then release them')
  expect((await post('receive')).records).toEqual([])
  expect(await post('release', { receipts }).catch(String)).not.toContain('then release them')
  expect((await post('receive?wait=30s')).records).toMatchObject([{ value: 2 }])
})

test('a WebSocket that closes after the extension of a cancelled job frees its key', async () => {
  const post = await createQueue('socket')
  const socket = new WebSocket(`${cluster.urlOf(1).replace('http', 'ws')}/v1/ws`)
  const next = (text: string) =>
    new Promise<string>((resolve) => (socket.onmessage = ({ data }) => data.includes(text) && resolve(data)))
  await next('welcome')
  socket.send(JSON.stringify({ op: 'receive', id: 's', topic: 'socket', queue: 'q', credit: 1 }))
  const receipts = [(JSON.parse(await next('receipt')) as Received).records[0].receipt]
  await post('cancel', { partition: 0, offset: 0 })
  socket.send(JSON.stringify({ op: 'extend', id: 'e', sub: 's', receipts, leaseMs: 600_000 }))
  expect(await next('lease-lost')).toContain('then release them')
  socket.close()
  expect((await post('receive?wait=30s')).records).toMatchObject([{ value: 2 }])
})
