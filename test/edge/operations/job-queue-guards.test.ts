// A queue with one name drops only true duplicates, and neither takes nor deletes a topic that has another purpose.

import { expect, spyOn, test } from 'bun:test'
import { FetchService } from '../../../src/core/data/fetch/index.ts'
import { submitTopicChange } from '../../../src/edge/operations/changes/topic-changes.ts'
import { ErasureRig } from './erasure-rig.ts'
import { FrontEndRig } from './front-end-rig.ts'

const add = (rig: FrontEndRig, query = '') => rig.http('POST', `queues/mail/jobs?id=a${query}`, { to: 'ann' })
const topicsOf = (rig: FrontEndRig) => rig.http('GET', 'topics').topics.map(({ topic }) => topic)
const receive = (rig: FrontEndRig) => rig.http('POST', 'queues/mail/receive?wait=1s').records

function settle(rig: FrontEndRig, operation: string, fields = {}) {
  rig.http('POST', `queues/mail/${operation}`, { receipts: [receive(rig)[0].receipt], ...fields })
}

type Call = [string, string, object?]
const readBy = (topic: string): Call => [
  'PUT',
  'groups/g/offsets',
  { offsets: [{ topic, partition: 0, nextOffset: 0 }] },
]

const DUPLICATE = { duplicate: true }
const CONFLICT = { code: 'key-conflict' }
const FATES: [string, string, (rig: FrontEndRig) => unknown, object][] = [
  ['waiting', '', () => {}, DUPLICATE],
  ['running', '', receive, DUPLICATE],
  ['completed', '', (rig) => settle(rig, 'ack'), { ...DUPLICATE, finished: true }],
  ['dead', '', (rig) => settle(rig, 'nack', { dead: true }), CONFLICT],
  ['cancelled', '', (rig) => rig.http('POST', 'queues/mail/cancel', { id: 'a' }), CONFLICT],
  ['purged', '', (rig) => rig.http('POST', 'queues/mail/purge'), CONFLICT],
  ['delayed', '&delay=1h', () => {}, DUPLICATE],
  ['due after a delay', '&delay=1s', (rig) => rig.pass(3_000), DUPLICATE],
  ['delayed and cancelled', '&delay=1h', (rig) => rig.http('POST', 'queues/mail/cancel', { id: 'a' }), CONFLICT],
]

for (const results of ['mail.results', null]) {
  test.each(FATES)(
    `the id of a job that is %s stores no other job (results: ${results})`,
    (fate, query, act, expected) => {
      const rig = new FrontEndRig().start()
      rig.http('PUT', 'queues/mail', { results })
      expect(add(rig, query)).toMatchObject({ id: 'a', duplicate: false })
      act(rig)
      rig.pass(1_000)
      const count = rig.values('mail').length
      expect(add(rig)).toMatchObject(expected)
      expect(add(rig, '&delay=1s')).toMatchObject(fate === 'delayed' ? { duplicate: false } : expected)
      rig.pass(3_000)
      expect(rig.values('mail')).toHaveLength(count + (fate === 'delayed' ? 1 : 0))
    },
  )
}

test('an id is free again in a queue that was deleted with its topics', () => {
  const rig = new FrontEndRig().start()
  add(rig)
  settle(rig, 'ack')
  expect(rig.http('DELETE', 'queues/mail?topics=true').ok).toBe(true)
  expect(topicsOf(rig)).toEqual([])
  rig.http('PUT', 'queues/mail')
  expect(add(rig)).toMatchObject({ duplicate: false })
  expect(receive(rig)).toHaveLength(1)
})

