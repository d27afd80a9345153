// Tests the erasure of keys on one broker, through the HTTP API and in virtual time. Each value is a unique marker, and
// the tests search every file for it. test/sim/cluster/erasures.test.ts does the same under faults.

import { expect, spyOn, test } from 'bun:test'
import { COPY_SOURCES_MAX, ERASURE_FINGERPRINTS_MS } from '../../../src/core/cluster/metadata/index.ts'
import { FetchService } from '../../../src/core/data/fetch/index.ts'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { ArchiveError } from '../../../src/core/foundation/ports/index.ts'
import { MemoryBackupFiles } from '../../sim/cluster/backup/tool.ts'
import { buildIdempotencyKey } from '../../support/broker-rig.ts'
import { textOfBytes } from '../../support/stored-text.ts'
import { DAY_MS, ErasureRig, markersIn, start, startOnOldFolder } from './erasure-rig.ts'

test.each(['none', 'zstd'])('erases only the earlier records of the keys, with compression %s', (compression) => {
  const rig = start({ compression }).add('t', 'ann1 bob1 anna1 cat1').add('t', 'ann2').add('t', 'bob2')
  rig.call('POST', 'topics/t/records', [{ value: '<keyless>' }])
  rig.add('other', 'ann3')
  const accepted = rig.call('POST', 'topics/t/erasures', { keys: ['ann', 'cat', 'ann', 'absent'] })
  expect(accepted).toMatchObject({ state: 'pending', keyCount: 3, partitions: [{ partition: 0, beforeOffset: 7 }] })
  rig.add('t', 'ann4')
  expect(rig.settled('t')).toMatchObject({
    state: 'complete',
    counts: { records: 3 },
    brokers: [{ broker: 1 }],
    remedies: [],
  })
  expect(rig.stored).toEqual(['<ann3>', '<ann4>', '<anna1>', '<bob1>', '<bob2>', '<keyless>'])
  expect(
    rig
      .restart()
      .records('t')[0]
      .map(({ offset }) => offset),
  ).toEqual([1, 2, 5, 6, 7])
  expect(rig.complaints).toEqual([])
})

test('a dry run counts, and changes nothing', () => {
  const rig = start().add('t', 'ann1 bob1 ann2').add('t?delay=1h', 'ann3')
  const preview = rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: ['YW5u'], keyEncoding: 'base64url' })
  expect(preview).toMatchObject({ counts: { records: 2, delayed: 1, copies: 0 }, topics: ['t'] })
  rig.pass(2 * 3_600_000)
  expect([rig.receipt('t'), rig.values('t').length]).toEqual([undefined, 4])
})

test('erases committed and aborted records, and waits for an open transaction', () => {
  const rig = start()
  const [committed, aborted, open] = ['ann1 bob1', 'ann2 bob2', 'ann3 bob3'].map((names) => {
    const { transaction } = rig.call('POST', 'transactions', { timeoutMs: 600_000 })
    rig.add(`t?transaction=${transaction}`, names)
    return `transactions/${transaction}`
  })
  rig.call('POST', `${committed}/commit`)
  rig.call('POST', `${aborted}/abort`)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  rig.pass(120_000)
  expect(rig.receipt('t').state).toBe('pending')
  rig.call('POST', `${open}/commit`)
  expect(rig.settled('t').state).toBe('complete')
  expect(rig.stored.filter((marker) => marker.includes('ann'))).toEqual([])
  expect(markersIn(rig.restart().values('t'))).toEqual(['<bob1>', '<bob3>'])
})

test('a repeated request does not bring an erased record back', () => {
  const rig = start()
  const send = () => rig.produce('t', [{ key: 'ann', value: '<ann1>' }], { idempotency: buildIdempotencyKey('once') })
  send()
  rig.erase('t', 'ann')
  rig.restart()
  expect(send().refusal).toBeNull()
  expect(rig.stored).toEqual([])
})

test('stops the jobs in every state, and erases their results and dead letters', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, results: 'results', leaseMs: 3_600_000 })
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  rig.add('t', 'ann2 bob2').work('t/q', 'nack')
  rig.add('t', 'ann3').work('t/q', 'hold')
  rig.add('t', 'ann4 bob4').add('t?delay=1h', 'ann5 bob5')
  expect(rig.erase('t', 'ann').counts).toMatchObject({ records: 4, jobs: 3, delayed: 1, copies: 1 })
  expect(rig.stored).toEqual(['<bob1>', '<bob2>', '<bob4>', '<bob5>'])
  expect(rig.call('GET', 'topics/t/queues/q')).toMatchObject({ backlog: 1, dead: 1, leased: 0, cancelled: 3, lost: 0 })
  expect([markersIn(rig.values('results')), markersIn(rig.values('t.q.dead'))]).toEqual([['<bob1>'], ['<bob2>']])
  expect(rig.work('t/q', 'ack')).toEqual(['<bob4>'])
  rig.pass(3_600_000)
  expect(rig.work('t/q', 'ack')).toEqual(['<bob5>'])
})

