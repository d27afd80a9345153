// The cases of a queue with one name that the model of a job queue leaves out.

import { describe, expect, spyOn, test } from 'bun:test'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { jobQueueGrants } from '../../../src/core/foundation/access/index.ts'
import { JobFinder } from '../../../src/core/services/queues/ids/job-finder.ts'
import { JobResolver } from '../../../src/core/services/queues/ids/job-resolver.ts'
import { FrontEndRig } from './front-end-rig.ts'

const DAY_MS = 86_400_000

const start = (settings = {}, rig = new FrontEndRig()) => (rig.start().http('PUT', 'queues/mail', settings), rig)
const add = (rig: FrontEndRig, query = 'id=a', key?: string) =>
  rig.http('POST', `queues/mail/jobs?${query}`, 'to ann', key === undefined ? {} : { 'idempotency-key': key })
const addMany = (rig: FrontEndRig, count: number, prefix = 'j', queue = 'mail') =>
  rig.http('POST', `queues/${queue}/jobs?format=record`, {
    records: Array.from({ length: count }, (_, i) => ({
      value: `${i}`.padEnd(100),
      headers: { 'job-id': prefix + i },
    })),
  })
const get = (rig: FrontEndRig, id = 'a') => rig.http('GET', `queues/mail/job?id=${id}&search=none`).summary
const receive = (rig: FrontEndRig, limit = 1) => rig.http('POST', `queues/mail/receive?wait=1s&limit=${limit}`).records
const settle = (rig: FrontEndRig, operation: string, fields = {}, records = receive(rig)) =>
  rig.http('POST', `queues/mail/${operation}`, { receipts: records.map(({ receipt }) => receipt), ...fields })
const countsOf = (rig: FrontEndRig) => rig.http('GET', 'queues/mail').jobs

describe('ids', () => {
  test('the retry of a job with a time and no id stores nothing after that time', () => {
    const rig = start()
    const query = `at=@${new Date(rig.clock.now() + 2_000).toISOString()}`
    const { id } = add(rig, query, 'k')
    rig.pass(5_000)
    expect(add(rig, query, 'k')).toMatchObject({ id, state: 'waiting' })
    expect(rig.values('mail')).toHaveLength(1)
  })

  test('without results, a retry with reuseId does not run its own job again, and another request does', () => {
    const rig = start({ results: null })
    add(rig, 'id=a&reuseId=true', 'k')
    settle(rig, 'ack')
    expect(add(rig, 'id=a&reuseId=true', 'k')).toMatchObject({ state: 'completed', duplicate: false })
    expect(add(rig, 'id=a&reuseId=true', 'other')).toMatchObject({ state: 'waiting', duplicate: false })
    expect(rig.values('mail')).toHaveLength(2)
  })

  test('a reuse that the topic refuses keeps the earlier result', () => {
    const rig = start()
    add(rig)
    settle(rig, 'ack', { values: [7] })
    expect(add(rig, 'id=a&reuseId=true&priority=3').ok).toBe(false)
    expect(rig.http('GET', 'queues/mail/result?id=a').value).toBe(7)
  })

  test('reuseId is refused until the feature level is raised', () => {
    const rig = start({}, new FrontEndRig({ raisePolicy: 'hold' }))
    expect(add(rig, 'id=a&reuseId=true')).toMatchObject({ code: 'unsupported', outcome: 'none' })
  })

  test('an unknown id is not searched for', () => {
    const rig = start()
    using search = spyOn(JobFinder.prototype, 'findRecord')
    expect(get(rig)).toBeNull()
    expect(rig.http('POST', 'queues/mail/cancel', { id: 'a', search: 'none' }).summary).toBeNull()
    expect(rig.http('GET', 'queues/mail/result?id=a').job).toBeNull()
    expect(search).not.toHaveBeenCalled()
  })

  test('repeating a request after a restart, and listing its dead jobs, read each batch a few times at most', () => {
    const rig = start()
    addMany(rig, 1_000)
    settle(rig, 'nack', { dead: true }, receive(rig, 100))
    rig.pass(2_000)
    rig.restart().pass(2_000)
    using reads = spyOn(FetchSession.prototype, 'read')
    expect(addMany(rig, 1_000).jobs.filter(({ duplicate }) => duplicate)).toHaveLength(900)
    expect(rig.http('GET', 'queues/mail/jobs?state=dead&order=newest').jobs).toHaveLength(100)
    expect(reads.mock.calls.length).toBeWithin(2, 10)
  })

  test('at the memory budget, only the largest queue refuses ids, until its jobs have finished', () => {
    const rig = start({}, new FrontEndRig({ budgets: { jobIdBytesMax: 30_000 } }))
    for (const prefix of ['a', 'b', 'c']) addMany(rig, 1_000, prefix)
    expect(add(rig)).toMatchObject({ code: 'limit-reached', outcome: 'none' })
    expect(add(rig, '')).toMatchObject({ duplicate: false })
    for (const prefix of ['a', 'b']) expect(addMany(rig, 1, prefix, 'small').ok).toBe(true)
    rig.http('POST', 'queues/mail/purge')
    rig.http('POST', 'queues/small/purge')
    rig.pass(6_000)
    expect(add(rig)).toMatchObject({ duplicate: false })
    settle(rig, 'ack')
    rig.pass(130_000)
    expect(rig.broker.queues.idTables.bytes).toBe(0)
  })

  test('cancelling an id that two produced jobs share needs `all`', () => {
    const rig = start()
    rig.produce(
      'mail',
      ['1', '2'].map((value) => ({ value, headers: { 'job-id': 'a' } })),
    )
    expect(rig.http('POST', 'queues/mail/cancel', { id: 'a' }).detail).toEndWith('position: 0:1, 0:0.')
    expect(rig.http('POST', 'queues/mail/cancel', { id: 'a', all: true })).toMatchObject({ count: 2 })
  })
})

