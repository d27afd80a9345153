// A new queue needs `from` if it would run finished jobs again or push a history, and merges without dropping a last value.

import { expect, spyOn, test } from 'bun:test'
import { override } from '../frontends/kafka/kafka-rig.ts'
import { KeepingRig } from './keeping-rig.ts'

const PUSH = { push: { url: 'https://example.com/hook' } }

test.each([
  ['finished', {}, {}, false],
  ['finished', {}, { from: 'earliest' }, true],
  ['finished', {}, { from: 'latest' }, true],
  ['finished', {}, { tags: ['a'] }, true],
  ['finished', { tags: ['a'] }, { tags: ['a'] }, false],
  ['finished', { tags: ['a'] }, { tags: ['b'] }, true],
  ['waiting', {}, {}, true],
  ['waiting', {}, PUSH, false],
  ['waiting', {}, { ...PUSH, from: 'latest' }, true],
  ['no', {}, PUSH, true],
])('with %s jobs in a queue with %j, a second queue with %j is created: %p', (jobs, first, second, isCreated) => {
  const rig = new KeepingRig().start()
  rig.call('PUT', 'topics/t/queues/q', first)
  if (jobs !== 'no') rig.add('t', 'a1', { tags: ['a'] })
  if (jobs === 'finished') rig.serveQueue('topics/t/queues/q')
  const reply = rig.http('PUT', 'topics/t/queues/typo', second)
  expect(reply).toMatchObject(
    isCreated ? { ok: true } : { code: 'queue-differs', detail: expect.stringContaining('"from"') },
  )
  expect(rig.http('GET', 'topics/t/queues/typo').ok).toBe(isCreated)
  expect(rig.http('PUT', 'topics/t/queues/q', first).ok).toBe(true)
})

test('a queue that shares only one of its tags with a finished queue needs from', () => {
  const rig = new KeepingRig().start()
  rig.call('PUT', 'topics/t/queues/q', { tags: ['a'] })
  rig.add('t', 'a1', { tags: ['a'] })
  rig.serveQueue('topics/t/queues/q')
  expect(rig.http('PUT', 'topics/t/queues/both', { tags: ['a', 'b'] }).detail).toContain('run the jobs again')
})

test('the records of a new leader count before it knows that they are committed', () => {
  const rig = new KeepingRig().start()
  rig.call('PUT', 'topics/t', { partitions: 1 })
  rig.add('t', 'a1 a2')
  const replica = rig.broker.route(rig.broker.image.topicNamed('t')!.id)!.replica(0)!
  using _ = override(replica, { status: { ...replica.status, highWatermark: 0, epochStart: 2 } })
  expect(rig.http('PUT', 'topics/t/queues/q', PUSH).detail).toContain('push all records')
  expect(rig.call('DELETE', 'topics/t?dryRun=true').effects).toContainEqual(
    expect.objectContaining({ message: expect.stringContaining('(up to 2)') }),
  )
})

const RECORDS = [{ kind: 'records', count: 1 }]
const LATEST = { ...PUSH, from: 'latest' }

test.each<[object | null, object, object[], string | null]>([
  [null, PUSH, [], 'state "tags"'],
  [null, LATEST, [], 'state "tags"'],
  [null, { ...PUSH, tags: [] }, [], 'state "from"'],
  [null, { ...PUSH, tags: ['a'] }, [], 'state "from"'],
  [null, { ...PUSH, tags: [] }, RECORDS, 'push all records'],
  [null, { ...PUSH, tags: [] }, [...RECORDS, { kind: 'group', name: 'q' }], 'push all records'],
  [null, { ...PUSH, tags: [] }, [...RECORDS, { kind: 'queue', name: 'q' }], null],
  [null, { ...LATEST, tags: [] }, RECORDS, null],
  [null, { ...LATEST, tags: ['a'] }, RECORDS, null],
  [{}, PUSH, [], 'state "tags"'],
  [{ tags: ['a'] }, PUSH, RECORDS, null],
  [{ tags: ['a'] }, { ...PUSH, tags: [] }, RECORDS, null],
  [PUSH, PUSH, RECORDS, null],
])('a queue with %j that gets %j, while a survey finds only %j, is told: %p', (before, settings, uses, remedy) => {
  const rig = new KeepingRig().start()
  rig.call('PUT', 'topics/t')
  if (before !== null) rig.call('PUT', 'topics/t/queues/q', before)
  const usage = { uses, isComplete: false, hasKafkaListener: false }
  using _ = spyOn(rig.broker.changes.survey, 'collectAll').mockResolvedValue(usage)
  expect(rig.http('PUT', 'topics/t/queues/q', settings)).toMatchObject(
    remedy === null ? { ok: true } : { outcome: 'none', detail: expect.stringContaining(remedy) },
  )
  expect(JSON.stringify(rig.http('GET', 'topics/t/queues/q')).includes('example.com')).toBe(remedy === null)
})