test('spares the equal key of another source in a shared dead-letter topic, and follows copies of copies', () => {
  const rig = start().add('invoices', 'bob1')
  for (const topic of ['t', 'invoices'])
    rig.call('PUT', `topics/${topic}/queues/q`, { attemptsMax: 1, deadLetter: 'failed' })
  rig.add('t', 'ann1').work('t/q', 'nack')
  rig.add('invoices', 'ann2').work('invoices/q', 'nack')
  rig.call('PUT', 'topics/failed/queues/q', { attemptsMax: 1, from: 'earliest' })
  expect(rig.work('failed/q', 'nack')).toContain('<ann1>')
  expect(rig.erase('t', 'ann').counts.copies).toBe(2)
  expect(rig.stored).not.toContain('<ann1>')
  for (const topic of ['invoices', 'failed', 'failed.q.dead']) expect(markersIn(rig.values(topic))).toContain('<ann2>')
})

test.each<[string, (rig: ErasureRig) => unknown]>([
  ['their queue is deleted', (rig) => rig.call('DELETE', 'topics/t/queues/q')],
  [
    'their queue names other topics',
    (rig) => rig.call('PUT', 'topics/t/queues/q', { results: 'r2', deadLetter: 'd2' }),
  ],
  ['their records are trimmed', (rig) => rig.call('POST', 'topics/t/trim', { partition: 0, beforeOffset: 4 })],
  [
    'their topic is replaced',
    (rig) => rig.call('DELETE', 'topics/t') && rig.call('PUT', 'topics/t', { partitions: 1 }),
  ],
])('erases results and dead letters after %s, but not those of later records', (_, change) => {
  const rig = start()
  const settings = { attemptsMax: 1, results: 'r', deadLetter: 'd' }
  rig.call('PUT', 'topics/t/queues/q', settings)
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  rig.add('t', 'ann2 bob2').work('t/q', 'nack')
  change(rig)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  rig.call('PUT', 'topics/t/queues/later', { ...settings, from: 'latest' })
  rig.add('t', 'ann3').work('t/later', 'ack')
  rig.add('t', 'ann4').work('t/later', 'nack')
  expect(rig.settled('t')).toMatchObject({ state: 'complete', counts: { copies: 1, results: 2 }, remedies: [] })
  expect(rig.stored).toEqual(['<ann3>', '<ann4>', '<bob1>', '<bob2>'])
  expect([markersIn(rig.values('r')), markersIn(rig.values('d'))]).toEqual([
    ['<ann3>', '<bob1>'],
    ['<ann4>', '<bob2>'],
  ])
})

test('erases every progress report of running and deleted jobs, and stores no later one', () => {
  const rig = start()
  const queue = 'topics/t/queues/q'
  rig.call('PUT', queue, { progress: 'p', leaseMs: 3_600_000 })
  const take = (names: string) => rig.add('t', names).call('POST', `${queue}/receive?limit=9&wait=1s`).records
  const report = ({ receipt, value }: { receipt: string; value: string }, step: number) =>
    rig.http('POST', `${queue}/extend`, { receipts: [receipt], progress: [[value, step]] })
  const [done, running, other] = [...take('ann1'), ...take('ann2 bob1')]
  for (const step of [1, 2]) for (const job of [done, running, other]) report(job, step)
  rig.call('POST', `${queue}/ack`, { receipts: [done.receipt] })
  rig.call('POST', 'topics/t/trim', { partition: 0, beforeOffset: 1 })
  expect(rig.erase('t', 'ann')).toMatchObject({ counts: { jobs: 1, results: 2 }, topics: ['t', 'p'] })
  report(running, 3)
  expect([rig.stored, markersIn(rig.values('p'))]).toEqual([['<bob1>'], ['<bob1>']])
})

test('erases the dead letter of a dead letter whose topic is deleted, and spares that of another source', () => {
  const rig = start().add('t', 'ann1').add('invoices', 'ann2')
  for (const topic of ['t', 'invoices']) {
    rig.call('PUT', `topics/${topic}/queues/q`, { attemptsMax: 1, deadLetter: 'failed', from: 'earliest' })
    rig.work(`${topic}/q`, 'nack')
  }
  rig.call('PUT', 'topics/failed/queues/q', { attemptsMax: 1, deadLetter: 'given-up', from: 'earliest' })
  rig.work('failed/q', 'nack')
  rig.call('DELETE', 'topics/failed')
  expect(rig.erase('t', 'ann').counts.copies).toBe(1)
  expect([rig.stored, markersIn(rig.values('given-up'))]).toEqual([['<ann2>'], ['<ann2>']])
})

/** Gives `t` and `invoices` the dead-letter topic `d`, whose own jobs have their results in `r`. */
function startWithHandledDeaths(): ErasureRig {
  const rig = start()
  for (const topic of ['t', 'invoices'])
    rig.call('PUT', `topics/${topic}/queues/q`, { attemptsMax: 1, deadLetter: 'd' })
  rig.add('t', 'ann1 bob1').work('t/q', 'nack')
  rig.add('invoices', 'ann2').work('invoices/q', 'nack')
  rig.call('PUT', 'topics/d/queues/q', { results: 'r', attemptsMax: 1, deadLetter: 'given-up', from: 'earliest' })
  return rig
}