describe('answers', () => {
  test('a completed job whose record is deleted gets no hint for a missing job', () => {
    const rig = start()
    add(rig)
    settle(rig, 'ack')
    rig.run(rig.broker.trim('mail', 0, 1))
    const found = rig.http('GET', 'queues/mail/job?id=a')
    expect(found).toMatchObject({ job: null, summary: { state: 'completed' } })
    expect(found).not.toHaveProperty('hint')
    expect(rig.http('GET', 'queues/mail/job?id=b').hint).toContain('search the topic')
  })

  test('a requester learns that a job is retrying, but not why', () => {
    const rig = start()
    add(rig)
    settle(rig, 'nack', { reason: 'secret', delayMs: 60_000 })
    rig.serve(jobQueueGrants('requester', ['mail']))
    expect(rig.http('GET', 'queues/mail/result?id=a').job).toEqual({ id: 'a', state: 'retrying', attempts: 1 })
    expect(add(rig)).not.toHaveProperty('reason')
  })

  test('a wait reports a dead job whose result has expired, and a discarded job is not advised to be retried', () => {
    const rig = start()
    add(rig)
    settle(rig, 'nack', { dead: true, reason: 'expired' })
    rig.pass(2_000)
    rig.http('DELETE', 'topics/mail.results/keys/mail:mail:a')
    expect(rig.http('GET', 'queues/mail/result?id=a&wait=20s')).toMatchObject({
      reason: 'expired',
      job: { state: 'dead' },
    })
    rig.http('POST', 'queues/mail/discard', { records: [{ partition: 0, offset: 0 }] })
    expect(add(rig).detail).toContain('is discarded. Use a new id, or set "reuseId"')
  })

  test.each(['before', 'after'])(
    'a merged job has only the value of its run, whose id is reused %s the merge',
    (when) => {
      const rig = start({ merge: true })
      const answers = () => [
        rig.http('GET', 'queues/mail/result?id=b'),
        ...['id=b', 'record=0:1'].map((query) => rig.http('GET', `queues/mail/job?${query}`).result),
      ]
      const expectResult = (result: object) => {
        expect(answers()).toMatchObject([result, result, result])
        expect(JSON.stringify(answers())).not.toContain('mergedEtag')
      }
      for (const id of ['a', 'b']) add(rig, `id=${id}&key=ann`)
      settle(rig, 'ack', { values: ['for ann'] })
      if (when === 'after') {
        expect(receive(rig)).toEqual([])
        expectResult({ status: 'completed', value: 'for ann', mergedInto: 'a' })
        rig.restart().pass(2_000)
        expectResult({ status: 'completed', value: 'for ann', mergedInto: 'a' })
      }
      add(rig, 'id=a&key=bob&reuseId=true')
      settle(rig, 'ack', { values: ['for bob'] })
      expect(rig.http('GET', 'queues/mail/result?id=a').value).toBe('for bob')
      expectResult({ status: 'completed', value: null, mergedInto: expect.any(String) })
    },
  )

  test('a merged result keeps the form that older brokers read until the feature level is raised', () => {
    const rig = start({ merge: true }, new FrontEndRig({ raisePolicy: 'hold' }))
    for (const id of ['a', 'b']) add(rig, `id=${id}&key=ann`)
    settle(rig, 'ack', { values: [7] })
    expect(receive(rig)).toEqual([])
    expect(rig.values('mail.results')).toContain('{"status":"completed","value":null,"mergedInto":"a"}')
    expect(rig.http('GET', 'queues/mail/result?id=b').value).toBe(7)
  })

  test.each([false, true])(
    'a redrive reports a job past its TTL, which stays dead (deadLetterExpired: %p)',
    (setting) => {
      const rig = start({ deadLetterExpired: setting })
      for (const query of ['id=a&ttl=1m', 'id=b', 'id=c&ttl=1m']) add(rig, query)
      settle(rig, 'nack', { dead: true, reason: 'bounced' }, receive(rig, 3))
      rig.pass(70_000)
      const redrive = (body = {}) => rig.http('POST', 'queues/mail/redrive', body)
      expect(redrive({ records: [{ partition: 0, offset: 0 }] })).toMatchObject({ count: 0, expired: 1 })
      expect(redrive({ limit: 1 })).toMatchObject({ count: 1 })
      expect(redrive()).toMatchObject({ count: 0, expired: 2 })
      expect(get(rig)).toMatchObject({ state: 'dead', reason: 'bounced', attempts: 1 })
      expect(countsOf(rig)).toMatchObject({ dead: 2 })
      expect(receive(rig, 3)).toMatchObject([{ offset: 1 }])
      expect(rig.http('DELETE', 'queues/mail/dead').count).toBe(2)
    },
  )

  test.each(['expired', 'purged'])('a job that is %s during its backoff keeps its attempts', (reason) => {
    const rig = start()
    add(rig, 'id=a&ttl=1m')
    for (const delayMs of [0, 90_000]) settle(rig, 'nack', { delayMs })
    if (reason === 'purged') rig.http('POST', 'queues/mail/purge')
    rig.pass(100_000)
    expect(receive(rig)).toEqual([])
    const job = { state: 'removed', reason, attempts: 2 }
    expect(rig.http('GET', 'queues/mail/job?id=a')).toMatchObject({ summary: job, job: { attempts: 2 } })
    expect(rig.http('GET', 'queues/mail/result?id=a')).toMatchObject({ attempts: 2, job })
    expect(rig.http('POST', 'queues/mail/cancel', { id: 'a' }).summary).toMatchObject(job)
  })

  test('a wait finds a purged job whose id is free again, as a lookup does', () => {
    const rig = start()
    add(rig)
    rig.http('POST', 'queues/mail/purge')
    rig.restart(2 * DAY_MS).pass(400_000)
    const { summary } = rig.http('GET', 'queues/mail/job?id=a')
    expect(summary).toMatchObject({ state: 'removed', reason: 'purged' })
    expect(rig.http('GET', 'queues/mail/result?id=a')).toMatchObject({ status: 'failed', job: summary })
    expect(add(rig)).toMatchObject({ state: 'waiting', duplicate: false })
    expect(rig.http('GET', 'queues/mail/result?id=a').job.state).toBe('waiting')
  })

  test('a purge keeps the attempt of a running job, and gives none to a waiting one', () => {
    const rig = start()
    for (const id of ['a', 'b']) add(rig, `id=${id}`)
    receive(rig)
    rig.http('POST', 'queues/mail/purge')
    for (const [id, offset, attempts] of [['a', 0, 1] as const, ['b', 1, 0] as const]) {
      expect(rig.http('GET', `queues/mail/job?id=${id}`)).toMatchObject({ summary: { attempts }, job: { attempts } })
      expect(rig.http('GET', `queues/mail/job?record=0:${offset}`).job.attempts).toBe(attempts)
      expect(rig.http('GET', `queues/mail/result?id=${id}`)).toMatchObject({ attempts, job: { attempts } })
    }
  })

  test('a purged job has no number of attempts if it may have run or not', () => {
    const rig = start({ deadLetterExpired: true })
    add(rig)
    rig.http('POST', 'queues/mail/purge')
    expect(get(rig)).toEqual({ id: 'a', state: 'removed', reason: 'purged' })
    expect(rig.http('GET', 'queues/mail/result?id=a')).toMatchObject({ status: 'failed', attempts: 0 })
  })

  test('a wait for an unknown id searches the history only at its start and its end', () => {
    const rig = start()
    add(rig)
    rig.http('POST', 'queues/mail/purge')
    using search = spyOn(JobResolver.prototype, 'resolveOne')
    expect(rig.http('GET', 'queues/mail/result?id=unknown&wait=20s')).toMatchObject({ code: 'key-not-found' })
    expect(search).toHaveBeenCalledTimes(2)
  })

  test('without results, a finished job has 0 attempts only if it has not run', () => {
    const rig = start({ results: null })
    for (const query of ['id=done', 'id=running', 'id=unread', 'id=later&delay=1s']) add(rig, query)
    settle(rig, 'ack')
    receive(rig)
    const cancel = (id: string) => rig.http('POST', 'queues/mail/cancel', { id }).summary
    expect(['running', 'unread', 'later'].map((id) => cancel(id).attempts)).toEqual([1, 0, 0])
    rig.pass(2_000)
    expect(get(rig, 'done')).toEqual({ id: 'done', state: 'completed' })
    for (const job of [get(rig, 'running'), cancel('running')])
      expect(job).toEqual({ id: 'running', state: 'cancelled', reason: 'cancelled' })
    expect(get(rig, 'later')).toMatchObject({ state: 'cancelled', attempts: 0, wasRunning: false })
  })

  test('a delayed job whose record is cancelled for every reader is cancelled', () => {
    const rig = start()
    add(rig, 'id=a&delay=1h')
    expect(rig.http('DELETE', 'topics/mail/scheduled/job.a').ok).toBe(true)
    expect(get(rig).state).toBe('cancelled')
    add(rig, 'id=a&reuseId=true')
    rig.http('POST', 'queues/mail/purge')
    expect(get(rig)).toMatchObject({ state: 'removed', reason: 'purged' })
  })

  test('a cancelled delayed job that has become due waits only in the other queues of its topic', () => {
    const rig = start({ tags: ['eu'] })
    rig.http('PUT', 'topics/mail/queues/audit', {})
    for (const id of ['a', 'b', 'c']) add(rig, `id=${id}&tag=eu&delay=1s`)
    for (const id of ['a', 'c']) rig.http('POST', 'queues/mail/cancel', { id })
    rig.pass(2_000)
    expect(countsOf(rig)).toMatchObject({ waiting: 1, delayed: 0 })
    const { queues } = rig.http('GET', 'topics/mail/queues')
    expect(Object.fromEntries(queues.map(({ queue, jobs }) => [queue, jobs.waiting]))).toEqual({ audit: 3, mail: 1 })
    rig.http('POST', 'queues/mail/cancel', { id: 'b' })
    expect(rig.http('GET', 'queues/mail')).toMatchObject({ jobs: { waiting: 0 }, oldestAt: null, isEstimate: false })
  })

  test('a cancelled delayed job that the tags exclude hides no waiting job', () => {
    const rig = start({ tags: ['eu'] })
    add(rig, 'id=a&tag=eu&delay=1s')
    rig.http('POST', 'queues/mail/cancel', { id: 'a' })
    rig.http('PUT', 'queues/mail', { tags: ['us'] })
    add(rig, 'id=b&tag=us')
    rig.pass(2_000)
    expect(countsOf(rig).waiting).toBe(1)
  })

  test('a queue lists its delayed jobs by their due times, without those that it skips or has cancelled', () => {
    const rig = start({ tags: ['eu'] })
    for (const [i, id] of ['c', 'cancelled', 'b', 'a'].entries()) add(rig, `id=${id}&tag=eu&delay=${9 - i}h`)
    rig.http('POST', 'topics/mail/records?delay=1h', { value: 'for other readers' })
    rig.http('POST', 'queues/mail/cancel', { id: 'cancelled' })
    const list = (query = '') => rig.http('GET', `queues/mail/jobs?state=delayed${query}`)
    const { jobs, after } = list('&limit=2')
    expect(jobs).toMatchObject([{ ...get(rig), value: 'to ann' }])
    expect(list(`&after=${after}`)).toMatchObject({ jobs: [{ id: 'b' }, { id: 'c' }], after: null })
    expect(list('&q=a').code).toBe('malformed')
    expect(rig.http('GET', 'topics/mail/queues/none/jobs?state=delayed').code).toBe('unknown-queue')
  })

  test('a continued wait reports an unfinished job that has left no trace as removed', () => {
    const rig = start()
    const wait = (seen: string) => rig.http('GET', `queues/mail/result?id=a&seen=${seen}`)
    expect(wait('waiting')).toMatchObject({ status: 'failed', job: { state: 'removed', reason: 'unknown' } })
    expect(wait('completed')).toMatchObject({ code: 'key-not-found', job: null })
  })

  test('a watch reports a cancellation that has preceded it, and otherwise waits', () => {
    const rig = start()
    add(rig)
    const records = receive(rig)
    const startedAt = rig.clock.now()
    expect(settle(rig, 'extend?wait=3s', {}, records).hasCancellation).toBe(false)
    expect(rig.clock.now() - startedAt).toBeGreaterThanOrEqual(3_000)
    rig.http('POST', 'queues/mail/cancel', { id: 'a' })
    expect(settle(rig, 'extend?wait=3s', {}, records).hasCancellation).toBe(true)
  })
})

