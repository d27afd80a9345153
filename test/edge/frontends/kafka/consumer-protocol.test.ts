// Tests members of the consumer protocol (KIP-848) beside other members, and as topics change. The comparison with Kafka
// covers the requests.

import { beforeEach, expect, test } from 'bun:test'
import { limits } from '../../../../src/core/foundation/base/index.ts'
import { withLimits } from '../../../sim/small-limits.ts'
import type { Request } from '../../../support/kafka/wire-client.ts'
import { errorOf, KafkaRig } from './kafka-rig.ts'

type Heartbeat = Request<'ConsumerGroupHeartbeat'>

let rig: KafkaRig
beforeEach(() => void (rig = new KafkaRig().start().create('t', 4)))

/** Returns a function that sends the next heartbeat, and returns the number of assigned partitions or the error. */
function consumer(memberId: string, subscription: Heartbeat = { subscribedTopicNames: ['t'] }): () => number | string {
  let next: Heartbeat = { ...subscription, rebalanceTimeoutMs: 5_000, topicPartitions: [] }
  let count = 0
  return () => {
    const { errorCode, memberEpoch, assignment } = rig.send('ConsumerGroupHeartbeat', {
      groupId: 'g',
      memberId,
      ...next,
    })
    if (errorCode === 0) next = { memberEpoch, ...assignment }
    count = assignment?.topicPartitions.flatMap(({ partitions }) => partitions).length ?? count
    return errorOf({ errorCode }) ?? count
  }
}

const joinOverHttp = (settings = {}) =>
  rig.run(rig.broker.groups.join({ group: 'g', member: 'web', topics: ['t'], ...settings }))

test('a consumer shares the partitions with an HTTP member, also after a crash', () => {
  const beat = consumer('a/b')
  expect(beat()).toBe(4)
  expect(joinOverHttp()).toMatchObject({ member: { assignment: [] } })
  rig.crash()
  expect([beat(), beat()]).toEqual([2, 2])
  expect(joinOverHttp()).toMatchObject({ member: { assignment: [{ partitions: { length: 2 } }] } })
})

test('a consumer cannot join HTTP members that filter by tags', () => {
  joinOverHttp({ tags: ['eu'] })
  expect(consumer('a')()).toBe('INVALID_REQUEST')
})

test('a consumer waits until the classic members have left', () => {
  const protocols = [{ name: 'range' }]
  const member = rig.send(
    'JoinGroup',
    { groupId: 'g', sessionTimeoutMs: 10_000, protocolType: 'consumer', protocols },
    3,
  )
  const beat = consumer('a')
  expect(beat()).toBe('COORDINATOR_LOAD_IN_PROGRESS')
  rig.send('LeaveGroup', { groupId: 'g', members: [member] })
  expect(beat()).toBe(4)
})

test.each([
  ['is silent', 0, limits.GROUP_SESSION_MS_DEFAULT],
  ['does not release its partitions', 1, 5_000],
])('a consumer that %s is removed', (_, beats, timeoutMs) => {
  const [slow, live] = [consumer('slow'), consumer('live')]
  expect([slow(), live()]).toEqual([4, 0])
  if (beats > 0) slow()
  rig.pass(0.8 * timeoutMs)
  expect(live()).toBe(0)
  rig.pass(0.4 * timeoutMs)
  expect([live(), slow()]).toEqual([4, 'UNKNOWN_MEMBER_ID'])
})

test('subscriptions count toward the memory of their coordinator until their member has gone', () => {
  withLimits({ KAFKA_COORDINATOR_BYTES_MAX: 800 }, () => {
    const [first, second] = ['a', 'b'].map((id) => consumer(id, { subscribedTopicNames: ['t', id.repeat(200)] }))
    expect([first(), second(), first()]).toEqual([4, 'GROUP_MAX_SIZE_REACHED', 4])
    rig.pass(2 * limits.GROUP_SESSION_MS_DEFAULT)
    expect(second()).toBe(4)
  })
})

test('a pattern follows new and deleted topics, beyond the limit of an HTTP member', () => {
  const beat = consumer('a', { subscribedTopicRegex: 'p\\d{1,3}' })
  expect(beat()).toBe(0)
  for (let i = 0; i <= limits.GROUP_TOPICS_MAX; i++) rig.create(`p${i}`)
  expect(beat()).toBe(limits.GROUP_TOPICS_MAX + 1)
  rig.submit({ kind: 'delete-topic', name: 'p0' })
  expect(beat()).toBe(limits.GROUP_TOPICS_MAX)
})

test('a pattern cannot make the broker backtrack or compile a huge program', () => {
  rig.create('a'.repeat(200))
  const results = ['(a+)+b', `(${'ab'.repeat(500)}){1000}`].map((subscribedTopicRegex) =>
    consumer('a', { subscribedTopicRegex })(),
  )
  expect(results).toEqual([0, 'INVALID_REGULAR_EXPRESSION'])
})

test('a consumer that never commits gets the new partitions of a resized topic', () => {
  const beat = consumer('a')
  rig.produce(
    't',
    Array.from({ length: 40 }, (_, i) => ({ key: String(i), value: 'x' })),
  )
  beat()
  rig.submit({ kind: 'resize-topic', name: 't', count: 3 })
  rig.pass(5_000)
  expect(beat()).toBe(4 + 3)
})

test('a key cannot learn hidden topics from the member of another key', () => {
  const actAs = (name: string, topics: string[]) =>
    rig.actAs(name, [
      { actions: ['read'], topics },
      { actions: ['consume'], groups: ['g'] },
    ])
  const describe = () => JSON.stringify(rig.send('ConsumerGroupDescribe', { groupIds: ['g'] }))
  actAs('owner', ['*']).create('secret')
  consumer('a', { subscribedTopicNames: ['secret'], subscribedTopicRegex: 'secret|t' })()
  expect(describe()).toContain('secret|t')
  const response = actAs('other', ['t']).send('ConsumerGroupHeartbeat', { groupId: 'g', memberId: 'a', memberEpoch: 1 })
  expect(errorOf(response)).toBe('GROUP_AUTHORIZATION_FAILED')
  expect(JSON.stringify(response) + describe()).not.toContain('secret')
})