test.each<[string, (rig: ErasureRig) => unknown]>([
  ['is trimmed', (rig) => rig.trim('d')],
  ['is deleted with its topic', (rig) => rig.call('DELETE', 'topics/d')],
])('erases the result and the progress of a dead letter that %s, but not those of another source', (_, change) => {
  const rig = startWithHandledDeaths()
  rig.call('PUT', 'topics/d/queues/q', { progress: 'p' })
  for (const { receipt, value } of rig.call('POST', 'topics/d/queues/q/receive?limit=9&wait=1s').records) {
    rig.call('POST', 'topics/d/queues/q/extend', { receipts: [receipt], progress: [value] })
    rig.call('POST', 'topics/d/queues/q/ack', { receipts: [receipt], values: [value] })
  }
  change(rig)
  expect(rig.erase('t', 'ann')).toMatchObject({ counts: { results: 2 }, remedies: [] })
  expect(rig.stored).toEqual(['<ann2>', '<bob1>'])
  for (const topic of ['r', 'p']) expect(markersIn(rig.values(topic))).toEqual(['<ann2>', '<bob1>'])
})

const handleResults = (settings: object) => (rig: ErasureRig) =>
  rig.call('PUT', 'topics/r/queues/q', { attemptsMax: 1, from: 'earliest', ...settings })
const joinGroup = (rig: ErasureRig, topic: string): void => {
  rig.call('PUT', 'groups/g/members/m', { topics: [topic, 'g.retry'], from: 'earliest' })
  rig.call('POST', 'groups/g/members/m/poll?wait=5s')
}
/** Retries every record that a topic has. */
const retryAll = (rig: ErasureRig, topic: string, options: object): void => {
  const records = rig
    .records(topic)
    .flatMap((own, partition) => own.map(({ offset }) => ({ topic, partition, offset })))
  joinGroup(rig, topic)
  rig.call('POST', 'groups/g/members/m/retry', { records, ...options })
}

test.each<[string, string | null, (rig: ErasureRig) => unknown]>([
  ['dead-letters', 'r.q.dead', (rig) => handleResults({})(rig) && rig.work('r/q', 'nack')],
  ['stores a result of', 'r2', (rig) => handleResults({ results: 'r2' })(rig) && rig.work('r/q', 'ack')],
  ['delays a retry of', null, (rig) => retryAll(rig, 'r', { delayMs: DAY_MS })],
])('erases the copy if a reader %s a result during the erasure', (_, topic, copy) => {
  for (const isReplaced of [false, true]) {
    const rig = start()
    rig.call('PUT', 'topics/t/queues/q', { results: 'r' })
    rig.add('t', 'ann1 bob1').work('t/q', 'ack')
    if (isReplaced) rig.replace('t')
    const resume = rig.eraseWithoutRewrites('t', 'ann')
    copy(rig)
    resume()
    expect([rig.settled('t').state, rig.stored]).toEqual(['complete', ['<bob1>']])
    if (topic !== null) expect(markersIn(rig.values(topic))).toEqual(['<bob1>'])
  }
})

test('erases the result of a queue that is created during the erasure', () => {
  const rig = start().add('t', 'ann1 bob1')
  const resume = rig.eraseWithoutRewrites('t', 'ann')
  rig.call('PUT', 'topics/t/queues/q', { results: 'r', from: 'earliest' })
  expect(rig.work('t/q', 'ack')).toContain('<ann1>')
  resume()
  expect([rig.settled('t').state, rig.stored]).toEqual(['complete', ['<bob1>']])
})

test('erases a new retry of a record of an earlier topic, but not that of a later record at the same offset', () => {
  const rig = start().add('t', 'ann1 bob1')
  retryAll(rig, 't', { delayMs: 0 })
  rig.replace('t')
  const resume = rig.eraseWithoutRewrites('t', 'ann')
  retryAll(rig.add('t', 'ann2'), 't', { delayMs: 0 })
  for (const options of [{ delayMs: 0 }, { attemptsMax: 1 }]) retryAll(rig, 'g.retry', options)
  resume()
  expect([rig.settled('t').state, rig.stored]).toEqual(['complete', ['<ann2>', '<bob1>']])
  for (const topic of ['g.retry', 'g.dead']) expect(markersIn(rig.values(topic))).toEqual(['<ann2>', '<bob1>'])
})

test('erases the dead letter of a result', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { results: 'r' })
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  rig.call('PUT', 'topics/r/queues/q', { attemptsMax: 1, from: 'earliest' })
  expect(rig.work('r/q', 'nack')).toHaveLength(2)
  rig.erase('t', 'ann')
  expect([rig.stored, markersIn(rig.values('r.q.dead'))]).toEqual([['<bob1>'], ['<bob1>']])
})

test('reads no topic that has only the copies of other topics', () => {
  const rig = start().add('t', 'ann1')
  rig.call('PUT', 'topics/other/queues/q', { attemptsMax: 1, results: 'r' })
  rig.add('other', 'ann2').work('other/q', 'nack')
  using opened = spyOn(FetchService.prototype, 'open')
  expect(rig.erase('t', 'ann').topics).toEqual(['t'])
  expect([...new Set(opened.mock.calls.flatMap(([{ topics }]) => topics))]).toEqual(['t'])
})

