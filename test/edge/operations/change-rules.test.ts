// Checks the rules of the list of changes against a history in memory. `change-list.test.ts` uses the real one.

import { expect, spyOn, test } from 'bun:test'
import type { AuditEntry } from '../../../src/edge/auth/index.ts'
import type { OperationName } from '../../../src/edge/operations/rules/catalogue.ts'
import { ChangeLister, listChanges } from '../../../src/edge/operations/rules/change-list.ts'

function start() {
  const clock = { ms: 1_000_000 }
  const stored: { kind: string; subject?: string }[] = []
  const events: unknown[][] = []
  const attempts = {
    record: (kind: string, _: object, build: () => object) => stored.unshift({ kind, ...build() }),
    async list(
      kinds: string[],
      _: object,
      { subject, before: [from = 0], limit }: { subject?: string; before: number[]; limit: number },
    ) {
      const all = stored.filter((one) => kinds.includes(one.kind) && (subject ?? one.subject) === one.subject)
      return { entries: all.slice(from, from + limit), next: from + limit < all.length ? [from + limit] : null }
    },
  }
  const image = { access: { keys: new Map([['a1', { name: 'Alice' }]]) } }
  const broker = { attempts, image, nowMs: () => clock.ms++, monotonicMs: () => clock.ms } as never
  const lister = new ChangeLister('http', broker, { info: (...event: unknown[]) => events.push(event) } as never)
  const add = (action: OperationName, resource: AuditEntry['resource'], fields: Partial<AuditEntry> = {}) => {
    const count = stored.length
    lister.add(action, { principal: 'key:a1', address: '::1', action, resource, status: 200, ...fields })
    return stored.length > count
  }
  const list = async (query = {}) => {
    const page = await listChanges(broker, { includesAccess: true, before: [], limit: 100, ...query })
    if ('kind' in page) throw new Error(page.kind)
    return page.changes
  }
  return { clock, stored, events, attempts, add, list }
}

test('logs and stores a change with its actor, and keeps deletions and keys apart', () => {
  const { add, stored, events } = start()
  add('deleteQueue', { topic: 't', queue: 'q' })
  add('alterKey', { key: 'a1' }, { principal: 'jwt:a1' })
  add('removeKey', { key: 'b2' }, { principal: 'key:c3', changes: { name: { from: 'Bob', to: null } } })
  add('removeKey', { key: 'b2' }, { changes: {} })
  add('removeKey', { key: 'b2' })
  add('cancelJob', { topic: 't' })
  add('pauseQueue', { topic: 't' }, { unchanged: true })
  expect(stored.slice(3)).toMatchObject([
    { kind: 'changes', subject: '(access)', outcome: 'delivered' },
    { kind: 'deletions', subject: 't' },
  ])
  expect(events.slice(0, 3)).toMatchObject([
    ['resource-changed', { keyName: 'Alice', resource: 'topic t, queue q', summary: 'deleted the queue' }],
    ['access-changed', { keyName: null, resource: 'key a1, name Alice' }],
    ['access-changed', { keyName: null, resource: 'key b2, name Bob' }],
  ])
})

test('omits only the commits of a caller that keeps moving forward', () => {
  const { add, clock } = start()
  const commit = (last: object, group = 'g') => {
    const offsets = [{ topic: 'u', partition: 1 }, { partition: 0 }, { partition: 1, ...last }]
    return add(
      'putGroupOffsets',
      { group },
      { parameters: { offsets: offsets.map((one) => ({ topic: 't', nextOffset: 0, ...one })) } },
    )
  }
  expect([1, 2, 3, 4, 5, 6, 6, 5, 0, null].map((nextOffset) => +commit({ nextOffset })).join('')).toBe('1111100111')
  expect([commit({ nextOffset: 7, previous: 8 }), commit({ partition: 2 }), commit({}, 'other')]).toEqual([
    true,
    false,
    true,
  ])
  expect(add('deleteGroup', { group: 'g' })).toBe(true)
  clock.ms += 600_000
  expect(Array.from({ length: 6 }, () => +commit({})).join('')).toBe('111110')
  for (let i = 0; i < 5_000; i++) add('putGroupOffsets', { group: `g${i}` }, { unchanged: true })
  expect(commit({})).toBe(true)
})

test.each([
  [{}, 'removeKey pauseSchedule deleteGroupOffsets purgeQueue deleteQueue alterTopic'],
  [{ includesAccess: false, limit: 2 }, 'pauseSchedule deleteGroupOffsets'],
  [{ topic: 't' }, 'pauseSchedule deleteGroupOffsets purgeQueue deleteQueue alterTopic'],
  [{ topic: 't', queue: 'q' }, 'pauseSchedule deleteQueue alterTopic'],
  [{ queue: 'q' }, 'deleteQueue'],
  [{ group: 'g' }, 'deleteGroupOffsets'],
  [{ q: 'alice  DELETED queue' }, 'deleteQueue'],
  [{ q: 'ecila' }, ''],
  [{ q: 'alicekey' }, ''],
])('the query %j selects "%s"', async (query, actions) => {
  const { add, list, stored } = start()
  add('alterTopic', { topic: 't' })
  add('deleteQueue', { topic: 't', queue: 'q' })
  stored.reverse()
  add('purgeQueue', { topic: 't', queue: 'other' })
  add('deleteGroupOffsets', { group: 'g' }, { parameters: { topic: 't' } })
  add('pauseSchedule', { schedule: 's' }, { result: { topic: 't' } })
  add('removeKey', { key: 'k' })
  expect((await list(query)).map(({ action }) => action).join(' ')).toBe(actions)
})

test('ends a filtered page after 20 reads, and passes an error on', async () => {
  const { add, list, attempts } = start()
  for (let i = 0; i <= 20; i++) add('deleteGroup', { group: `g${i}` })
  expect([await list({ group: 'g0', limit: 1 }), await list({ group: 'g1', limit: 1 })]).toMatchObject([[], [{}]])
  attempts.list = async () => ({ kind: 'closing' }) as never
  expect(await list().catch(String)).toBe('Error: closing')
})

test('stops reading once the page is full', async () => {
  const { add, list, attempts } = start()
  for (const group of ['a', 'b']) add('deleteGroup', { group })
  const reads = spyOn(attempts, 'list')
  await list({ limit: 1 })
  expect(reads).toHaveBeenCalledTimes(1)
})

test('remembers 16 offsets of each of the most recent committers', () => {
  const { add } = start()
  const commit = (last: number) => {
    const offsets = Array.from({ length: 17 }, (_, i) => ({ topic: 't', partition: i, nextOffset: i < 16 ? 0 : last }))
    return add('putGroupOffsets', { group: 'g' }, { parameters: { offsets } })
  }
  for (let i = 0; i < 5_000; i++) {
    if (i % 500 === 0) commit(9)
    add('putGroupOffsets', { group: `g${i}` }, { unchanged: true })
  }
  expect(commit(1)).toBe(false)
})
