// Tests when the results of provisional acknowledgements are stored, by virtual time and by the number of syncs.

import { afterEach, expect, mock, spyOn, test } from 'bun:test'
import { jobResultKey } from '../../../../../src/core/foundation/base/index.ts'
import { QueueLocator } from '../../../../../src/core/services/queues/service/queue-locator.ts'
import { JOBS_QUEUE } from '../queue-rig.ts'
import { GuardRig } from './guard-rig.ts'

afterEach(() => mock.restore())

const SYNC_MS = 1
/** Enough for the syncs of a result, and far less than any timer that stores a batch. */
const PROMPT_MS = 8

class ResultsRig extends GuardRig {
  syncs = 0
  /** The ids whose waits have returned a result. */
  readonly found: number[] = []

  constructor() {
    super({ syncMs: () => SYNC_MS })
    this.start().create('jobs').create('results', 1, { keyIndex: 'on' }).create('other', 1, { keyIndex: 'on' })
    this.put({ results: 'results', deadLetter: null, leaseMs: 600_000 })
    this.disk.onCall = ({ kind }) => {
      if (kind === 'sync') this.syncs++
    }
  }

  addJobs(...ids: number[]): this {
    this.produce(
      'jobs',
      ids.map((id) => ({ value: '1', headers: { 'job-id': `${id}` } })),
    )
    return this
  }

  waitFor(id: number, topic = 'results', ms = 10_000): void {
    const key = new TextEncoder().encode(jobResultKey(JOBS_QUEUE.topic, JOBS_QUEUE.queue, `${id}`))
    const waiting = this.broker.keys.read({ topic, key, wait: { ms, ifNoneMatch: null } })
    void waiting.then(({ kind }) => kind === 'found' && this.found.push(id))
  }

  finish(receipts): void {
    const settlement = { kind: 'ack', values: receipts.map(() => '1') } as const
    expect(this.broker.queues.acknowledgeProvisionally({ ...JOBS_QUEUE, receipts, settlement })).toBe(true)
  }

  /** Runs the jobs one at a time, as a default worker does, until none is left. */
  drain(): void {
    for (let jobs = this.receive(1); jobs.length > 0; jobs = this.receive(1)) this.finish(jobs)
  }

  /** Returns the number of syncs of `work`, including those of its batches. */
  syncsOf(work: () => void): number {
    this.pass(2_000)
    const before = this.syncs
    work()
    this.pass(200)
    return this.syncs - before
  }
}

test.each(['before', 'after'])('the last result is stored at once for a caller that waits %s the job', (when) => {
  const rig = new ResultsRig().addJobs(0)
  if (when === 'before') rig.waitFor(0)
  rig.drain()
  if (when === 'after') rig.waitFor(0)
  rig.pass(PROMPT_MS)
  expect(rig.found).toEqual([0])
})

test('a result is stored at once if the next receive gets only some of its jobs', () => {
  const rig = new ResultsRig().addJobs(0, 1)
  rig.waitFor(0)
  rig.finish(rig.receive(1))
  rig.receive(2)
  rig.pass(PROMPT_MS)
  expect(rig.found).toEqual([0])
})

test('results that finish during a write share the next one, which follows at once', () => {
  const rig = new ResultsRig().addJobs(0, 1, 2, 3)
  const submit = spyOn(QueueLocator.prototype, 'submit')
  for (const job of rig.receive(4)) {
    rig.waitFor(job.offset)
    rig.finish([job])
    rig.receive(1)
  }
  rig.pass(2 * PROMPT_MS)
  const sizes = submit.mock.calls.flatMap(([, command]) => (command.kind === 'settle' ? command.receipts.length : []))
  expect([sizes, rig.found.length]).toEqual([[1, 3], 4])
})

test.each([0, 10_000])('a waiting caller adds no sync to a backlog whose receives may wait for %d ms', (waitMs) => {
  const ids = Array.from({ length: 20 }, (_, id) => id)
  const [alone, awaited] = [[], ids].map((awaitedIds) => {
    const rig = new ResultsRig().addJobs(...ids)
    for (const id of awaitedIds) rig.waitFor(id)
    const syncs = rig.syncsOf(() => {
      for (const _ of ids) {
        rig.finish(rig.receive(1, { waitMs }))
        rig.pass(SYNC_MS)
      }
    })
    expect(rig.values('results')).toHaveLength(ids.length)
    return syncs
  })
  expect(awaited).toBe(alone)
})

test('jobs that arrive one by one share their syncs unless a caller waits for a result', () => {
  const syncsWith = (prepare: (rig: ResultsRig) => void): number => {
    const rig = new ResultsRig()
    prepare(rig)
    return rig.syncsOf(() => {
      for (let id = 0; id < 4; id++) {
        rig.addJobs(id).drain()
        rig.pass(PROMPT_MS)
      }
    })
  }
  const alone = syncsWith(() => {})
  expect(syncsWith((rig) => rig.waitFor(9, 'other'))).toBe(alone)
  expect(syncsWith((rig) => rig.waitFor(9, 'results', 10))).toBe(alone)
  expect(syncsWith((rig) => rig.waitFor(9))).toBeGreaterThan(alone)
})