test('searches a topic that has more sources than the metadata names', () => {
  const rig = start()
  rig.call('PUT', 'topics/d')
  const topicId = rig.broker.image.topicNamed('d')!.id
  const sources = Array.from({ length: COPY_SOURCES_MAX }, (_, i) => `source-${i}`)
  rig.run(
    rig.broker.member.forwarding.submit({
      kind: 'add-copy-sources',
      topicId,
      copies: 'records',
      sources,
      hadRecords: false,
    }),
  )
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, deadLetter: 'd' })
  rig.add('t', 'ann1').work('t/q', 'nack')
  rig.call('DELETE', 'topics/t/queues/q')
  expect(rig.broker.image.copySources.of(topicId, 'records').size).toBe(COPY_SOURCES_MAX + 1)
  rig.erase('t', 'ann')
  expect(rig.stored).toEqual([])
})

test.each(['exists', 'is deleted'])(
  'completes with the copies from before feature level 14 whose queue %s',
  (state) => {
    const rig = startOnOldFolder(`level 13: copies whose queue ${state}`)
    expect(rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: ['ann'] }).topics.sort()).toEqual(['d', 'r', 't'])
    expect(rig.erase('t', 'ann').remedies).toEqual([])
    expect(rig.stored).toEqual(['<bob1>', '<bob2>', '<cat1>'])
    // Later results need no record, even if it had no key.
    rig.call('PUT', 'topics/other/queues/q', { attemptsMax: 1, results: 'r', deadLetter: 'd' })
    rig.call('POST', 'topics/other/records', [{ value: 'keyless' }])
    rig.add('other', 'bob3').work('other/q', 'ack')
    rig.add('other', 'bob4').work('other/q', 'nack')
    rig.call('DELETE', 'topics/other')
    rig.erase('t', 'bob')
    expect(rig.stored).toEqual(['<bob3>', '<bob4>', '<cat1>'])
  },
)

test.each(['record is trimmed', 'record and queue are gone', 'offset another record has'])(
  'is incomplete if there is a result from before feature level 14 whose %s',
  (state) => {
    const rig = startOnOldFolder(`level 13: copies whose ${state}`)
    rig.call('POST', 'topics/t/erasures', { keys: ['cat'] })
    const remedies = [expect.stringMatching(/^Topic "r" has results .* repeat this erasure/)]
    expect(rig.settled('t')).toMatchObject({ state: 'incomplete', completedAt: expect.any(Number), remedies })
    expect(markersIn(rig.values('r'))).toEqual(['<ann1>', '<bob1>', '<cat1>'])
    rig.followRemedy('t', 'cat')
    expect(rig.stored).not.toContain('<cat1>')
  },
)

test.each([
  ['a day', (now: number) => `by about ${new Date(now + DAY_MS + 60_000).toISOString().slice(0, 14)}`],
  ['ever', () => 'never removes them'],
])(
  'the receipt describes untraceable results that are kept for %s, and its remedy erases only those',
  (period, expiry) => {
    const rig = startOnOldFolder(`level 13: copies that are kept for ${period}`)
    const expected = expiry(rig.clock.now())
    rig.add('t', 'dan1').work('t/q', 'ack')
    rig.call('POST', 'topics/t/erasures', { keys: ['cat'] })
    const text = rig.settled('t').remedies.at(-1)
    for (const part of ['(2)', 'other people', expected]) expect(text).toContain(part)
    expect(text).not.toContain('cat')
    const preview = rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: ['cat'], untracedIn: ['r'] })
    expect(preview.untraced).toEqual([{ topic: 'r', count: 2, sources: ['t'] }])
    rig.followRemedy('t', 'cat')
    expect(rig.stored).not.toContain('<cat1>')
    expect(markersIn(rig.values('r'))).toEqual(['<bob1>', '<dan1>'])
  },
)

test.each([
  ['are trimmed', 'complete'],
  ['are deleted', 'complete'],
  ['are trimmed from the default topic', 'complete'],
  ['and queue are deleted', 'incomplete'],
])('the untraceable copies of another pipeline whose dead letters %s leave an erasure %s', (change, state) => {
  const rig = startOnOldFolder(`level 13: a pipeline whose dead letters ${change}`)
  for (const topic of ['plain', 't']) rig.call('POST', `topics/${topic}/erasures`, { keys: ['ann'] })
  expect([rig.settled('plain').state, rig.settled('t').state]).toEqual([state, 'incomplete'])
})