test.each<[string, [string, string, object?][]]>([
  ['its topic has records', [['POST', 'topics/mail/records', { value: 1 }]]],
  ['its topic has another queue', [['PUT', 'topics/mail/queues/other']]],
  ['its topic of progress has no key index', [['PUT', 'topics/mail.progress']]],
  ...['mail.results', 'mail.progress', 'mail.mail.dead'].map((topic): [string, Call[]] => [
    `${topic} has records`,
    [
      ['PUT', `topics/${topic}`, { config: { keyIndex: topic.endsWith('.dead') ? 'off' : 'on' } }],
      ['POST', `topics/${topic}/records`, { key: 'k', value: 1 }],
    ],
  ]),
  ...['results', 'progress'].map((setting): [string, Call[]] => [
    `its topic stores the ${setting} of another queue`,
    [['PUT', 'topics/t/queues/q', { [setting]: 'mail' }]],
  ]),
])('a queue is not created if %s', (_, requests) => {
  const rig = new FrontEndRig().start()
  for (const request of requests) expect(rig.http(...request).ok).toBe(true)
  const before = topicsOf(rig)
  expect([add(rig, '&key=k').code, rig.http('PUT', 'queues/mail').code]).toEqual(['queue-differs', 'queue-differs'])
  expect(topicsOf(rig)).toEqual(before)
})

test.each<[string, [string, string, object?][], string[]]>([
  ['it has no queue', [['DELETE', 'queues/mail']], ['mail', 'mail.progress', 'mail.results']],
  ['its topic has another queue', [['PUT', 'topics/mail/queues/other']], ['mail', 'mail.progress', 'mail.results']],
  [
    'one of them is protected',
    [['PATCH', 'topics/mail.progress', { config: { protected: 'on' } }]],
    ['mail', 'mail.progress', 'mail.results'],
  ],
  ['it no longer stores results', [['PUT', 'queues/mail', { results: null }]], ['mail.results']],
  ['its results have a queue', [['PUT', 'topics/mail.results/queues/audit']], ['mail.results']],
  ['another queue shares its results', [['PUT', 'topics/t/queues/q', { results: 'mail.results' }]], ['mail.results']],
  ['a group reads its results', [readBy('mail.results')], ['mail.results']],
])('deleting a queue with its topics keeps some if %s', (_, requests, kept) => {
  const rig = new FrontEndRig().start()
  add(rig)
  for (const request of requests) expect(rig.http(...request).ok).toBe(true)
  rig.http('DELETE', 'queues/mail?topics=true')
  expect(topicsOf(rig).filter((name) => name.startsWith('mail') && !name.endsWith('.dead'))).toEqual(kept)
})

test.each<[string, Call[]]>([
  ['a group reads', [['PUT', 'topics/mail'], readBy('mail')]],
  ...['results', 'progress', 'deadLetter'].map((setting): [string, Call[]] => [
    `another queue has as its ${setting}`,
    [['PUT', 'topics/t/queues/q', { [setting]: 'mail' }]],
  ]),
])('a queue is not deleted with a topic that %s', (_, requests) => {
  const rig = new FrontEndRig().start()
  for (const request of requests) expect(rig.http(...request).ok).toBe(true)
  expect(rig.http('PUT', 'queues/mail', { from: 'latest' }).ok).toBe(true)
  const before = topicsOf(rig)
  expect(rig.http('DELETE', 'queues/mail?topics=true')).toMatchObject({ code: 'queue-differs', outcome: 'none' })
  expect(topicsOf(rig)).toEqual(before)
  expect(rig.http('DELETE', 'queues/mail').ok).toBe(true)
})

test('the dry run of a deletion counts the records of each topic', () => {
  const rig = new FrontEndRig().start()
  add(rig)
  settle(rig, 'ack')
  const { effects } = rig.http('DELETE', 'queues/mail?topics=true&dryRun=true')
  expect(effects.filter(({ code }) => code === 'records').map(({ message }) => message)).toEqual([
    'Topic "mail": Records are deleted (up to 1).',
    'Topic "mail.results": Records are deleted (up to 1).',
  ])
})

