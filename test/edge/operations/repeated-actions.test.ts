// The rule: a control request that is repeated with its Idempotency-Key acts once.

import { expect, spyOn, test } from 'bun:test'
import { QueueCoordinator } from '../../../src/core/services/queues/queue-coordinator.ts'
import { RecordCopier } from '../../../src/core/services/redelivery/record-copier.ts'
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

function startQueue(rig = new KeepingRig(), settings = {}): KeepingRig {
  rig.start().call('PUT', QUEUE, settings)
  return rig
}

function fail(rig: KeepingRig, names: string[], fate: 'dead' | 'retry' = 'dead'): void {
  for (const name of names) rig.add('t', name)
  rig.serveQueue(QUEUE, () => fate)
}

const BULK_REQUESTS = [
  ['POST', 'discard', { reason: '' }, 'dead'],
  ['DELETE', 'dead', undefined, 'dead'],
  ['POST', 'redrive', {}, 'dead'],
  ['POST', 'retry', {}, 'retry'],
] as const

test.each(BULK_REQUESTS)('a repeated %s %s returns its count and leaves later jobs', (method, action, body, fate) => {
  const rig = startQueue()
  const send = (key: string): number => rig.call(method, `${QUEUE}/${action}`, body, keyed(key)).count
  expect(send('empty')).toBe(0)
  fail(rig, ['a1'], fate)
  expect([send('empty'), send('first')]).toEqual([0, 1])
  rig.serveQueue(QUEUE)
  expect(send('first')).toBe(1)
  fail(rig, ['b1', 'b2'], fate)
  expect(send('first')).toBe(1)
  rig.restart()
  expect([send('first'), send('second')]).toEqual([1, 2])
})

test('a redrive with a limit continues with another key or another body', () => {
  const rig = startQueue()
  const redrive = (key: string, limit: number) => rig.call('POST', `${QUEUE}/redrive`, { limit }, keyed(key)).count
  fail(rig, ['a1', 'a2', 'a3', 'a4', 'a5'])
  expect([redrive('first', 1), redrive('first', 1), redrive('second', 1), redrive('first', 2)]).toEqual([1, 1, 1, 2])
  expect(rig.call('GET', QUEUE).jobs.dead).toBe(1)
})

test('a repeated discard of several steps returns the whole count', () => {
  const rig = startQueue()
  const discard = (): number => rig.call('DELETE', `${QUEUE}/dead`, undefined, keyed('first')).count
  for (let i = 0; i < 3; i++) fail(rig, Array<string>(100).fill('a1'))
  expect(discard()).toBe(300)
  fail(rig, ['b1'])
  expect([discard(), rig.call('GET', QUEUE).jobs.dead]).toEqual([300, 1])
})

test.each([1, 300])('a repeated redrive returns the number of expired jobs, if that is %d', (expired) => {
  const rig = startQueue()
  const redrive = () => rig.call('POST', `${QUEUE}/redrive`, {}, keyed('first'))
  const records = Array.from({ length: expired }, () => ({ value: '<old>', ttlMs: 60_000 }))
  rig.call('POST', 'topics/t/records', { records })
  for (let i = 0; i < 3; i++) fail(rig, ['a1'])
  rig.serveQueue(QUEUE, () => 'dead')
  rig.pass(70_000)
  expect(redrive()).toMatchObject({ count: 3, expired })
  rig.restart()
  expect(redrive()).toMatchObject({ count: 3, expired })
})

test.each([
  [{}, ['b1', 'b2']],
  [{ limit: 3 }, ['b1']],
])('the repeat of a redrive with %j that has failed halfway redrives only the rest', (body, rest) => {
  const rig = startQueue(new KeepingRig(), { deadLetter: 'dead' })
  const redrive = () => rig.http('POST', `${QUEUE}/redrive`, body, keyed('first'))
  const addJobs = (...names: string[]) =>
    rig.call('POST', 'topics/t/records', { records: names.map((name) => ({ key: 'k', value: `<${name}>` })) })
  addJobs('a1', 'b1', 'a2', 'b2')
  const jobs = rig.call('POST', `${QUEUE}/receive?limit=4&wait=1s`).records as { receipt: string }[]
  const kill = (...at: number[]) =>
    rig.call('POST', `${QUEUE}/nack`, { receipts: at.map((i) => jobs[i].receipt), dead: true })
  kill(0, 2)
  rig.pass(2_000)
  {
    using _ = spyOn(RecordCopier.prototype, 'copy').mockImplementation(async () => ({ kind: 'later' }))
    kill(1, 3)
    expect(redrive()).toMatchObject({ code: 'copies-pending', outcome: 'partial', count: 2 })
  }
  addJobs('c1')
  expect(rig.serveQueue(QUEUE, () => 'dead').toSorted()).toEqual(['a1', 'a2', 'c1'])
  rig.restart().pass(60_000)
  expect(redrive()).toMatchObject({ count: 2 + rest.length })
  expect(rig.serveQueue(QUEUE, () => 'dead')).toEqual(rest)
  expect(redrive()).toMatchObject({ count: 2 + rest.length })
  expect(rig.serveQueue(QUEUE)).toEqual([])
})