test.each([
  ['exists', 'complete'],
  ['is trimmed', 'incomplete'],
  ['is deleted with its topic', 'incomplete'],
])('if a dead letter from before feature level 14 %s, the erasure of its copies is %s', (change, state) => {
  for (const [how, topic] of [
    ['ack', 'r'],
    ['nack', 'given-up'],
  ] as const) {
    const rig = startOnOldFolder(`level 13: the ${how} of a dead letter that ${change}`)
    rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
    const remedies = state === 'complete' ? [] : [expect.stringContaining(`Topic "${topic}" has`)]
    expect(rig.settled('t')).toMatchObject({ state, remedies })
    expect(markersIn(rig.values(topic))).toEqual([...(state === 'complete' ? [] : ['<ann1>']), '<ann2>', '<bob1>'])
    if (how === 'nack') rig.erase('t', 'dan')
    if (state === 'complete') continue
    rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
    const [, count] = /\((\d+)\)/.exec(rig.settled('t').remedies[0])!
    const preview = rig.call('POST', 'topics/t/erasures?dryRun=true', { keys: ['ann'], untracedIn: [topic] })
    expect(preview.untraced).toEqual([{ topic, count: Number(count), sources: ['d'] }])
    rig.followRemedy('t', 'ann')
    expect(markersIn(rig.values(topic))).toEqual(how === 'nack' ? ['<bob1>'] : [])
  }
})

test('erases the stored and delayed retries of a group', () => {
  const rig = start().add('t', 'ann1 ann2 ann3 bob1').add('invoices', 'ann4')
  rig.call('PUT', 'groups/g/members/m', { topics: ['t', 'invoices', 'g.retry'], from: 'earliest' })
  rig.call('POST', 'groups/g/members/m/poll?wait=5s')
  const retry = (topic: string, offset: number, options: object) =>
    rig.call('POST', 'groups/g/members/m/retry', { records: [{ topic, partition: 0, offset }], ...options })
  retry('t', 0, { delayMs: 0 })
  retry('t', 1, { delayMs: DAY_MS })
  retry('t', 2, { attemptsMax: 1 })
  retry('t', 3, { delayMs: 0 })
  retry('invoices', 0, { delayMs: 0 })
  // The request itself cancels the delayed retry, so that it cannot be delivered while the erasure waits.
  expect(rig.call('POST', 'topics/t/erasures', { keys: ['ann'] }).counts.delayed).toBe(1)
  expect(rig.settled('t').state).toBe('complete')
  expect(rig.stored).toEqual(['<ann4>', '<bob1>'])
  expect(markersIn(rig.values('g.retry'))).toEqual(['<ann4>', '<bob1>'])
})

test('refuses an erasure in a topic that has never existed', () => {
  const rig = start().add('t', 'ann1')
  expect(rig.http('POST', 'topics/tt/erasures', { keys: ['ann'] }).code).toBe('unknown-topic')
  expect(rig.broker.image.erasures.size).toBe(0)
})

test('erases the dead letters of a group that has no retry topic', () => {
  const rig = start().add('t', 'ann1')
  rig.call('PUT', 'groups/g/members/m', { topics: ['t', 'g.retry'], from: 'earliest' })
  rig.call('POST', 'groups/g/members/m/retry', { records: [{ topic: 't', partition: 0, offset: 0 }], attemptsMax: 1 })
  rig.http('DELETE', 'topics/g.retry')
  expect(rig.erase('t', 'ann').counts.copies).toBe(1)
  expect(rig.stored).toEqual([])
})

test('a group and a Kafka client pass the gaps, and have missed nothing', () => {
  const rig = start().add('t', 'ann1').add('t', 'bob1 ann2').add('t', 'ann3')
  rig.call('PUT', 'groups/g/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 0 }] })
  rig.erase('t', 'ann')
  rig.call('PUT', 'groups/g/members/m', { topics: ['t'] })
  const polled = rig.call('POST', 'groups/g/members/m/poll?wait=5s')
  expect(polled.records).toMatchObject([{ offset: 1 }])
  expect(JSON.stringify(polled)).not.toMatch(/missed|skipped|lost/)
  expect(rig.read('t')).toMatchObject({ records: [{ offset: 1 }], nextOffset: 4 })
})

test('deletes the key from the key index, and says that its tombstone remains', () => {
  const rig = start({ cleanup: 'compact', keyIndex: 'on' }).add('t', 'ann1 bob1').add('t', 'ann2')
  expect(rig.erase('t', 'ann').remaining).toContainEqual(expect.stringContaining('tombstone'))
  expect(rig.stored).toEqual(['<bob1>'])
  rig.restart()
  expect(['ann', 'bob'].map((key) => rig.http('GET', `topics/t/keys/${key}`).ok)).toEqual([false, true])
})

test.each([
  [{ cleanup: 'compact' }, {}],
  [{ keyIndex: 'on' }, { order: 'key' }],
  [{ keyIndex: 'on' }, { fair: true }],
])('with %j, a queue with %j gets no job for the tombstone of an erasure', (config, settings) => {
  const rig = start(config)
  rig.call('PUT', 'topics/t/queues/q', { results: 'r', ...settings })
  rig.add('t', 'ann1').work('t/q', 'ack')
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  rig.call('POST', 'topics/t/records', [{ key: 'bob', tombstone: true }])
  const { records } = rig.call('POST', 'topics/t/queues/q/receive?limit=9&wait=1s')
  expect(records).toMatchObject([{ key: 'bob', tombstone: true }])
  expect(rig.settled('t').state).toBe('complete')
  expect(rig.call('GET', 'topics/t/queues/q')).toMatchObject({ backlog: 0, cancelled: 1, completed: 1, lost: 0 })
  expect(rig.call('GET', 'topics/t/queues/q/job?record=0:1').job.ending).toMatchObject({ cause: 'erased' })
  expect(rig.read('t').records).toMatchObject(['ann', 'bob'].map((key) => ({ key, value: null })))
})

test('a push queue sends no request for the tombstone of an erasure', () => {
  const rig = start({ cleanup: 'compact' })
  rig.call('PUT', 'topics/t/queues/p', {
    push: { url: 'https://example.com/jobs', headers: { authorization: 'Bearer a' } },
  })
  rig.add('t', 'ann1').pass(1_000)
  rig.erase('t', 'ann')
  rig.add('t', 'bob1').pass(1_000)
  expect(rig.pushed).toHaveLength(2)
  expect(rig.call('GET', 'topics/t/queues/p')).toMatchObject({ backlog: 0, cancelled: 1, completed: 2, lost: 0 })
})

test('an SQS queue delivers no message for the tombstone of an erasure', () => {
  const rig = new ErasureRig().start()
  const { QueueUrl } = rig.sqs('CreateQueue', { QueueName: 's' })
  rig.call('PATCH', 'topics/s', { config: { cleanup: 'both' } })
  expect(rig.add('s', 'ann1 bob1').erase('s', 'ann').remaining).toContainEqual(expect.stringContaining('tombstone'))
  const { Messages } = rig.add('s', 'bob2').sqs('ReceiveMessage', { QueueUrl, MaxNumberOfMessages: 10 })
  expect(Messages).toMatchObject(['<bob1>', '<bob2>'].map((value) => ({ Body: JSON.stringify(value) })))
})

test('a queue on the results gets no job for an erased result or its tombstone', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { results: 'r' })
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  handleResults({})(rig)
  rig.erase('t', 'ann')
  expect(rig.work('r/q', 'hold')).toHaveLength(1)
  expect(rig.call('GET', 'topics/r/queues/q')).toMatchObject({ backlog: 0, cancelled: 2, lost: 0 })
})