for (const delay of ['', '&delay=1h']) {
  test.each<[string, object | null, string, unknown]>([
    ['key-required', { cleanup: 'compact' }, '', 1],
    ['unsupported', { cleanup: 'compact' }, '&key=k&ttl=1d', 1],
    ['record-too-large', { recordBytesMax: 1_024 }, '', 'x'.repeat(2_000)],
    ['record-too-large', null, '', 'x'.repeat(2_000_000)],
    ['unsupported', null, '&priority=1', 1],
  ])(
    `a first job${delay} that is refused as %s creates and changes nothing (topic: %j)`,
    (code, config, query, value) => {
      const rig = new FrontEndRig().start()
      if (config !== null) rig.http('PUT', 'topics/mail', { config })
      const state = () => [topicsOf(rig), rig.http('GET', 'topics/mail').config, rig.http('GET', 'queues/mail').ok]
      const before = state()
      expect(rig.http('POST', `queues/mail/jobs?id=a${query}${delay}`, value)).toMatchObject({ code, outcome: 'none' })
      expect(state()).toEqual(before)
    },
  )
}

for (const results of ['mail.results', null]) {
  test.each(['', '&delay=1d'])(
    `an erased job%s ends its waits, and its id is refused (results: ${results})`,
    (query) => {
      const rig = new ErasureRig().start()
      rig.http('PUT', 'queues/mail', { results })
      add(rig, `&key=ann${query}`)
      rig.erase('mail', 'ann')
      expect(add(rig)).toMatchObject(CONFLICT)
      if (results !== null)
        expect(rig.http('GET', 'queues/mail/result?id=a&wait=5s')).toMatchObject({
          status: 'failed',
          reason: 'cancelled',
        })
    },
  )
}

const REMOVALS: [string, (rig: ErasureRig) => unknown][] = [
  ['trimmed', (rig) => rig.trim('mail')],
  ['erased', (rig) => rig.erase('mail', 'ann')],
  ['erased and trimmed', (rig) => [rig.erase('mail', 'ann'), rig.trim('mail')]],
]

for (const results of ['mail.results', null])
  for (const [removal, remove] of REMOVALS)
    test.each(FATES.filter(([, query]) => query === ''))(
      `once the record of a job that is %s is ${removal}, only a completed one is a duplicate (results: ${results})`,
      (fate, _, act) => {
        const rig = new ErasureRig().start()
        rig.http('PUT', 'topics/mail', { partitions: 1 })
        rig.http('PUT', 'queues/mail', { results })
        add(rig, '&key=ann')
        act(rig)
        rig.http('POST', 'queues/mail/jobs?id=b&key=bob', 1)
        remove(rig)
        rig.pass(1_000)
        expect(add(rig)).toMatchObject(fate === 'completed' ? { ...DUPLICATE, finished: true } : CONFLICT)
      },
    )

test('a wait finds a purge after the record is gone, and the outcome of a job whose result is gone', () => {
  const rig = new ErasureRig().start()
  add(rig)
  settle(rig, 'ack')
  rig.trim('mail.results')
  expect(rig.http('GET', 'queues/mail/result?id=a').job).toMatchObject({ state: 'completed' })
  rig.http('POST', 'queues/mail/jobs?id=b', 1)
  rig.http('POST', 'queues/mail/purge')
  rig.trim('mail')
  expect(rig.http('GET', 'queues/mail/result?id=b')).toMatchObject({ status: 'failed', reason: 'purged' })
})

test('the replacement of a deleted queue refuses its results, progress and dead letters', () => {
  const rig = new FrontEndRig().start()
  add(rig)
  const receipts = [receive(rig)[0].receipt]
  rig.http('POST', 'queues/mail/extend', { receipts, progress: [1] })
  rig.http('POST', 'queues/mail/nack', { receipts, dead: true })
  rig.pass(3_000)
  for (const side of ['results', 'progress', 'mail.dead']) expect(rig.values(`mail.${side}`)).not.toEqual([])
  rig.http('DELETE', 'queues/mail')
  expect(rig.http('PUT', 'queues/mail', {}).detail).toMatch(/keep those records.*backup restore LOCATION --topic mail/)
  for (const side of ['mail.results', 'mail.progress', 'mail.mail.dead']) {
    expect(rig.http('PUT', 'queues/mail', { from: 'latest' }).detail).toContain(
      `take over the records of topic "${side}"`,
    )
    rig.http('DELETE', `topics/${side}`)
  }
  expect(rig.http('PUT', 'queues/mail', {}).detail).toContain('"from"')
  expect(rig.http('PUT', 'queues/mail', { from: 'latest' }).ok).toBe(true)
})

