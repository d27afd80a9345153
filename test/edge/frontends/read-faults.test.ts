// Crosses each kind of read with each transport and each storage fault, in virtual time. Every read must end, and must
// either equal a scan of the intact log or say that it is incomplete.

import { describe, expect, test } from 'bun:test'
import { setImmediate } from 'node:timers/promises'
import { ArchiveError } from '../../../src/core/foundation/ports/index.ts'
import { isSegmentPath } from '../../../src/core/storage/log/index.ts'
import { RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { createSubscriptions, createTestApp } from '../../conformance/target.ts'
import { SimArchive } from '../../sim/archive.ts'
import { BrokerRig } from '../../support/broker-rig.ts'
import { ANONYMOUS_CALLER, FakeSocket } from './subscriptions/subscription-rig.ts'

const BATCHES = 60
const BATCH_RECORDS = 4
const PADDING = 'x'.repeat(8_192)
/** The time limit of a fetch, and the reads of an object's index and of a block that may be in flight at that time. */
const FETCH_MS_MAX = 55_000
const READ_MS_MAX = 3_600_000
/** Far below the heartbeat interval, which would hide a missing `caughtUp`. */
const PROMPT_MS = 5_000

/** The key `quiet` and the tag `rare` occur in every tenth batch, and the newest batches have neither. */
const LOG = Array.from({ length: BATCHES * BATCH_RECORDS }, (_, offset) => ({
  offset,
  key: offset % 40 === 9 ? 'quiet' : `k${offset}`,
  tags: [offset % 40 === 10 ? 'rare' : 'common'],
}))

const FILTERS = {
  'no filter': { query: '', fields: {}, passes: () => true },
  'a key': { query: '&key=quiet', fields: { keys: ['quiet'] }, passes: ({ key }) => key === 'quiet' },
  'a key without records': { query: '&key=none', fields: { keys: ['none'] }, passes: () => false },
  'a tag': { query: '&tag=rare', fields: { tags: ['rare'] }, passes: ({ tags }) => tags[0] === 'rare' },
}
const STARTS = {
  earliest: (matches) => matches,
  '30': (matches) => matches.filter(({ offset }) => offset >= 30),
  latest: () => [],
  'last:2': (matches) => matches.slice(-2),
  'last:500': (matches) => matches,
}

/** One broker with a topic of which two thirds are only in the archive. */
class Stage {
  readonly rig: BrokerRig
  readonly archive = new SimArchive(() => this.rig.clock)
  diskReadMs = 1
  app
  subscriptions
  #monitor

  constructor() {
    const archive = { archive: this.archive, cacheBytes: 256 * 1024 }
    this.rig = new BrokerRig({ readMs: () => this.diskReadMs, settings: { archive } }).start()
    this.rig.create('t', 1, { archive: 'copy', segmentBytes: 128 * 1024, retentionBytes: 640 * 1024 })
    for (let at = 0; at < LOG.length; at += BATCH_RECORDS) {
      this.rig.produce(
        't',
        LOG.slice(at, at + BATCH_RECORDS).map(({ key, tags }) => ({ key, tags, value: PADDING })),
      )
      // Otherwise the archive would combine all segments in one object.
      this.rig.pass(20_000)
    }
    this.rig.pass(60_000)
    this.rig.restart()
    const { broker, clock } = this.rig
    const gate = new RequestAuthenticator(broker, clock, null)
    this.subscriptions = createSubscriptions(broker, gate, { clock })
    ;({ app: this.app, monitor: this.#monitor } = createTestApp(broker, gate, { subscriptions: this.subscriptions }))
  }

  /** The local segments of the topic, oldest first. */
  get segments(): string[] {
    const { disk } = this.rig
    return disk
      .paths()
      .filter((path) => isSegmentPath(path) && Buffer.from(disk.contentOf(path)).includes(PADDING))
      .sort()
  }

  /** Advances the clock until `promise` settles. Web streams also need turns of the real event loop. */
  async run<T>(promise: Promise<T>): Promise<T> {
    const deadlineMs = this.rig.clock.monotonic() + READ_MS_MAX
    promise.catch(() => {})
    for (let stepMs = 20; Bun.peek.status(promise) === 'pending'; stepMs = Math.min(2 * stepMs, 1_000)) {
      if (this.rig.clock.monotonic() > deadlineMs) throw new Error('the read did not end')
      this.rig.pass(stepMs)
      await setImmediate()
    }
    return promise
  }

  get(query: string, accept = 'application/json'): Promise<Response> {
    const url = `http://localhost/v1/topics/t/partitions/0/records?${query}`
    return this.run(Promise.resolve(this.app.fetch(new Request(url, { headers: { accept } }))))
  }

  [Symbol.dispose](): void {
    this.#monitor.end()
  }
}

function changeObject({ archive }: Stage, index: number, change: (bytes: Uint8Array) => Uint8Array): void {
  const name = archive.recordObjects[index]
  archive.objects.set(name, change(archive.objects.get(name)!))
}

/** `isComplete` marks the faults under which a read must still return every record, unless its search runs out of time. */
const FAULTS = {
  'no fault': { isComplete: true, inject: () => {} },
  'a slow disk': { isComplete: true, inject: (stage) => (stage.diskReadMs = 1_000) },
  'a slow archive': { isComplete: true, inject: ({ archive }) => (archive.readMs = 3_000) },
  'an archive that exceeds its timeout': { inject: ({ archive }) => (archive.readMs = 70_000) },
  'an unavailable archive': {
    inject: ({ archive }) =>
      (archive.onCall = () => {
        throw new ArchiveError('unavailable', 'the storage is down')
      }),
  },
  'a missing object': { inject: ({ archive }) => archive.objects.delete(archive.recordObjects[0]) },
  'a truncated object': { inject: (stage) => changeObject(stage, 0, (bytes) => bytes.slice(0, 1_000)) },
  'a corrupt object': { inject: (stage) => changeObject(stage, 0, (bytes) => bytes.with(80_000, 0)) },
  'a corrupt local batch': { inject: (stage) => stage.rig.disk.flip(segmentWithQuietKey(stage), quietKeyAt(stage), 1) },
  'an unreadable local range': {
    inject: (stage) => stage.rig.disk.refuse(segmentWithQuietKey(stage), quietKeyAt(stage), quietKeyAt(stage) + 1),
  },
}

const findQuietKey = ({ rig }: Stage, path: string) => Buffer.from(rig.disk.contentOf(path)).indexOf('quiet')
const segmentWithQuietKey = (stage: Stage) => stage.segments.findLast((path) => findQuietKey(stage, path) >= 0)!
const quietKeyAt = (stage: Stage) => findQuietKey(stage, segmentWithQuietKey(stage))

/** Collects a result from pages, events or messages, as a client does that stops at `caughtUp` or at an error. */
class Result {
  readonly offsets: number[] = []
  readonly flaws: string[] = []
  hasEnded = false

  add(message): void {
    if (this.hasEnded) return
    this.offsets.push(...(message.records ?? []).map(({ offset }) => offset))
    if (message.searchTruncated) this.flaws.push('searchTruncated')
    if (message.resets !== undefined || (message.type ?? message.op) === 'reset') this.flaws.push('reset')
    const code = message.code ?? message.problem?.code
    if (code !== undefined) this.flaws.push(code)
    this.hasEnded = message.caughtUp === true || code !== undefined
  }
}

async function fetchPages(stage: Stage, from: string, query: string): Promise<Result> {
  const result = new Result()
  for (let start = `from=${from}`; !result.hasEnded;) {
    const startedMs = stage.rig.clock.monotonic()
    const page = await (await stage.get(start + query)).json()
    expect(stage.rig.clock.monotonic() - startedMs).toBeLessThan(FETCH_MS_MAX)
    result.add(page)
    start = `cursor=${page.cursor}`
  }
  return result
}

const TRANSPORTS = {
  pages: (stage, from, { query }) => fetchPages(stage, from, query),
  'clamped pages': (stage, from, { query }) => fetchPages(stage, from, `${query}&clamp=true`),
  async 'an event stream'(stage, from, { query }) {
    const result = new Result()
    const response = await stage.get(`from=${from}${query}`, 'text/event-stream')
    const read = async () => {
      if (!response.ok) return result.add(await response.json())
      let unfinished = ''
      for await (const chunk of response.body) {
        const lines = (unfinished + Buffer.from(chunk).toString()).split('\n')
        unfinished = lines.pop()!
        for (const line of lines) if (line.startsWith('data: ')) result.add(JSON.parse(line.slice('data: '.length)))
        if (result.hasEnded) return
      }
      throw new Error('the stream ended without a reason')
    }
    await stage.run(read())
    return result
  },
  'a WebSocket'(stage, from, { fields }) {
    const result = new Result()
    const socket = new FakeSocket(stage, ANONYMOUS_CALLER)
    stage.subscriptions.websocket.open(socket.raw)
    socket.say({ op: 'subscribe', id: 's', topics: ['t'], partition: 0, from, ...fields })
    for (let waitedMs = 0; !result.hasEnded; waitedMs += 500) {
      if (waitedMs > READ_MS_MAX) throw new Error('the read did not end')
      stage.rig.pass(500)
      for (const message of socket.messages.splice(0)) result.add(message)
    }
    socket.hangUp()
    return result
  },
}

describe.each(Object.entries(FAULTS))('with %s', (faultName, { inject, isComplete = false }) => {
  test.each(Object.keys(TRANSPORTS))('every read through %s is complete or says that it is not', async (transport) => {
    using stage = new Stage()
    expect(stage.archive.recordObjects.length).toBeGreaterThan(10)
    expect(stage.segments.length).toBeLessThan(8)
    inject(stage)
    const wrong: string[] = []
    let flawCount = 0
    // The first read with each filter finds the skip index cold.
    for (const [filterName, filter] of Object.entries(FILTERS).toReversed()) {
      for (const [from, select] of Object.entries(STARTS)) {
        const startedMs = stage.rig.clock.monotonic()
        const { offsets, flaws } = await TRANSPORTS[transport](stage, from, filter)
        const expected = select(LOG.filter(filter.passes)).map(({ offset }) => offset)
        const isExcused = isComplete ? flaws.join() === 'searchTruncated' : flaws.length > 0
        flawCount += flaws.length
        if (!isExcused && !Bun.deepEquals([offsets, flaws], [expected, []]))
          wrong.push(
            `from ${from} with ${filterName}: ${offsets.length} of ${expected.length} records, [${flaws.join()}]`,
          )
        if (faultName === 'no fault' && stage.rig.clock.monotonic() - startedMs > PROMPT_MS)
          wrong.push(`from ${from} with ${filterName}: late`)
      }
    }
    expect(wrong).toEqual([])
    if (!isComplete) expect(flawCount).toBeGreaterThan(0)
    if (faultName === 'no fault') expect(flawCount).toBe(0)
  })
})

test('a search that takes 30 seconds on a slow archive is complete', async () => {
  using stage = new Stage()
  const search = async () => (await stage.get('from=last:500&key=none')).json()
  const callsBefore = stage.archive.calls
  await search()
  using slow = new Stage()
  slow.archive.readMs = 30_000 / (stage.archive.calls - callsBefore)
  const page = await (await slow.get('from=last:500&key=none')).json()
  expect(page).toMatchObject({ caughtUp: true })
  expect(page).not.toHaveProperty('searchTruncated')
})