test('keeps the result of another key that has reused the job id', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { results: 'results' })
  for (const name of ['ann1', 'bob1']) {
    rig.add('t', name, { headers: { 'naru-job-id': 'report' } }).work('t/q', 'ack')
    rig.pass(60_000)
  }
  rig.erase('t', 'ann')
  expect(rig.stored).toEqual(['<bob1>'])
  expect(markersIn(rig.values('results'))).toEqual(['<bob1>'])
})

test('stores no key, and drops the fingerprints after 30 days', () => {
  const rig = start()
  const { id } = rig.erase('t', '<secret>')
  expect([rig.stored, markersIn([JSON.stringify(rig.call('GET', 'changes'))])]).toEqual([[], []])
  rig.restart(ERASURE_FINGERPRINTS_MS - DAY_MS).pass(10_000)
  expect(rig.broker.image.erasures.get(id)!.keys).toHaveLength(1)
  rig.restart(DAY_MS).pass(10_000)
  expect(rig.broker.image.erasures.get(id)!.keys).toEqual([])
  expect(rig.receipt('t')).toMatchObject({ id, state: 'complete', keyCount: 1 })
})

test('stays pending while a file of the topic is set aside', () => {
  const rig = start().add('t', 'ann1')
  const folder = `stray/${rig.broker.image.topicNamed('t')!.id}-0`
  rig.disk.createFolder(folder)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  expect(rig.settled('t')).toMatchObject({ state: 'pending', obstacles: [expect.stringContaining(folder)] })
  rig.restart(7 * DAY_MS).pass(60_000)
  expect(JSON.stringify(rig.http('GET', 'health'))).toContain('erasure-overdue')
  rig.disk.remove(folder)
  expect(rig.settled('t').state).toBe('complete')
})

test('refuses what it cannot do, before any change', () => {
  const refusalOf = (rig: ErasureRig, topic: string, body: object = { keys: ['ann'] }): string =>
    rig.http('POST', `topics/${topic}/erasures`, body).detail
  const rig = start().add('t?delay=1h', 'ann2').add('plain', 'ann3')
  expect(refusalOf(rig, '__schedules')).toContain('internal')
  for (const body of [{ keys: [] }, { keys: ['\ud800'] }, { keys: ['ann', '!'], keyEncoding: 'base64url' }])
    expect(refusalOf(rig, 'plain', body)).toContain('keys')
  expect([rig.broker.image.erasures.size, rig.call('GET', 'topics/t/scheduled').scheduled.length]).toEqual([0, 1])
})

test('needs read and delete on every topic that it changes', () => {
  const rig = start({ protected: 'data' })
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1 })
  rig.add('t', 'ann1').work('t/q', 'nack')
  const isAllowed = (...grants: [string, string[]][]): boolean =>
    rig
      .serve(grants.map(([topic, actions]) => ({ topics: [topic], actions }) as Grant))
      .http('POST', 'topics/t/erasures', { keys: ['ann'] }).ok
  const both = ['read', 'delete']
  for (const one of both) {
    expect(isAllowed(['t', [one]], ['t.q.dead', both])).toBe(false)
    expect(isAllowed(['t', both], ['t.q.dead', [one]])).toBe(false)
  }
  expect(rig.broker.image.erasures.size).toBe(0)
  expect(isAllowed(['t', both], ['t.q.dead', both])).toBe(true)
})

