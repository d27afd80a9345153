// Tests how often erasures read their topics, and what they wait for.

import { expect, spyOn, test } from 'bun:test'
import { FetchService } from '../../../src/core/data/fetch/index.ts'
import { type ErasureRig, start } from './erasure-rig.ts'

const COMPACTED = { cleanup: 'compact' }
const INDEXED = { cleanup: 'compact', keyIndex: 'on' }
const READ_MS = 5_000

/** `denied` is a topic that the caller may not change. */
const request = (rig: ErasureRig, key: string, topic = 't', denied = '') =>
  rig.broker.erasures.request({
    topic,
    keys: [Buffer.from(key)],
    requestedBy: '',
    isDryRun: false,
    authorize: (topics) => (topics.includes(denied) ? 'denied' : null),
  })

/** Counts the reads of searches. Each starts once `wait` has resolved. */
function watchReads(wait: (topic: string) => unknown = () => {}) {
  const topics: string[] = []
  const open = Reflect.get(FetchService.prototype, 'open')
  const spy = spyOn(FetchService.prototype, 'open').mockImplementation(async function (this: FetchService, ...given) {
    if (given[0].isUncommitted === true) {
      topics.push(given[0].topics[0])
      await wait(given[0].topics[0])
    }
    return open.apply(this, given)
  })
  return {
    of: (topic: string) => topics.filter((one) => one === topic).length,
    [Symbol.dispose]: () => spy.mockRestore(),
  }
}

const sleep = ({ clock }: ErasureRig, ms: number): Promise<void> => new Promise((resolve) => clock.after(ms, resolve))
const obstaclesOf = (rig: ErasureRig, topic = 't'): string[] =>
  rig.call('GET', `topics/${topic}/erasures`).erasures.map(({ obstacles }: { obstacles: string[] }) => obstacles.join())

test.each([
  [{}, 2],
  [COMPACTED, 3],
  [INDEXED, 2],
])('with %j, 30 erasures that arrive during one search read their topic %d times', (config, count) => {
  const rig = start(config)
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, results: 'r', deadLetter: 'd' })
  const users = Array.from({ length: 31 }, (_, i) => `user${'abcdef'[i % 6]}${'abcdef'[Math.floor(i / 6)]}`)
  rig.add('t', users.map((user) => `${user}1`).join(' ')).work('t/q', 'nack')
  rig.add('t', users.map((user) => `${user}2`).join(' ')).work('t/q', 'ack')
  using reads = watchReads((topic) => topic === 't' && sleep(rig, READ_MS))
  rig.run(Promise.all(users.slice(1).map((key, i) => sleep(rig, (i * READ_MS) / 30).then(() => request(rig, key)))))
  rig.pass(120_000)
  const each = { state: 'complete', counts: { records: 2, jobs: 1, copies: 1, results: 1 } }
  expect(rig.call('GET', 'topics/t/erasures').erasures).toMatchObject(Array(30).fill(each))
  expect([rig.stored, reads.of('t')]).toEqual([['<useraa1>', '<useraa2>'], count])
  for (const topic of ['d', 'r']) expect(reads.of(topic) / rig.partitionsOf(topic)).toBeLessThanOrEqual(3)
})

test('a request reads an indexed topic only for a key that the index lacks, and writes a tombstone only for a stored key', () => {
  const rig = start(INDEXED).add('t', 'ann1 bob1')
  rig.call('DELETE', 'topics/t/keys/bob')
  using reads = watchReads()
  const outcomes = ['ann', 'bob', 'cat'].map((key) => [rig.run(request(rig, key)), reads.of('t')])
  expect(outcomes).toMatchObject(
    [true, true, false].map((hasTombstones, count) => [{ erasure: { hasTombstones } }, count]),
  )
  expect(rig.http('GET', 'topics/t/keys/ann').code).toBe('key-not-found')
})

test('a request reads the dead letters only if its caller may not change them, and is denied only if they have the key', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, deadLetter: 'd' })
  rig.add('t', 'ann1').work('t/q', 'nack')
  using reads = watchReads()
  const outcomes = [
    ['ann', 'd'],
    ['bob', 'd'],
    ['ann', ''],
  ].map(([key, denied]) => [rig.run(request(rig, key, 't', denied)).kind, reads.of('d') / rig.partitionsOf('d')])
  expect(outcomes).toEqual([
    ['denied', 1],
    ['accepted', 2],
    ['accepted', 2],
  ])
})

