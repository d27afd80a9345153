// A consumer that exits while its broker is down cannot leave its group. Its partitions must still move soon.

import { expect, test } from 'bun:test'
import { Consumer } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { DisconnectingProxy } from '../support/disconnecting-proxy.ts'
import { expectWithinTimeLimit } from '../support/time-limit.ts'

/** The members that keep their whole session, by their group. */
const PATIENT = { stated: { sessionMs: 45_000 }, static: { static: 'a' }, polling: { transports: ['poll'] } }

test.concurrent.each(['stop', 'kill'])(
  'after a %s of the broker, the partitions of a vanished consumer move, and a live one keeps its own',
  async (ending) => {
    await using stack = new AsyncDisposableStack()
    const { folder } = stack.adopt(createScratchFolder('reboot'), ({ remove }) => remove())
    let broker = await BrokerProcess.start({ data: folder })
    stack.defer(() => broker.kill())
    const proxy = await DisconnectingProxy.start(broker.port)
    await broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })
    const consumers: Consumer[] = []
    stack.defer(async () => {
      await Promise.allSettled(consumers.map((one) => one.close()))
    })
    const join = async (group: string, port: number, options = {}): Promise<void> => {
      const { promise, resolve } = Promise.withResolvers()
      const brokers = `http://127.0.0.1:${port}`
      const consumer = new Consumer({ brokers, topics: 't', group, onAssigned: resolve, onWarning() {}, ...options })
      consumers.push(consumer)
      consumer.run(() => {}).catch(() => {})
      await promise
    }
    const memberOf = async (group: string) => (await broker.setUp('GET', `/v1/groups/${group}`)).members[0]
    await join('live', broker.port)
    for (const [group, options] of Object.entries({ vanished: {}, ...PATIENT })) await join(group, proxy.port, options)
    const { joinedAt } = await memberOf('live')
    expect(joinedAt).toBeDefined()

    await broker[ending]()
    proxy.stop()
    broker = await BrokerProcess.start({ data: folder, flags: ['--port', `${broker.port}`] })
    const startMs = performance.now()
    await join('vanished', broker.port)
    expectWithinTimeLimit(performance.now() - startMs, 15_000)
    for (const group of Object.keys(PATIENT)) expect(await memberOf(group), group).toBeDefined()
    expect(await memberOf('live')).toMatchObject({ joinedAt })
  },
)
