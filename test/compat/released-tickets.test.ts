// The tickets and the consumer of the last release that could not revoke tickets, with a broker that can.

import { expect } from 'bun:test'
import { $ } from 'bun'
import { join } from 'node:path'
import * as client from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../support/broker-process.ts'
import { callAs } from '../support/pages.ts'
import { releasedBinary, stopReleasedBroker } from '../support/released.ts'
import { testRequiring } from '../support/requirements.ts'

/** Version 0.10.0. */
const COMMIT = 'c2ab5760'
const test = testRequiring('git history')

test("an earlier release's tickets work until they are revoked, and its consumer follows a change of rooms", async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('released-tickets'), ({ remove }) => remove())
  await $`git -C ${import.meta.dir}/../.. archive ${COMMIT} src/client src/core openapi/client | tar -x -C ${folder}`
  const { Consumer } = (await import(join(folder, 'src/client/index.ts'))) as typeof client
  const data = join(folder, 'data')
  let broker = await BrokerProcess.start({ data, binary: await releasedBinary(COMMIT) })
  stack.defer(() => broker.kill())
  const createTicket = async (tags: string[]): Promise<string> =>
    (await broker.setUp<{ ticket: string }>('POST', '/v1/tickets', { topics: ['t'], subject: 'ann', tags })).ticket
  const say = (value: string, room: string) => broker.setUp('POST', '/v1/topics/t/records', { value, tags: [room] })
  const released = await createTicket(['deck'])
  await say('first', 'deck')
  // That broker refuses a newer ticket on an open socket, so this build's consumer connects again.
  const onInterrupted = (error: unknown) => Promise.reject(error)
  const renewing = new client.Consumer({
    brokers: broker.url,
    topics: 't',
    ticket: () => createTicket(['deck']),
    onInterrupted,
  })
  await renewing.open()
  await renewing.renewTicket()
  await renewing.close()
  await stopReleasedBroker(broker)
  broker = await BrokerProcess.start({ data })

  const unused = [released]
  const values: unknown[] = []
  const ticket = () => unused.pop() ?? createTicket(['galley'])
  const consumer = stack.use(new Consumer({ brokers: broker.url, topics: 't', ticket }))
  const running = consumer.run(({ records }) => void values.push(...records.map(({ value }) => value)))
  await waitUntil(async () => values.includes('first'))
  await broker.setUp('POST', '/v1/tickets/revoke', { subject: 'ann' })
  await say('hidden', 'deck')
  await say('shown', 'galley')
  await waitUntil(async () => values.includes('shown'))
  expect(values).toEqual(['first', 'shown'])
  expect((await callAs(null, 'GET', `${broker.url}/v1/topics/t/records?ticket=${released}`)).status).toBe(401)
  await consumer.close()
  await running
})
