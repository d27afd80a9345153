// Restarts the executable with so many partitions that it opens them after it is ready.

import { expect, test } from 'bun:test'
import { DEFERRED_PARTITIONS_MIN } from '../../../src/core/data/replicas/deferred-topics.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'

test('serves a WebSocket and delivers a delayed record after a restart with deferred topics', async () => {
  const scratch = createScratchFolder('deferred-topics')
  let broker = await BrokerProcess.start({ data: scratch.folder })
  try {
    await broker.call('PUT', '/v1/topics/wide', { partitions: DEFERRED_PARTITIONS_MIN })
    await broker.call('PUT', '/v1/topics/later', { partitions: 1 })
    await broker.call('POST', '/v1/topics/later/records?delay=1s', { value: 'due' })
    await broker.kill()
    broker = await BrokerProcess.start({ data: scratch.folder })

    const socket = new WebSocket(`${broker.url.replace('http', 'ws')}/v1/ws`)
    const { promise, resolve, reject } = Promise.withResolvers<unknown>()
    socket.onerror = reject
    socket.onmessage = ({ data }) => {
      const message = JSON.parse(data)
      if (message.op !== 'welcome') return resolve(message)
      socket.send(JSON.stringify({ op: 'produce', id: '1', topic: 'wide', records: [{ value: 'first' }] }))
    }
    expect(await promise).toMatchObject({ op: 'produced' })
    socket.close()

    const fetched = await broker.call('GET', '/v1/topics/later/records?from=earliest&wait=60s')
    expect(fetched).toMatchObject({ records: [{ value: 'due' }] })
    expect(broker.output).toContain('topics-opened')
  } finally {
    await broker.kill()
    scratch.remove()
  }
})