test('a refusal names every topic that lacks a permission, and counts those that the caller cannot know', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, results: 'r', deadLetter: 'd' })
  rig.add('t', 'ann1').work('t/q', 'nack')
  rig.call('PUT', 'topics/d/queues/q', { attemptsMax: 1, results: 'seen', deadLetter: 'secret', from: 'earliest' })
  rig.work('d/q', 'nack')
  const own: Grant = { topics: ['t'], actions: ['read', 'delete'] }
  const request = (untracedIn?: string[]) => rig.http('POST', 'topics/t/erasures', { keys: ['ann'], untracedIn })
  rig.serve([own, { topics: ['seen'], actions: ['describe'] }])
  expect(request().detail).toEndWith('on: seen, r, d, and on further topics that you may not see (1).')
  rig.serve([{ ...own, topics: ['t', 'r', 'd', 'seen', 'secret', 'missing'] }])
  expect([request(['other']).code, request(['missing']).code]).toEqual(['not-allowed', 'unknown-topic'])
  expect(rig.broker.image.erasures.size).toBe(0)
})

test('the next backup lacks the records, and so does the restore of an older point', () => {
  const rig = start()
  rig.call('PUT', 'topics/t/queues/q', { attemptsMax: 1, results: 'results' })
  rig.add('t', 'ann1 bob1').work('t/q', 'ack')
  rig.add('t', 'ann2 bob2').work('t/q', 'nack')
  rig.add('t', 'ann3 bob3').add('t?delay=700h', 'ann4 bob4')
  const files = new MemoryBackupFiles()
  const kept = ['<bob1>', '<bob2>', '<bob3>', '<bob4>']
  const older = rig.backUp(files, 365 * DAY_MS)
  rig.erase('t', 'ann')
  rig.backUp(files)
  const expectRestored = (): void => {
    const target = new ErasureRig().start()
    target.clock.wallOffsetMs = rig.clock.now() - target.clock.now()
    expect(target.restore(files, older).stored).toEqual(kept)
    target.pass(60_000)
    expect(target.call('GET', 'topics/t/queues/q')).toMatchObject({ dead: 1, cancelled: 1, backlog: 1, lost: 0 })
    // New records reuse the offsets after the point.
    target.add('t', 'ann9').pass(600_000)
    expect(target.work('t/q', 'ack').filter((value) => value !== '<bob4>')).toEqual(['<bob3>', '<ann9>'])
  }
  expectRestored()
  rig.restart(ERASURE_FINGERPRINTS_MS).pass(10_000)
  rig.backUp(files)
  expectRestored()
  rig.backUp(files, 0)
  expect(markersIn(Array.from(files.files.values(), (bytes) => textOfBytes(bytes, false))).join()).not.toContain('ann')
})

test('the restore of an older point leaves out what had been deleted before the request', () => {
  const rig = start()
  const settings = { attemptsMax: 1, results: 'r', deadLetter: 'd' }
  for (const topic of ['t', 'invoices']) rig.call('PUT', `topics/${topic}/queues/q`, settings)
  for (const [topic, names] of [
    ['t', 'ann1 bob1'],
    ['invoices', 'ann5'],
  ]) {
    rig.add(topic, names).work(`${topic}/q`, 'ack')
    rig.add(topic, names).work(`${topic}/q`, 'nack')
  }
  rig.add('t?delay=700h', 'ann2 bob2')
  const files = new MemoryBackupFiles()
  const older = rig.backUp(files, 365 * DAY_MS)
  for (const topic of ['t', 'r', 'd']) rig.call('DELETE', `topics/${topic}`)
  rig.call('PUT', 'topics/t')
  rig.add('t', 'ann3').erase('t', 'ann')
  const newer = rig.add('t', 'ann4').backUp(files)
  const restore = (point: string): ErasureRig => {
    const target = new ErasureRig().start()
    target.clock.wallOffsetMs = rig.clock.now() - target.clock.now()
    return target.restore(files, point)
  }
  expect(['t', 'r', 'd'].map((topic) => rig.readBack(files, topic, older))).toEqual([
    ['<bob1>'],
    ...Array(2).fill(['<ann5>', '<bob1>']),
  ])
  const target = restore(older)
  expect(target.stored).toEqual(['<ann5>', '<bob1>', '<bob2>'])
  for (const topic of ['r', 'd']) expect(markersIn(target.values(topic))).toEqual(['<ann5>', '<bob1>'])
  expect(markersIn(restore(newer).values('t'))).toEqual(['<ann4>'])
})

// --- The archive ---

/** Returns a broker whose topic has each of these batches in its own object, and none on its disk. */
function startArchived(config: object, ...batches: string[]): ErasureRig {
  const rig = start({ archive: 'copy', retentionBytes: 0, segmentMs: 60_000, ...config })
  for (const names of batches) rig.add('t', names).pass(120_000)
  expect(rig.archive.recordObjects).toHaveLength(batches.length)
  return rig
}

