// A group member outlives an accepted data loss, and its group must receive the records that reuse its offsets.

import { expect, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { Consumer, Producer } from '../../../src/client/index.ts'
import { pollUntilTrue, runCliCombined, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const numbers = (from: number, count: number) => Array.from({ length: count }, (_, i) => from + i)

/** Creates the topic `t` with ten records, whose only replica `acceptLoss` destroys. */
async function createDoomedTopic(cluster: ClusterProcesses) {
  const broker = cluster.broker(1)
  const naru = (command: string) => runCliCombined(...command.split(' '), '--server', broker.url)
  const produce = (values: number[]) =>
    broker.call('POST', '/v1/topics/t/records', { records: values.map((value) => ({ value })) })
  await broker.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 1 })
  expect((await naru('cluster reassign t 0 3 --wait 1m')).code).toBe(0)
  await produce(numbers(0, 10))
  const acceptLoss = async () => {
    await cluster.kill(3)
    rmSync(join(cluster.folder, '3'), { recursive: true })
    await pollUntilTrue(
      Date.now() + 30_000,
      async () => (await naru('cluster replace 3 --accept-data-loss')).code === 0,
    )
  }
  return { broker, produce, acceptLoss }
}

test('a member is told of the loss, and receives every new record', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const { broker, produce, acceptLoss } = await createDoomedTopic(cluster)

    const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`)
    const messages = []
    const send = (message: object) => socket.send(JSON.stringify(message))
    const values = () => messages.flatMap(({ records = [] }) => records.map(({ value }) => value))
    socket.onmessage = ({ data }) => messages.push(JSON.parse(data))
    await waitUntil(() => messages.length > 0)
    send({ op: 'subscribe', id: 's', topics: ['t'], group: 'g', member: 'm', credit: { records: 100, bytes: 1e6 } })
    await waitUntil(() => values().length === 10)
    const { cursor } = messages.findLast(({ op }) => op === 'records')
    send({ op: 'commit', id: 'c', sub: 's', cursor })
    await waitUntil(() => messages.some(({ op }) => op === 'ok'))

    await acceptLoss()
    await waitUntil(() => messages.some(({ op }) => op === 'reset'))
    await produce(numbers(100, 20))
    await waitUntil(() => values().at(-1) === 119)
    expect(values()).toEqual([...numbers(0, 10), ...numbers(100, 20)])
    expect(messages.filter(({ op }) => op === 'reset')).toMatchObject([{ from: 10, to: 0, reason: 'diverged' }])
    socket.close()
  }))

test('a Consumer that commits lost records from the middle of a batch makes its group skip no new record', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const { broker, produce, acceptLoss } = await createDoomedTopic(cluster)

    const options = { brokers: broker.url, topics: 't', followLeader: 'none', onWarning: () => {} } as const
    await using producer = new Producer({ brokers: broker.url })
    const { promise: lost, resolve: proceed } = Promise.withResolvers<void>()
    let waiting = 0
    const handle = async ({ value }) => {
      if (value !== 2) return
      waiting++
      await lost
    }
    const ways = ['websocket', 'poll', 'transact']
    const members = ways.map((group) => {
      const consumer = new Consumer({ ...options, group, transports: [group === 'websocket' ? group : 'poll'] })
      const read = async () => {
        for await (const record of consumer) await handle(record)
      }
      const transact = () =>
        consumer.transact(producer, async ({ records }) => {
          for (const record of records) await handle(record)
        })
      return { consumer, done: group === 'transact' ? transact() : read() }
    })
    await waitUntil(() => waiting === ways.length)

    await acceptLoss()
    await produce(numbers(100, 20))
    for (const { consumer } of members) void consumer.shutdown()
    proceed()
    await Promise.all(members.map(({ done }) => done))

    for (const group of ways) {
      const values = []
      for await (const { value } of new Consumer({ ...options, group })) if (values.push(value) && value === 119) break
      expect({ group, values }).toEqual({ group, values: numbers(100, 20) })
    }
  }))