/** Starts a queue with dead jobs, whose copies are pending until `allowCopies` is called. */
function startWithUncopiedJobs(count: number) {
  const rig = startQueue(new KeepingRig(), { deadLetter: 'dead' })
  const copying = spyOn(RecordCopier.prototype, 'copy').mockImplementation(async () => ({ kind: 'later' }))
  rig.call('POST', 'topics/t/records', { records: Array.from({ length: count }, () => ({ key: 'k', value: '<a>' })) })
  for (let failed = 0; failed < count;) {
    const receipts = rig.call('POST', `${QUEUE}/receive?limit=100&wait=1s`).records.map(({ receipt }) => receipt)
    failed += rig.call('POST', `${QUEUE}/nack`, { receipts, dead: true }).count
  }
  const allowCopies = () => copying.mockRestore()
  return { rig, allowCopies, [Symbol.dispose]: allowCopies }
}

test.each([
  [{ limit: 10 }, 10],
  [{}, 300],
])('a redrive with %j and its repeat change and count %d jobs, although the first is resumed', (body, count) => {
  using started = startWithUncopiedJobs(300)
  const { rig, allowCopies } = started
  const submit = Reflect.get(QueueCoordinator.prototype, 'submit')
  let steps = 0
  using _ = spyOn(QueueCoordinator.prototype, 'submit').mockImplementation(async function (command, ...rest) {
    if (command.kind === 'bulk-step' && ++steps === 2) return { kind: 'unknown-outcome' }
    const reply = await submit.call(this, command, ...rest)
    if (steps > 2) allowCopies()
    return reply
  })
  const redrive = () => rig.http('POST', `${QUEUE}/redrive`, body, keyed('first'))
  expect(redrive()).toMatchObject({ status: 504 })
  redrive()
  rig.pass(60_000)
  expect([redrive().count, rig.call('GET', QUEUE).jobs.dead]).toEqual([count, 300 - count])
})

test('a redrive that waits for copies stores its mark once', () => {
  using started = startWithUncopiedJobs(2)
  const submit = Reflect.get(QueueCoordinator.prototype, 'submit')
  const records = new Set()
  using _ = spyOn(QueueCoordinator.prototype, 'submit').mockImplementation(async function (command, ...rest) {
    const reply = await submit.call(this, command, ...rest)
    if (command.kind === 'bulk-step') records.add(this.queue(command).record)
    return reply
  })
  expect(started.rig.http('POST', `${QUEUE}/redrive`, {}, keyed('first'))).toMatchObject({ code: 'copies-pending' })
  expect(records.size).toBe(1)
})

test('bulk operations do not evict the mark of a purge', () => {
  const rig = startQueue()
  rig.call('POST', `${QUEUE}/purge`, undefined, keyed('first'))
  for (let i = 0; i < 20; i++) rig.call('POST', `${QUEUE}/redrive`, {}, keyed(`redrive-${i}`))
  expect(rig.add('t', 'a1').call('POST', `${QUEUE}/purge`, undefined, keyed('first')).jobs.waiting).toBe(1)
})

test('a discard stores no mark while the brokers can still be downgraded', () => {
  const rig = startQueue(new KeepingRig({ raisePolicy: 'hold' }))
  const discard = (): number => rig.call('DELETE', `${QUEUE}/dead`, undefined, keyed('first')).count
  expect(discard()).toBe(0)
  fail(rig, ['a1'])
  rig.call('POST', 'cluster/upgrade', {})
  expect(discard()).toBe(1)
})

test('a repeated key creation names the key that exists', () => {
  const rig = new KeepingRig().start()
  const create = (key: string) => rig.http('POST', 'keys', { name: 'app', grants: [] }, keyed(key))
  const { id } = create('first')
  expect(create('first')).toMatchObject({ code: 'key-conflict', outcome: 'none', keyId: id })
  expect(create('second')).toMatchObject({ ok: true })
  expect(rig.call('GET', 'keys').keys).toHaveLength(2)
})
