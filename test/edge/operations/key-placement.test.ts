// The rule: a deleted or replaced value stays so, for every reader. No change may move a key away from its records.

import { describe, expect, test } from 'bun:test'
import { KeepingRig } from './keeping-rig.ts'

describe.each([
  ['grow', 'topics/t/partitions', { count: 4 }],
  ['retire', 'topics/t/partitions/1/retire', { afterMs: 86_400_000 }],
])('%s', (_, path, body) => {
  test.each([
    ['compact', true, false],
    ['both', true, false],
    ['keys', true, false],
    ['compact', false, true],
    ['delete', true, true],
  ])('with cleanup=%s and records: %p is accepted: %p', (cleanup, hasRecords, isAccepted) => {
    const rig = new KeepingRig().start()
    rig.call('PUT', 'topics/t', { partitions: 2, config: { cleanup } })
    if (hasRecords) rig.add('t', 'a1')
    const reply = rig.http('POST', path, body)
    expect(reply.ok).toBe(isAccepted)
    expect(JSON.stringify(reply).includes('must stay in one partition')).toBe(!isAccepted)
  })
})

describe('a topic with several partitions', () => {
  const KAFKA_RECORD = [{ key: 'a', value: '1' }]

  function start(body: object = {}, settings?: ConstructorParameters<typeof KeepingRig>[0]): KeepingRig {
    const rig = new KeepingRig(settings).start()
    rig.call('PUT', 'topics/t', { partitions: 3, ...body })
    return rig
  }

  const deleteKey = (rig: KeepingRig, path = 'records') =>
    rig.http('POST', `topics/t/${path}`, [{ key: 'a', tombstone: true }])

  test.each(['murmur2', 'naru'])('refuses other keys after those of Kafka, until it states %s', (partitioner) => {
    const rig = start()
    expect(rig.write('t', KAFKA_RECORD)).toBe(0)
    for (const path of ['records', 'partitions/0/records', 'records?delay=1h'])
      expect(deleteKey(rig, path).detail).toContain('--partitioner')
    expect(rig.http('POST', 'topics/t/partitions/1/records', [{ value: 1 }]).ok).toBe(true)
    expect(rig.write('t', KAFKA_RECORD)).toBe(1)
    rig.call('PATCH', 'topics/t', { partitioner })
    expect(deleteKey(rig).ok).toBe(true)
  })

  test.each([
    ['another client wrote first', () => start().add('t/partitions/1', 'b1')],
    ['it was created with a partitioner', () => start({ partitioner: 'naru' })],
    ['the cluster has not been upgraded', () => start({}, { raisePolicy: 'hold' })],
  ])('accepts the keys of both APIs if %s', (_, create) => {
    const rig = create()
    expect([rig.write('t', KAFKA_RECORD), deleteKey(rig).ok]).toEqual([0, true])
  })
})