test.each([
  [{}, ['a1', 'a3']],
  [{ mergeKeepsLast: false }, ['a1']],
])('a merging queue with two names and %j runs %j', (settings, values) => {
  const rig = new KeepingRig().start()
  rig.call('PUT', 'topics/t/queues/q', { order: 'key', merge: true, ...settings })
  rig.call('PUT', 'topics/t/queues/q', { merge: true })
  rig.add('t', 'a1 a2 a3')
  expect([1, 2, 3].flatMap(() => rig.serveQueue('topics/t/queues/q'))).toEqual(values)
})

test.each([
  [[PUSH], [{ ...PUSH, tags: ['b'] }], false],
  [[PUSH, { leaseMs: 5_000 }, PUSH], [{ ...PUSH, tags: ['b'] }], false],
  [[{}, PUSH], [{ tags: ['b'] }, PUSH], false],
  [[PUSH], [{ ...PUSH, tags: [] }, { tags: ['b'] }], true],
  [[PUSH], [PUSH, { tags: ['b'] }], true],
  [[PUSH], [{ tags: ['b'] }], true],
  [[{ ...PUSH, tags: [] }, PUSH], [{ ...PUSH, tags: ['b'] }], true],
  [[PUSH, { tags: [] }], [{ ...PUSH, tags: ['b'] }], true],
  [[PUSH, { tags: ['a'] }], [{ ...PUSH, tags: ['b'] }], true],
  [[PUSH, { push: null }], [{ ...PUSH, tags: ['b'] }], true],
])(
  'after the requests %j for one queue and a restart, the last of %j for another is accepted: %p',
  (first, second, is) => {
    const rig = new KeepingRig().start()
    for (const settings of first) rig.call('PUT', 'topics/t/queues/first', settings)
    rig.restart()
    for (const settings of second.slice(0, -1)) rig.call('PUT', 'topics/t/queues/second', settings)
    expect(rig.http('PUT', 'topics/t/queues/second', second.at(-1))).toMatchObject(
      is ? { ok: true } : { code: 'queue-differs', detail: expect.stringContaining('Give "first" tags') },
    )
  },
)

test.each([
  ['queues/NAME', 121],
  ['topics/t/queues/NAME', 242],
])('%s takes a name of %d characters, and the refusal of a longer one is about the name', (path, length) => {
  const rig = new KeepingRig().start()
  const put = (chars: number, settings = {}) => rig.http('PUT', path.replace('NAME', 'n'.repeat(chars)), settings)
  expect(put(length).ok).toBe(true)
  expect(put(length + 1)).toMatchObject({
    code: 'invalid',
    detail: expect.stringMatching(/^The queue name is too long/),
  })
  expect(put(length + 1, { deadLetter: 'dead' }).ok).toBe(true)
})

test('the upgrade makes an older push queue without tags state them before a tagged one begins to push', () => {
  const rig = new KeepingRig({ raisePolicy: 'hold' }).start()
  rig.call('PUT', 'topics/t/queues/all', PUSH)
  rig.call('PUT', 'topics/t/queues/a', { ...PUSH, tags: ['a'] })
  const { changes } = rig.call('POST', 'cluster/upgrade', { dryRun: true })
  expect(changes.filter(({ setting }) => setting === 'tags')).toMatchObject([{ topic: 't', queue: 'all' }])
  rig.call('POST', 'cluster/upgrade', {})
  rig.pass(5_000)
  const addTagged = () => rig.restart().http('PUT', 'topics/t/queues/b', { ...PUSH, tags: ['b'] })
  expect(addTagged()).toMatchObject({ code: 'queue-differs', detail: expect.stringContaining('Give "all" tags') })
  rig.call('PUT', 'topics/t/queues/all', { tags: [] })
  expect(addTagged().ok).toBe(true)
})