test('a first round waits for the open requests of its topic, but not for later ones', () => {
  const rig = start(COMPACTED).add('t', 'ann1 bob1 cat1').add('other', 'dan1')
  const gates: (() => void)[] = []
  using _ = watchReads((topic) => topic === 't' && new Promise<void>((resolve) => gates.push(resolve)))
  const finishRead = (): void => {
    gates.shift()!()
    rig.pass(5_000)
  }
  for (const key of ['ann', 'bob']) {
    void request(rig, key)
    rig.pass(10)
  }
  rig.run(request(rig, 'dan', 'other'))
  finishRead()
  expect(obstaclesOf(rig)).toEqual([expect.stringContaining('about to share the search of topic "t"')])
  expect(rig.receipt('other').counts.records).toBe(1)
  void request(rig, 'cat')
  rig.pass(10)
  finishRead()
  expect(obstaclesOf(rig)).toEqual(Array(2).fill('The search of topic "t" is running.'))
})

test('an erasure completes although further ones keep arriving', () => {
  const rig = start().add('t', 'ann1')
  for (let i = 0; i < 30; i++) {
    rig.run(request(rig, i === 0 ? 'ann' : `user-${i}`))
    rig.pass(5_000)
  }
  expect(rig.call('GET', 'topics/t/erasures').erasures.at(-1)).toMatchObject({
    state: 'complete',
    counts: { records: 1 },
  })
})

test('at most 16 topics are searched at once', () => {
  const rig = start()
  const topics = Array.from({ length: 17 }, (_, i) => `t${i}`)
  for (const topic of topics) rig.add(topic, 'ann1')
  using reads = watchReads(() => new Promise(() => {}))
  for (const topic of topics) {
    rig.run(request(rig, 'ann', topic))
    rig.pass(1)
  }
  rig.pass(5_000)
  expect(topics.map(reads.of)).toEqual([...Array(16).fill(1), 0])
  expect(obstaclesOf(rig, 't16')).toEqual(['The searches of 16 other topics are running.'])
})

test('a search takes up to 10,000 keys', () => {
  const rig = start().add('t', 'ann1')
  using _ = watchReads(() => new Promise(() => {}))
  const keysOf = (at: number): string[] => Array.from({ length: at < 10 ? 1_000 : 1 }, (_, i) => `${at}-${i}`)
  for (let at = 0; at < 11; at++) {
    rig.call('POST', 'topics/t/erasures', { keys: keysOf(at) })
    rig.pass(1)
  }
  rig.pass(5_000)
  expect(obstaclesOf(rig)).toEqual([
    expect.stringContaining('An earlier search'),
    ...Array(10).fill('The search of topic "t" is running.'),
  ])
})

test('a round whose search fails removes nothing, says so, and is repeated', () => {
  const rig = start().add('t', 'ann1')
  let isBroken = true
  using _ = watchReads(() => isBroken && Promise.reject(new Error('broken')))
  rig.run(request(rig, 'ann'))
  rig.pass(20_000)
  expect([obstaclesOf(rig), rig.stored]).toEqual([[expect.stringContaining('A step has failed')], ['<ann1>']])
  isBroken = false
  expect([rig.settled('t'), rig.stored]).toMatchObject([{ state: 'complete', counts: { records: 1 } }, []])
})

test('a slow search delays no other topic, and the receipts say what they wait for', () => {
  const rig = start().add('t', 'ann1 bob1').add('other', 'cat1')
  const { promise: released, resolve: release } = Promise.withResolvers<void>()
  using _ = watchReads((topic) => topic === 't' && released)
  for (const key of ['ann', 'bob']) {
    rig.call('POST', 'topics/t/erasures', { keys: [key] })
    rig.pass(5_000)
  }
  rig.erase('other', 'cat')
  expect(rig.call('GET', 'topics/t/erasures').erasures).toMatchObject([
    { obstacles: [expect.stringContaining('An earlier search of topic "t" is running')] },
    { obstacles: ['The search of topic "t" is running.'] },
  ])
  release()
  rig.pass(120_000)
  expect([rig.receipt('t').state, rig.stored]).toEqual(['complete', []])
})