test('a deletion names the topic that it keeps', () => {
  const rig = new FrontEndRig().start()
  add(rig)
  rig.http(...readBy('mail.results'))
  expect(JSON.stringify(rig.http('DELETE', 'queues/mail?topics=true'))).toContain('mail.results\\" stays')
})

test('an add fails while the result of its id cannot be read, and is not called a duplicate', () => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'queues/mail', {})
  const read = spyOn(rig.broker.keys, 'read').mockResolvedValue({ kind: 'loading' })
  expect(add(rig)).toMatchObject({ code: 'loading', outcome: 'none' })
  read.mockRestore()
  expect(add(rig)).toMatchObject({ duplicate: false })
})

test('a dry run deletes no topic', () => {
  const rig = new FrontEndRig().start()
  add(rig)
  const before = topicsOf(rig)
  expect(rig.http('DELETE', 'queues/mail?topics=true&dryRun=true').ok).toBe(true)
  expect(topicsOf(rig)).toEqual(before)
})

test.each<[string, [string, string, object?][], number]>([
  ['nothing else', [], 3],
  ['a producer', [['POST', 'topics/mail/records', { value: 1 }]], 0],
  ['a group', [['PUT', 'groups/g/offsets', { offsets: [{ topic: 'mail', partition: 0, nextOffset: 1 }] }]], 0],
  [
    'a deleted queue',
    [
      ['PUT', 'queues/mail', { results: null }],
      ['DELETE', 'queues/mail'],
    ],
    0,
  ],
])('the records of an earlier schedule become jobs unless the topic has other uses: %s', (_, requests, count) => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'schedules/nightly', { topic: 'mail', cron: '0 0 * * *', record: { value: 'tick' } })
  for (let run = 0; run < 2; run++) rig.http('POST', 'schedules/nightly/run')
  rig.pass(2_000)
  for (const request of requests) expect(rig.http(...request).ok).toBe(true)
  expect(add(rig).code).toBe(count === 0 ? 'queue-differs' : undefined)
  expect(rig.http('POST', 'queues/mail/receive?limit=10').records ?? []).toHaveLength(count)
  if (count > 0) expect(rig.http('GET', 'topics/mail').config.keep.value).toBe('both')
})

test.each(FATES.filter(([fate]) => !fate.startsWith('delayed')))(
  'a retry is no duplicate of its own first try, which is %s, and reports its state',
  (fate, query, act, expected) => {
    const rig = new FrontEndRig().start()
    const send = (key: string) => rig.http('POST', `queues/mail/jobs?id=a${query}`, 1, { 'idempotency-key': key })
    send('first')
    act(rig)
    expect(send('first')).toMatchObject({
      duplicate: false,
      ...(fate === 'cancelled' && { state: 'cancelled' }),
      ...(fate === 'purged' && { state: 'removed' }),
    })
    expect(send('second')).toMatchObject(expected)
    rig.pass(3_000)
    expect(rig.values('mail')).toHaveLength(1)
  },
)

test.each(['', '&delay=1h'])(
  'an add%s that the deletion of its queue overtakes says so, and creates nothing',
  (query) => {
    const rig = new FrontEndRig().start()
    rig.http('PUT', 'queues/mail')
    const { broker } = rig
    using _ = spyOn(broker.keys, 'read').mockImplementationOnce(async () => {
      await submitTopicChange(broker, { kind: 'delete-topic', name: 'mail' })
      return { kind: 'absent', partition: 0 }
    })
    expect(add(rig, query)).toMatchObject({ code: 'unknown-queue', outcome: 'none' })
    expect(topicsOf(rig)).not.toContain('mail')
  },
)

/** Makes each call of a method take two seconds longer. */
function slowDown({ clock }: FrontEndRig, owner, method: string) {
  const ask = owner[method]
  return spyOn(owner, method).mockImplementation(async function (this: unknown, ...args) {
    await new Promise<void>((resolve) => clock.wakeAt(clock.monotonic() + 2_000, resolve))
    return ask.apply(this, args)
  })
}

