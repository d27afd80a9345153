// The rule: a control request that is repeated with its Idempotency-Key acts once.

import { expect, test } from 'bun:test'
import { KeepingRig } from './keeping-rig.ts'

const QUEUE = 'topics/t/queues/q'
const keyed = (key: string): Record<string, string> => ({ 'idempotency-key': key })

test('a repeated purge leaves later jobs, also after a change of settings, a restart and another purge', () => {
  const rig = new KeepingRig().start()
  rig.call('PUT', QUEUE, {})
  const purge = (key: string): number => rig.call('POST', `${QUEUE}/purge`, undefined, keyed(key)).jobs.waiting
  rig.add('t', 'a1')
  expect(purge('first')).toBe(0)
  rig.add('t', 'b1').call('PUT', QUEUE, { leaseMs: 5_000 })
  expect(purge('first')).toBe(1)
  rig.restart()
  expect([purge('first'), purge('second')]).toEqual([1, 0])
  rig.add('t', 'c1')
  expect([purge('first'), purge('second')]).toEqual([1, 1])
})

test('a purge stores no mark while the brokers can still be downgraded', () => {
  const rig = new KeepingRig({ raisePolicy: 'hold' }).start()
  rig.call('PUT', QUEUE, {})
  rig.call('POST', `${QUEUE}/purge`, undefined, keyed('first'))
  rig.add('t', 'a1').call('POST', 'cluster/upgrade', {})
  expect(rig.call('POST', `${QUEUE}/purge`, undefined, keyed('first')).jobs.waiting).toBe(0)
})

test('a repeated key creation names the key that exists', () => {
  const rig = new KeepingRig().start()
  const create = (key: string) => rig.http('POST', 'keys', { name: 'app', grants: [] }, keyed(key))
  const { id } = create('first')
  expect(create('first')).toMatchObject({ code: 'key-conflict', outcome: 'none', keyId: id })
  expect(create('second')).toMatchObject({ ok: true })
  expect(rig.call('GET', 'keys').keys).toHaveLength(2)
})