test.each(['none', 'zstd'])(
  'rewrites only the archived objects that have the keys, with compression %s',
  (compression) => {
    const rig = startArchived({ compression }, 'ann1 bob1', 'bob2', 'ann2')
    const before = rig.archive.recordObjects
    // The reader's cache must not keep the records either.
    expect(rig.values('t')).toHaveLength(4)
    rig.add('t', 'ann3 bob3').call('POST', 'topics/t/erasures', { keys: ['ann'] })
    rig.add('t', 'ann4')
    expect(rig.settled('t')).toMatchObject({ state: 'complete', counts: { records: 3 }, remedies: [] })
    expect(rig.stored).toEqual(['<ann4>', '<bob1>', '<bob2>', '<bob3>'])
    expect(rig.archive.recordObjects.filter((name) => before.includes(name))).toEqual([before[1]])
    const offsetsOf = (one: ErasureRig): number[] => one.records('t')[0].map(({ offset }) => offset)
    expect([offsetsOf(rig), offsetsOf(rig.restart())]).toEqual(Array(2).fill([1, 2, 5, 6]))
    expect(rig.complaints).toEqual([])
  },
)

test.each<[string, (rig: ErasureRig) => unknown]>([
  ['is no longer archived', (rig) => rig.call('PATCH', 'topics/t', { config: { archive: 'off' } })],
  [
    'has forgotten that it was archived',
    (rig) => rig.call('PATCH', 'topics/t', { config: { archive: null } }) && rig.restart(),
  ],
  ['is trimmed within an object', (rig) => rig.call('POST', 'topics/t/trim', { partition: 0, beforeOffset: 1 })],
])('rewrites the objects of a topic that %s', (_, change) => {
  const rig = startArchived({}, 'ann1 bob1')
  change(rig)
  rig.erase('t', 'ann')
  expect(rig.stored).toEqual(['<bob1>'])
})

test.each([false, true])('stays pending while the storage refuses a deletion (topic deleted: %p)', (isDeleted) => {
  const rig = startArchived({}, 'ann1 bob1')
  rig.archive.onCall = ({ kind }) => {
    if (kind === 'remove') throw new ArchiveError('refused', 'AccessDenied')
  }
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  if (isDeleted) rig.call('DELETE', 'topics/t')
  expect(rig.settled('t').obstacles).toEqual([expect.stringMatching(/refuses to delete topics\/.*AccessDenied/)])
  rig.archive.onCall = null
  expect([rig.settled('t').state, rig.stored]).toEqual(['complete', isDeleted ? [] : ['<bob1>']])
})

test('waits for an abandoned upload, which can still create its object', () => {
  const rig = startArchived({})
  let late: string | undefined
  rig.archive.onCall = ({ kind, name }) => {
    if (kind !== 'put' || !name.startsWith('topics/') || late !== undefined) return
    late = name
    throw new ArchiveError('unavailable', 'timeout')
  }
  rig.add('t', 'ann1 bob1').pass(120_000)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  expect(rig.settled('t').obstacles).toEqual([expect.stringContaining(`abandoned upload can still create ${late}`)])
  rig.archive.objects.set(late!, Buffer.from('<ann1>'))
  expect([rig.restart(DAY_MS).settled('t').state, rig.stored]).toEqual(['complete', ['<bob1>']])
})

test('stays pending while the archive has an object that its index does not name', () => {
  const rig = startArchived({}, 'ann1 bob1')
  const [part] = rig.archive.recordObjects
  const stray = part.replace(/-[a-z2-7]+$/, '-aaaaaaaa')
  rig.archive.objects.set(stray, rig.archive.objects.get(part)!)
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  expect(rig.settled('t').obstacles).toEqual([expect.stringContaining(stray)])
  rig.archive.objects.delete(stray)
  expect(rig.settled('t').state).toBe('complete')
})

test('does not rewrite a corrupt object, and continues once it is repaired', () => {
  const rig = startArchived({}, 'ann1 bob1')
  const [name] = rig.archive.recordObjects
  const bytes = rig.archive.objects.get(name)!
  rig.call('POST', 'topics/t/erasures', { keys: ['ann'] })
  while (rig.receipt('t').counts.records === 0) rig.pass(100)
  // Only the object's own checksum covers the time of a batch.
  bytes[8] ^= 1
  expect(rig.settled('t').obstacles).toEqual([expect.stringContaining('naru archive verify')])
  expect(rig.archive.recordObjects).toEqual([name])
  bytes[8] ^= 1
  expect([rig.settled('t').state, rig.stored]).toEqual(['complete', ['<bob1>']])
})

test('names the versions of a bucket and the HTTP caches as remaining copies', () => {
  const rig = startArchived({ archiveCaching: 'public' }, 'ann1').add('plain', 'ann2')
  Object.assign(rig.archive, { isVersioned: () => Promise.resolve(true) })
  expect(rig.erase('t', 'ann').remedies).toEqual([
    expect.stringContaining('versions'),
    expect.stringContaining('HTTP caches'),
  ])
  expect(rig.erase('plain', 'ann').remedies).toEqual([])
})
