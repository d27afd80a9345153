// Tests that a receipt lists everything of a key that remains, and that its dates hold. A marker is planted through every
// feature, and then searched in every file and in the response of every route that reads.

import { expect, test } from 'bun:test'
import { hasMarker, KEY, listReadRequests, RECORD } from '../../support/erasure-marker.ts'
import { DAY_MS, type ErasureRig, findInFiles, putSchedule, start } from './erasure-rig.ts'

type Leftover = { place: string; goneBy: number | null; message: string }

/** Lists the requests whose response has the marker. It tries every route that reads, with every resource. */
function findInResponses(rig: ErasureRig): string[] {
  const values: Record<string, string[]> = {
    topic: [...rig.broker.image.names],
    queue: ['q', 'push'],
    webhook: ['open', 'signed'],
    group: ['g'],
    partition: ['0'],
    schedule: ['deleted', 'replaced', 'paused'],
  }
  // These routes do not answer in virtual time. The test of the executable covers them.
  return listReadRequests(values).filter(
    (path) => !/\/search\?|\/records\?state/.test(path) && hasMarker(rig.text(path)),
  )
}

/** Lets the days pass. The broker runs for a few minutes on each of them, and receives no record. */
function passUntil(rig: ErasureRig, atMs: number): void {
  while (rig.clock.now() + 180_000 < atMs)
    rig.restart(Math.min(DAY_MS, atMs - rig.clock.now() - 180_000)).pass(11 * 60_000)
}

function plant(rig: ErasureRig): void {
  const queue = 'topics/t/queues/q'
  const send = (more: object = {}, query = '') => rig.call('POST', `topics/t/records${query}`, [{ ...RECORD, ...more }])
  const take = () => rig.call('POST', `${queue}/receive?limit=1&wait=5s`).records[0].receipt
  rig.call('PUT', queue, { attemptsMax: 1, results: 't.results', progress: 't.progress', leaseMs: 3_600_000 })
  send({ headers: { 'job-id': `done-${KEY}` }, tags: [KEY] })
  const done = take()
  rig.call('POST', `${queue}/extend`, { receipts: [done], progress: [KEY] })
  rig.call('POST', `${queue}/ack`, { receipts: [done], values: [KEY] })
  send()
  rig.call('POST', `${queue}/nack`, { receipts: [take()], reason: `no ${KEY}`, detail: `Traceback: ${KEY}` })
  send()
  take()
  send({ headers: { 'job-id': `waiting-${KEY}` } })
  send({ scheduleId: `later-${KEY}` }, '?delay=300d')
  const { transaction } = rig.call('POST', 'transactions', {})
  // A topic with a key index takes no transaction.
  if (rig.broker.image.topicNamed('t')!.config.keyIndex !== 'on') send({}, `?transaction=${transaction}`)
  rig.call('POST', `transactions/${transaction}/abort`)
  rig.call('PUT', 'groups/g/members/m', { topics: ['t', 'g.retry'], from: 'earliest' })
  rig.call('POST', 'groups/g/members/m/poll?wait=5s')
  rig.call('POST', 'groups/g/members/m/retry', { records: [{ topic: 't', partition: 0, offset: 0 }], reason: KEY })
  for (const name of ['deleted', 'replaced', 'paused']) putSchedule(rig, name)
  rig.call('DELETE', 'schedules/deleted')
  putSchedule(rig, 'replaced', { key: 'bob', value: 1 })
  rig.call('POST', 'schedules/paused/pause')
  // The endpoint refuses a request without credentials, so these jobs die.
  rig.call('PUT', 'topics/t/queues/push', {
    from: 'earliest',
    attemptsMax: 1,
    push: { url: 'http://127.0.0.1:9/jobs' },
  })
  const hook = { keyPointer: '/key', tagPointer: '/key', idHeader: 'X-Event-Id' }
  for (const [name, more] of Object.entries({
    open: {},
    signed: { verify: { scheme: 'github', secret: 'a secret' } },
  })) {
    const { url } = rig.call('PUT', `topics/t/webhooks/${name}`, { ...hook, ...more })
    expect(rig.http('POST', url, RECORD, { 'x-event-id': KEY }).ok).toBe(name === 'open')
  }
  rig.pass(150_000)
}

test.each([
  { retentionMs: -1, archive: 'copy', segmentMs: 60_000 },
  { cleanup: 'compact' },
  { cleanup: 'compact', keyIndex: 'on' },
])(
  'with %j, the receipt lists each place that has the marker, and only its undated entries outlast its dates',
  (config) => {
    const rig = start(config)
    plant(rig)
    expect(findInFiles(rig)).toEqual(
      expect.arrayContaining([
        '__attempts',
        '__queues',
        '__schedules',
        't',
        't.results',
        't.push.dead',
        ...('archive' in config ? ['archive'] : []),
      ]),
    )
    expect(findInResponses(rig)).toContain('topics/t/queues/q/attempts')
    const leftovers: Leftover[] = rig.erase('t', KEY).leftovers
    const isListed = (name: string): boolean =>
      leftovers.some(({ place, message }) =>
        name.startsWith('__')
          ? place === 'internal-topics'
          : place === 'tombstones' && message.startsWith(name === 't' ? 'The topic' : `Topic "${name}"`),
      )
    expect(findInFiles(rig).filter((name) => !isListed(name))).toEqual([])
    const withTombstones = (path: string): boolean =>
      /\/(records\?from|batches)/.test(path) && isListed(path.split('/')[1])
    const ofSchedule = ['schedules', 'schedules/paused']
    expect(findInResponses(rig).filter((path) => !withTombstones(path))).toEqual(ofSchedule)
    expect(leftovers.filter(({ goneBy }) => goneBy === null)).toMatchObject([
      { place: 'schedules', message: expect.stringContaining('(1): paused.') },
    ])

    passUntil(rig, Math.max(...leftovers.map(({ goneBy }) => goneBy ?? 0)))
    expect([findInFiles(rig), findInResponses(rig)]).toEqual([['__schedules'], ofSchedule])
    rig.call('DELETE', 'schedules/paused')
    expect(rig.erase('t', KEY).remedies).toEqual([])
    expect([findInFiles(rig), findInResponses(rig)]).toEqual([[], []])
  },
)

test.each([
  [{}, 14],
  [{ segmentMs: 365 * DAY_MS }, 14],
  [{ deleteRetentionMs: 20 * DAY_MS }, 28],
  [{ compactionLagMs: 10 * DAY_MS }, 19],
])('with %j, the tombstone in a large idle topic is gone at its date, within %d days', (config, days) => {
  const rig = start({ cleanup: 'compact', ...config })
  const others = Array.from({ length: 500 }, (_, i) => ({ key: `user-${i}`, value: i }))
  rig.call('POST', 'topics/t/records', [...others, RECORD])
  passUntil(rig, rig.clock.now() + 2 * DAY_MS)
  const { completedAt, leftovers } = rig.erase('t', KEY)
  const { goneBy } = leftovers.find(({ place }: Leftover) => place === 'tombstones')
  expect([findInFiles(rig), goneBy <= completedAt + days * DAY_MS]).toEqual([['t'], true])
  passUntil(rig, goneBy)
  expect([findInFiles(rig), rig.values('t').length]).toEqual([[], others.length])
})