const PUSH = { url: 'https://example.com/hook' }
const SURVEY_DELAYS: Record<string, (rig: FrontEndRig) => Disposable> = {
  'coordinators that are still loading'({ broker }) {
    const { survey } = broker.changes
    const collect = survey.collect.bind(survey)
    const loadedAtMs = broker.monotonicMs() + 2_000
    return spyOn(survey, 'collect').mockImplementation(async (...args) => ({
      ...(await collect(...args)),
      isComplete: broker.monotonicMs() >= loadedAtMs,
    }))
  },
  'a coordinator that is always slow': (rig) => slowDown(rig, rig.broker.schedules.crons, 'describeRecords'),
  'a leader that is always slow': (rig) => slowDown(rig, FetchService.prototype, 'statuses'),
}

for (const [cause, delay] of Object.entries(SURVEY_DELAYS))
  test.each([
    ['PUT', 'topics/plain/queues/q', { push: PUSH }],
    ['PUT', 'schedules/tick', { cron: '* * * * *', topic: 'mail', record: { value: 1 }, ifWaiting: 'skip' }],
  ])(`%s %s waits for ${cause}`, (method, path, body) => {
    const rig = new FrontEndRig().start()
    rig.http('PUT', 'topics/plain')
    rig.http('PUT', 'queues/mail', {})
    using _ = delay(rig)
    expect(rig.http(method, path, body).code).toBeUndefined()
  })

for (const [cause, delay] of Object.entries(SURVEY_DELAYS))
  test.each([
    ['beside one that omits its tags', ['PUT', 'topics/plain/queues/all', { push: PUSH }], 'tags'],
    ['that would push the history', ['POST', 'topics/plain/records', { value: 1 }], 'push all records'],
  ] as [string, Call, string][])(`a tagged push queue %s is refused despite ${cause}`, (_, setUp, reason) => {
    const rig = new FrontEndRig().start()
    rig.http('PUT', 'topics/plain')
    rig.http(...setUp)
    using _delay = delay(rig)
    expect(rig.http('PUT', 'topics/plain/queues/q', { push: PUSH, tags: ['ann'] })).toMatchObject({
      code: 'queue-differs',
      detail: expect.stringContaining(reason),
    })
  })

test('a push queue is created with one survey, and not while its history is unknown', () => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/plain')
  const put = (queue: string, fields = {}) =>
    rig.http('PUT', `topics/plain/queues/${queue}`, { push: PUSH, tags: ['ann'], ...fields })
  using surveys = spyOn(rig.broker.changes.survey, 'collectAll')
  expect(put('a').code).toBeUndefined()
  expect(surveys).toHaveBeenCalledTimes(1)
  using _ = spyOn(FetchService.prototype, 'statuses').mockResolvedValue(new Map())
  expect(put('b')).toMatchObject({ code: 'loading', outcome: 'none', detail: expect.stringContaining('"from"') })
  expect(put('b', { from: 'latest' }).code).toBeUndefined()
  expect(rig.http('PUT', 'topics/plain/queues/pulled', {}).code).toBeUndefined()
})

test('a complete survey gives leaders a whole round, and tries again after two rounds without an answer', () => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/plain')
  const never = () => new Promise<never>(() => {})
  using statuses = spyOn(FetchService.prototype, 'statuses').mockImplementationOnce(never)
  using _ = spyOn(rig.broker.schedules.crons, 'describeRecords').mockImplementationOnce(never)
  expect(rig.http('PUT', 'topics/plain/queues/q', { push: PUSH }).code).toBeUndefined()
  expect(statuses.mock.calls[0][1]).toBe(3_000)
})

test.each(['mail', 'mail.mail.dead'])('a queue is not created while the uses of topic %s are unknown', (topic) => {
  const rig = new FrontEndRig().start()
  rig.http('PUT', `topics/${topic}`)
  const unknown = { uses: [], isComplete: false, hasKafkaListener: false }
  using _ = spyOn(rig.broker.changes.survey, 'collect').mockResolvedValue(unknown)
  expect(add(rig)).toMatchObject({ code: 'loading', outcome: 'none' })
  expect(topicsOf(rig)).toEqual([topic])
})