describe('a job runs as it was asked to', () => {
  test.each(['nack', 'expiry'])("its own attempts exceed the queue's, with a restart before each %s", (ending) => {
    const rig = start({ attemptsMax: 2, backoffMs: [0], stallsMax: 0 })
    add(rig, 'id=a&attemptsMax=4')
    for (let attempt = 1; attempt <= 4; attempt++) {
      const records = receive(rig)
      expect(records).toMatchObject([{ attempt }])
      rig.restart()
      if (ending === 'nack') settle(rig, 'nack', {}, records)
      else rig.pass(45_000)
    }
    expect(get(rig)).toMatchObject({ state: 'dead', attempts: 4 })
  })

  test("a job without one of its queue's tags is refused", () => {
    const rig = start({ tags: ['eu'] })
    for (const query of ['id=a', 'id=a&tag=us', 'id=a&delay=1h', 'id=a&batch=true'])
      expect(add(rig, query)).toMatchObject({ code: 'invalid', outcome: 'none' })
    expect(add(rig, 'id=a&tag=eu')).toMatchObject({ duplicate: false })
  })

  test("a queue's schedule without one of its tags is refused, but not a schedule for other readers", () => {
    const rig = start({ tags: ['eu'] })
    expect(putSchedule(rig, 'mail.daily').detail).toContain('would never run')
    expect(putSchedule(rig, 'mail.daily', { record: { value: 1, tags: ['eu'] } }).ok).toBe(true)
    expect(putSchedule(rig, 'audit').ok).toBe(true)
  })

  test('a final job that is retried before the dead job of its batch waits for it, but not after a new failure', () => {
    const rig = start()
    sendBatch(rig, true)
    const retry = (offset: number) => rig.http('POST', 'queues/mail/redrive', { records: [{ partition: 0, offset }] })
    const expectFinal = (state: string) => {
      rig.pass(1_000)
      expect([...receive(rig), ...receive(rig)]).toEqual([])
      expect(get(rig, 'b').state).toBe(state)
    }
    for (const ending of ['nack', 'nack', 'ack']) {
      settle(rig, ending, ending === 'nack' ? { dead: true } : {})
      if (ending === 'ack') break
      expectFinal('dead')
      retry(0)
      expectFinal('retrying')
      retry(1)
    }
    expect(receive(rig)).toMatchObject([{ value: 'final' }])
  })

  function sendBatch(rig: FrontEndRig, needsSuccess: boolean) {
    const batch = { topic: 'mail', queue: 'mail', results: 'mail.results', id: 'b', count: 1, deadlineMs: 60_000 }
    const after = JSON.stringify({ ...batch, needsSuccess })
    rig.produce('mail', [
      { value: 'final', headers: { 'job-id': 'b', 'naru-job-after': after } },
      { value: 'member', headers: { 'job-id': 'b.0' } },
    ])
  }

  test.each([
    [{ dead: true }, 'has failed'],
    [{ delayMs: DAY_MS }, 'had no result at the deadline, or its result has expired'],
  ])('a final job dies after the nack %j, and runs once its batch has completed', (nack, fate) => {
    const [rig, lenient] = [true, false].map((needsSuccess) => {
      const rig = start()
      sendBatch(rig, needsSuccess)
      settle(rig, 'nack', nack)
      rig.pass(70_000)
      return rig
    })
    expect(receive(lenient)).toMatchObject([{ value: 'final' }])
    expect([...receive(rig), ...receive(rig)]).toEqual([])
    expect(get(rig, 'b')).toMatchObject({ state: 'dead', reason: `the job b.0 of its batch ${fate}` })
    expect(rig.http('GET', 'topics/mail.results/keys/mail:mail:b').status).toBe('failed')
    rig.http('POST', 'queues/mail/redrive')
    rig.http('POST', 'queues/mail/retry')
    const members = receive(rig, 5)
    expect(members).toMatchObject([{ value: 'member' }])
    settle(rig, 'ack', {}, members)
    expect(receive(rig)).toMatchObject([{ value: 'final' }])
  })

  /** Lets `b.0` end in some way, `b.1` complete, and `b.2` and the final job die. Their results then expire. */
  function outliveResults(send: (rig: FrontEndRig) => void, endFirst: (rig: FrontEndRig) => void): FrontEndRig {
    const rig = start()
    send(rig)
    endFirst(rig)
    settle(rig, 'ack')
    settle(rig, 'nack', { dead: true })
    rig.pass(1_000)
    expect([...receive(rig), ...receive(rig)]).toEqual([])
    expect(get(rig, 'b').state).toBe('dead')
    for (const days of [9, 1]) rig.restart(days * DAY_MS).pass(11 * 60_000)
    expect(rig.http('GET', 'topics/mail.results/keys/mail:mail:b.1').code).toBe('key-not-found')
    return rig.restart()
  }
  const addBatch = (rig: FrontEndRig) =>
    rig.http('POST', 'queues/mail/jobs?batch=true&format=record&id=b&deadline=1m', {
      records: ['final', 'first', 'second', 'third'].map((value) => ({ value })),
    })
  const REUSED = 'has given its id to another job'
  const complete = (rig: FrontEndRig) => settle(rig, 'ack')

  test('a redriven final job runs although results have expired, and gets those jobs as completed without one', () => {
    const rig = outliveResults(addBatch, complete)
    expect(rig.values('mail')).not.toContain('first')
    rig.http('POST', 'queues/mail/redrive')
    const members = receive(rig, 5)
    expect([members, receive(rig)]).toMatchObject([[{ value: 'third' }], []])
    settle(rig, 'ack', { values: [3] }, members)
    expect(receive(rig)).toMatchObject([{ value: 'final' }])
    const expired = { status: 'completed', value: { 'naru:not-stored': expect.stringContaining('expired') } }
    expect([0, 1, 2].map((i) => rig.http('GET', `topics/mail.results/keys/mail:mail:b.${i}`))).toMatchObject([
      expired,
      expired,
      { value: 3 },
    ])
  })

  test.each<[string, (rig: FrontEndRig) => void, (rig: FrontEndRig) => void]>([
    ['was cancelled', addBatch, (rig) => rig.http('POST', 'queues/mail/cancel', { id: 'b.0' })],
    [
      'was discarded',
      addBatch,
      (rig) => (settle(rig, 'nack', { dead: true }), rig.pass(1_000), rig.http('DELETE', 'queues/mail/dead')),
    ],
    [REUSED, addBatch, complete],
    [
      'was not stored with it',
      (rig) => {
        const batch = { topic: 'mail', queue: 'mail', results: 'mail.results', id: 'b', count: 3, deadlineMs: 1_000 }
        const after = JSON.stringify({ ...batch, needsSuccess: true })
        rig.produce('mail', [{ value: 'final', headers: { 'job-id': 'b', 'naru-job-after': after } }])
        for (const id of ['other', 'b.1', 'b.2']) add(rig, `id=${id}`)
      },
      complete,
    ],
  ])('a redriven final job dies again if a job without a result %s', (fate, send, endFirst) => {
    const rig = outliveResults(send, endFirst)
    if (fate === REUSED) add(rig, 'id=b.0&delay=1h')
    rig.http('POST', 'queues/mail/redrive')
    settle(rig, 'ack')
    for (const ms of [1_000, 70_000, 5_000]) {
      rig.pass(ms)
      expect([...receive(rig), ...receive(rig)]).toEqual([])
    }
    expect(get(rig, 'b')).toMatchObject({ state: 'dead', reason: expect.stringContaining('no result at the deadline') })
    expect(rig.http('GET', 'topics/mail.results/keys/mail:mail:b.0').code).toBe('key-not-found')
  })

  test.each([0, 4_000])('an overdue final job waits for a job of its batch that runs for %d ms', (runMs) => {
    const rig = start()
    sendBatch(rig, true)
    rig.pass(DAY_MS)
    const members = receive(rig, 5)
    expect(members).toMatchObject([{ value: 'member' }])
    for (let ms = 0; ms <= runMs; ms += 1_000) {
      expect([...receive(rig), ...receive(rig)]).toEqual([])
      rig.pass(1_000)
    }
    settle(rig, 'ack', {}, members)
    expect(rig.http('POST', 'queues/mail/receive?wait=5s').records).toMatchObject([{ value: 'final' }])
  })

  test('a final job whose batch has completed runs, also if it is first seen after its deadline', () => {
    const rig = start()
    sendBatch(rig, true)
    settle(rig, 'ack')
    rig.restart(DAY_MS)
    expect(rig.http('POST', 'queues/mail/receive?wait=5s').records).toMatchObject([{ value: 'final' }])
  })

  const putSchedule = (rig: FrontEndRig, name: string, fields = {}) =>
    rig.http('PUT', `schedules/${name}`, { every: '10s', topic: 'mail', record: { value: 1 }, ...fields })

  test.each(['mail.sync', 'x'.repeat(249)])(
    'a schedule that skips has one waiting job, and a running one skips nothing',
    (name) => {
      const rig = start()
      expect(putSchedule(rig, name, { ifWaiting: 'skip' }).ifWaiting).toBe('skip')
      rig.pass(35_000)
      rig.restart().pass(30_000)
      expect(countsOf(rig).waiting).toBe(1)
      receive(rig)
      rig.pass(21_000)
      expect(countsOf(rig)).toMatchObject({ inFlight: 1, waiting: 1 })
      putSchedule(rig, name)
      rig.pass(20_000)
      expect(countsOf(rig).waiting).toBeGreaterThanOrEqual(3)
    },
  )

  test('a schedule may skip only if one queue is the only reader of its topic', () => {
    const rig = start()
    expect(putSchedule(rig, 's', { ifWaiting: 'skip', topic: 'none' }).detail).toContain('has no queue')
    rig.http('PUT', 'topics/mail/queues/audit', {})
    expect(putSchedule(rig, 's', { ifWaiting: 'skip' }).detail).toContain('several readers')
  })

  test("a queue neither replaces nor deletes another queue's schedule of the same full name", () => {
    const rig = start()
    putSchedule(rig, 'mail.eu.daily')
    expect(putSchedule(rig, 'mail.eu.daily', { topic: 'mail.eu' }).code).toBe('invalid')
    expect(rig.http('DELETE', 'schedules/mail.eu.daily?topic=mail.eu').code).toBe('unknown-schedule')
    expect(rig.http('DELETE', 'schedules/mail.eu.daily?topic=mail').ok).toBe(true)
  })

  test("a schedule does not replace another topic's schedule of the same name", () => {
    const rig = start()
    putSchedule(rig, 'nightly')
    expect(putSchedule(rig, 'nightly', { topic: 'reports' }).code).toBe('invalid')
    expect(putSchedule(rig, 'nightly?movesFrom=other', { topic: 'reports' }).code).toBe('invalid')
    expect(rig.http('GET', 'schedules/nightly').topic).toBe('mail')
    expect(putSchedule(rig, 'nightly?movesFrom=mail', { topic: 'reports' }).topic).toBe('reports')
  })

  test.each([
    ['did not exist', () => ({ kind: 'unknown-cron', name: 'nightly' })],
    ['had another topic', ({ cron }) => ({ cron: { ...cron, topic: 'reports' } })],
  ])('a move replaces no schedule that %s when the access was checked', (_, earlier) => {
    const rig = start()
    putSchedule(rig, 'nightly')
    const { crons } = rig.broker.schedules
    const found = rig.run(crons.get('nightly'))
    const lookup = spyOn(crons, 'get').mockResolvedValue(earlier(found))
    expect(putSchedule(rig, 'nightly?movesFrom=mail', { topic: 'reports' }).code).toBe('invalid')
    lookup.mockRestore()
    expect(rig.http('GET', 'schedules/nightly').topic).toBe('mail')
  })

  test('deleting a queue keeps a key store that is older than it', () => {
    const rig = new FrontEndRig().start().create('mail.results', 1, { keyIndex: 'on' })
    rig.pass(10)
    add(rig)
    rig.http('PUT', 'topics/mail.results/keys/ann', 97)
    expect(rig.http('DELETE', 'queues/mail?topics=true').topics).not.toContain('mail.results')
    expect(rig.values('mail.results')).toEqual(['97'])
  })

  test('deleting a queue keeps a newer topic with keys of an application, and deletes one with only results', () => {
    const rig = start({ results: null })
    rig.pass(10)
    rig.create('mail.results', 1, { keyIndex: 'on' }).http('PUT', 'queues/mail', { results: 'mail.results' })
    add(rig)
    const records = receive(rig)
    settle(rig, 'extend', { progress: [1] }, records)
    settle(rig, 'ack', {}, records)
    rig.pass(2_000)
    rig.http('PUT', 'topics/mail.results/keys/grades:of:ann', 97)
    expect(rig.http('DELETE', 'queues/mail?topics=true').topics).toEqual(['mail', 'mail.progress'])
  })

  test('a queue does not start with the results of the one that it replaces', () => {
    const rig = start()
    add(rig)
    settle(rig, 'ack')
    rig.http('DELETE', 'queues/mail')
    expect(rig.http('PUT', 'queues/mail', { from: 'earliest' }).detail).toContain('topic "mail.results"')
    rig.http('DELETE', 'topics/mail.results')
    expect(rig.http('PUT', 'queues/mail', { from: 'earliest' }).ok).toBe(true)
    expect(get(rig).state).toBe('waiting')
  })
})
