// Tests the group API while a transaction has pending offsets for the group.

import { expect, test } from 'bun:test'
import { NO_PEER_NETWORK } from '../../../../src/core/foundation/ports/index.ts'
import { createCoordinatorClients } from '../../../../src/edge/operations/index.ts'
import { RequestAuthenticator } from '../../../../src/edge/auth/index.ts'
import { createHttpApp, HostOriginGuard, HostAllowlist, RequestLog } from '../../../../src/edge/server/index.ts'
import type { ProcessMonitor } from '../../../../src/edge/http/index.ts'
import type { SubscriptionServer } from '../../../../src/edge/frontends/subscriptions/index.ts'
import { GroupRig } from '../../../core/services/groups/group-rig.ts'

function rigWithApp() {
  const rig = new GroupRig()
  rig.start().create('orders', 2)
  for (const partition of [0, 1]) rig.produce('orders', ['x', 'y'], { partition })
  const app = createHttpApp(rig.broker, {
    clusterId: 'c',
    nodeId: 1,
    version: 'test',
    hostOriginGuard: new HostOriginGuard({ hosts: new HostAllowlist([]), allowedOrigins: [], scheme: 'http' }),
    gate: new RequestAuthenticator(rig.broker, rig.clock, null),
    uploads: { requestBytesMax: 1 << 20, bodyMs: 1_000, bodyBytesPerS: 1_024, uploadIdleMs: 1_000 },
    lingerMs: 0,
    heartbeatMs: 15_000,
    subscriptions: { useBodyMemory() {} } as unknown as SubscriptionServer,
    coordinators: createCoordinatorClients(rig.broker, NO_PEER_NETWORK, rig.clock, () => {}),
    counts: { recordStart() {}, recordCompletion() {}, recordError() {} },
    meter: { counter: () => ({ add() {} }), gauge() {}, histogram: () => ({ observe() {} }) },
    events: { info() {}, warn() {}, error() {} },
    monitor: {} as ProcessMonitor,
    log: new RequestLog(1, { info() {}, warn() {}, error() {} }, { accessLog: 'off', slowRequestMs: 1 }),
    metrics: () => Promise.resolve({ text: '', contentType: 'text/plain' }),
    onFailure: (error) => {
      throw new Error('the app failed', { cause: error })
    },
  })
  const send = async (method: string, path: string, body?: object): Promise<Record<string, unknown>> => {
    const given = body === undefined ? {} : { body: JSON.stringify(body) }
    const response = await app.fetch(new Request(`http://localhost/v1${path}`, { method, ...given }))
    return (await response.json()) as Record<string, unknown>
  }
  const hold = (member: string, partition: number) => {
    const ask = { group: 'g', member, generation: null, offsets: [rig.at('orders', partition, 1)] }
    const transaction = { producerId: 7, producerEpoch: 2, coordinator: 3 }
    expect(rig.run(rig.broker.groups.commitPendingOffsets({ ...ask, transaction })).kind).toBe('held')
  }
  return { rig, hold, send, call: (method: string, path: string) => rig.run(send(method, `/groups/g${path}`)) }
}

test('a poll skips a partition whose offset is pending in a transaction, and times out with 503 if no other partition has records', () => {
  const { rig, hold, call } = rigWithApp()
  rig.joined('g', 'm', ['orders'])
  hold('m', 1)
  expect(call('POST', '/members/m/poll')).toMatchObject({ records: [{}, {}], caughtUp: false, partitions: [{}] })
  rig.commit('g', 'm', [rig.at('orders', 0, 2)])
  const before = rig.broker.monotonicMs()
  expect(call('POST', '/members/m/poll?wait=20s')).toMatchObject({
    status: 503,
    code: 'offsets-pending',
    outcome: 'none',
    retryable: true,
    group: 'g',
    topic: 'orders',
    partition: 1,
    transaction: '3-7-2',
    producerId: 7,
    producerEpoch: 2,
  })
  expect(rig.broker.monotonicMs() - before).toBeGreaterThanOrEqual(20_000)
})

test('the group and offsets endpoints show both committed and pending offsets', () => {
  const { rig, hold, call } = rigWithApp()
  rig.joined('g', 'm', ['orders'])
  rig.commit('g', 'm', [rig.at('orders', 0, 2)])
  hold('m', 1)
  const pending = { nextOffset: 1, producerId: 7, producerEpoch: 2 }
  const places = [
    { partition: 0, nextOffset: 2, pending: null },
    { partition: 1, nextOffset: null, pending },
  ]
  expect(call('GET', '/offsets')).toMatchObject({ offsets: places })
  expect(call('GET', '')).toMatchObject({ partitions: places })
  rig.run(rig.broker.groups.leave('g', 'm'))
  expect(call('DELETE', '')).toMatchObject({ status: 503, code: 'offsets-pending' })
})

test('adding offsets to a transaction that has just committed fails with transaction-ended and its final state', () => {
  const { rig, send } = rigWithApp()
  rig.commit('g', null, [rig.at('orders', 1, 1)])
  const { transaction } = rig.run(send('POST', '/transactions')) as { transaction: string }
  const { groups } = rig.broker
  const hold = groups.commitPendingOffsets.bind(groups)
  groups.commitPendingOffsets = async (ask) => {
    await send('POST', `/transactions/${transaction}/commit`)
    return hold(ask)
  }
  const offsets = [{ topic: 'orders', partition: 0, nextOffset: 1 }]
  expect(rig.run(send('POST', `/transactions/${transaction}/offsets`, { group: 'g', offsets }))).toMatchObject({
    status: 409,
    code: 'transaction-ended',
    state: 'committed',
    endedBy: 'holder',
  })
})
