// Tests what the responses to changes and the health report say, and to whom.

import { beforeEach, expect, spyOn, test } from 'bun:test'
import type { Effect } from '../../../src/core/services/changes/index.ts'
import { UseSurvey } from '../../../src/core/services/changes/use-survey.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { declare, FrontEndRig } from './front-end-rig.ts'

let rig: FrontEndRig

beforeEach(() => {
  rig = new FrontEndRig().start()
  rig.http('PUT', 'topics/t/queues/q')
  rig.http('POST', 'topics/t/records', Array(4).fill({ key: 'k', value: 1 }))
})

const alter = (config: object, query = '') => rig.http('PATCH', `topics/t${query}`, { config })
const codesOf = ({ effects = [] }: { effects?: Effect[] }) => effects.map(({ kind, code }) => `${kind} ${code}`)

function health() {
  rig.pass(5_000)
  return rig.http('GET', 'health')
}

function settle(count: number, how: string, fields = {}): void {
  const { records } = rig.http('POST', `topics/t/queues/q/receive?limit=${count}&wait=1s`)
  rig.http('POST', `topics/t/queues/q/${how}`, {
    receipts: records.map(({ receipt }: { receipt: string }) => receipt),
    ...fields,
  })
}

test('a harmless change has no effects', () => {
  for (const config of [{ retentionMs: -1 }, { keep: 'both' }, { compression: 'zstd' }])
    expect(alter(config, '?dryRun=true').effects).toEqual([])
  settle(4, 'ack')
  expect(alter({ retentionMs: 3_600_000, keep: 'queues' })).not.toContainAnyKeys(['effects', 'warnings'])
})

test('a shorter retention warns that it also deletes the later jobs of an idle queue', () => {
  settle(4, 'ack')
  expect(codesOf(alter({ retentionMs: 86_400_000 }))).toContain('deletes unfinished-work')
})

test('a dry run creates neither a queue nor its topics', () => {
  const { image } = rig.broker
  expect(rig.http('PUT', 'topics/new/queues/q?dryRun=true', { results: 'r' })).toMatchObject({
    dryRun: true,
    results: 'r',
  })
  expect(rig.http('PUT', 'topics/new?dryRun=true', { partitions: 3 }).partitions).toHaveLength(3)
  expect(rig.broker.image).toBe(image)
})

test('a plan and the list of uses omit the names that a key may not see', () => {
  alter({ keep: 'recent' })
  rig.http('PUT', 'topics/t/queues/hidden')
  rig.http('PUT', 'topics/hidden/queues/hidden', { deadLetter: 't' })
  rig.http('PUT', 'schedules/hidden', { topic: 't', every: '1d', record: { value: 1 } })
  rig.http('PUT', 'groups/hidden/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 0 }] })
  const full = alter({ cleanup: 'compact' }, '?dryRun=true')
  expect(full.warnings.filter((text: string) => text.includes('hidden'))).toHaveLength(5)
  rig.serve([{ actions: ['alter'], topics: ['t'], groups: [], cluster: false }])
  const [plan, usage] = [alter({ cleanup: 'compact' }, '?dryRun=true'), rig.http('GET', 'topics/t/uses')]
  expect([codesOf(plan), usage.uses.length]).toEqual([codesOf(full), 6])
  expect(JSON.stringify([plan, usage])).not.toContain('hidden')
  expect(rig.http('DELETE', 'topics/t?dryRun=true').code).toBe('not-allowed')
})

test('compaction that a Kafka client turns on while jobs wait is logged and reported for an hour', () => {
  alter({ keep: 'recent' })
  const configs = [{ name: 'cleanup.policy', value: 'compact' }]
  rig.send('IncrementalAlterConfigs', { resources: [{ resourceType: 2, resourceName: 't', configs }] })
  expect(rig.complaints).toContain('harmful-change')
  rig.write('t', [{ key: 'k', value: 'a' }])
  expect(health()).toMatchObject({
    status: 'ok',
    notices: [{ code: 'harmful-change', what: expect.stringContaining('keep=queues') }],
  })
  const { image, changes } = rig.broker
  const countAfter = (minutes: number) =>
    [...changes.troubles.list(image, rig.broker.monotonicMs() + minutes * 60_000)].length
  expect([countAfter(59), countAfter(60)]).toEqual([1, 0])
})

test('indexing a topic that Kafka clients write names the partitioner of its keys', () => {
  rig.create('shared', 6)
  for (let i = 0; i < 60; i++)
    rig.run(rig.client.produce('shared', encodeBatch([{ key: `k${i}` }]), Bun.hash.crc32(`k${i}`) % 6))
  const plan = (partitioner?: string) =>
    rig.http('PATCH', 'topics/shared?dryRun=true', { partitioner, config: { keyIndex: 'on' } }).warnings.join()
  expect(plan()).toMatch(/can no longer write.*partitioner crc32/)
  expect(plan('murmur2')).toContain('partitioner crc32')
  expect(plan('crc32')).not.toMatch(/can no longer write|partitioner crc32/)
})

test('a results topic that is the dead-letter topic of another queue is a warning in the response', () => {
  for (const query of ['?dryRun=true', ''])
    expect(codesOf(rig.http('PUT', `topics/t/queues/r${query}`, { results: 't.q.dead' }))).toContain(
      'stops copies-refused',
    )
  expect(rig.complaints).not.toContain('harmful-change')
})

test('removing the tags of a push queue warns that its endpoint gets other records', () => {
  rig.http('PUT', 'topics/t/queues/p', {
    from: 'earliest',
    tags: ['a'],
    paused: true,
    push: { url: 'http://127.0.0.1/' },
  })
  expect(codesOf(rig.http('PUT', 'topics/t/queues/p', { tags: [] }))).toEqual([
    'exposes filter-widened',
    'note skipped-records',
  ])
})

test('deleting finished records warns if the topic keeps history or keys', () => {
  alter({ retentionMs: -1 })
  expect(codesOf(alter({ keep: 'unfinished' }))).toEqual(['deletes finished-records'])
  alter({ keep: 'both', cleanup: 'compact' })
  expect(codesOf(rig.http('PUT', 'topics/t/queues/q', { deleteDone: true }))).toEqual(['deletes finished-keys'])
})

test.each([
  ['unfinished', false, true],
  ['recent', true, true],
  ['recent', false, false],
])(
  'turning off the archive with unlimited retention, keep=%s and deleteDone=%p warns: %p',
  (keep, deleteDone, isWarned) => {
    alter({ archive: 'copy', segmentMs: 1_000, retentionBytes: 0, keep })
    rig.http('PUT', 'topics/t/queues/q', { deleteDone })
    settle(4, 'ack')
    rig.pass(60_000)
    expect(
      codesOf(alter({ archive: 'off', retentionMs: -1, retentionBytes: -1 })).includes('deletes archived-records'),
    ).toBe(isWarned)
  },
)

test('deleting and recreating a queue with a dead job warns that finished jobs repeat', () => {
  alter({ keep: 'unfinished' })
  settle(1, 'nack', { dead: true })
  settle(3, 'ack')
  rig.pass(1_000)
  for (const method of ['DELETE', 'PUT'])
    expect(codesOf(rig.http(method, 'topics/t/queues/q'))).toContain('repeats finished-jobs')
})

test.each([
  ['group debug', 'delete', 'groups/debug'],
  ['queue q', 'compact', 'topics/t/queues/q/dead'],
])('health names the %s whose old work makes a topic refuse writes', (holder, cleanup, remedy) => {
  const write = () => rig.http('POST', 'topics/t/records', [{ key: 'k', value: 'x'.repeat(100_000) }])
  alter({ keep: 'both', cleanup, retentionMs: 1_000, overdueBytesMax: 65_536 })
  write()
  if (cleanup === 'compact') settle(1, 'nack', { dead: true })
  else rig.http('PUT', 'groups/debug/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 1 }] })
  settle(5, 'ack')
  rig.pass(60_000)
  expect(write().code).toBe('work-overdue')
  const report = health()
  expect(report).toMatchObject({ status: 'degraded', clusterStatus: 'ok' })
  expect(report.findings).toContainEqual(
    expect.objectContaining({ code: 'work-overdue', what: expect.stringContaining(holder) }),
  )
  rig.http('DELETE', remedy)
  rig.pass(60_000)
  expect([health().status, write().ok]).toEqual(['ok', true])
})

test('every declaration of deleteDone warns of the queue that blocks it', () => {
  for (let i = 0; i < 2; i++)
    expect(codesOf(rig.http('PUT', 'topics/t/queues/other', { deleteDone: true }))).toContain(
      'note delete-done-blocked',
    )
})

test('a declared kafkaProducers counts as recorded after the first Kafka write, even if it is declared again', () => {
  expect(alter({ kafkaProducers: 'on' }).kafkaProducersDeclared).toBe(true)
  rig.write('t', ['a'])
  rig.pass(100)
  expect(alter({ kafkaProducers: 'on' }).kafkaProducersDeclared).toBeUndefined()
})

test('a pause warns only if it can outlast the retention of its jobs', () => {
  alter({ keep: 'recent' })
  const pause = (query = '') => codesOf(rig.http('POST', `topics/t/queues/q/pause${query}`))
  expect([pause(), pause(`?until=${rig.broker.nowMs() + 60_000}`)]).toEqual([['note pause-outlasts-retention'], []])
  alter({ keep: 'both' })
  expect(pause()).toEqual([])
})

test('a pause counts the age of the oldest job, and also warns when a queue is created paused', () => {
  alter({ retentionMs: 100_000 })
  rig.pass(50_000)
  const responses = [
    rig.http('POST', `topics/t/queues/q/pause?until=${rig.broker.nowMs() + 60_000}`),
    rig.http('PUT', 'topics/t/queues/new', { paused: true }),
  ]
  for (const response of responses) expect(codesOf(response)).toContain('note pause-outlasts-retention')
})

test.each(
  ['recent', 'both', 'unfinished', 'deleteDone'].flatMap((cleanup) =>
    ['a running job', 'a dead job', 'an idle queue', 'a group', 'a recent acknowledgement'].map((one) => [
      cleanup,
      one,
    ]),
  ),
)('with an archive, %s and %s, a new queue warns of the finished jobs that it repeats', (cleanup, holder) => {
  const call = (method: string, path: string, body?: object) => rig.http(method, `topics/jobs${path}`, body)
  const receive = (queue: string, query = '') => call('POST', `/queues/${queue}/receive?wait=1s${query}`).records
  const deleteDone = cleanup === 'deleteDone'
  call('PUT', '', { partitions: 1, config: { archive: 'copy', ...(!deleteDone && { keep: cleanup }) } })
  call('PUT', '/queues/q', { deleteDone, leaseMs: 600_000 })
  if (holder === 'an idle queue') call('PUT', '/queues/idle', { deleteDone })
  if (holder === 'a group')
    rig.http('PUT', 'groups/g/offsets', { offsets: [{ topic: 'jobs', partition: 0, nextOffset: 0 }] })
  call('POST', '/records', Array(9).fill({ value: 1 }))
  const receipts = [receive('q', '&limit=1')[0].receipt]
  if (holder === 'a dead job') call('POST', '/queues/q/nack', { receipts, dead: true })
  else if (holder !== 'a running job') call('POST', '/queues/q/ack', { receipts })
  expect(receive('q', '&limit=9&ack=now')).toHaveLength(8)
  if (holder !== 'a recent acknowledgement') rig.pass(35_000)

  const [plan, created] = ['?dryRun=true', ''].map((query) => call('PUT', `/queues/new${query}`, { from: 'earliest' }))
  expect(receive('new', '&limit=9')).toHaveLength(9)
  for (const { warnings } of [plan, created]) expect(warnings?.join()).toMatch(/finished jobs.*purge queue "new"/)
  // `--strict` has always allowed a further queue.
  expect(plan.effects.filter(({ kind }: Effect) => kind !== 'note')).toEqual([])
  expect(codesOf(call('PUT', '/queues/late', { from: 'latest' }))).not.toContain('note backlog')
  expect(receive('late')).toEqual([])
})

test.each([
  [0, ['note skipped-records', 'note records-missed']],
  [1, ['note skipped-records', 'note backlog', 'note records-missed']],
])('a new queue that skips archived jobs and gets %d others warns only of what happens', (waiting, codes) => {
  rig.http('PUT', 'topics/jobs', { partitions: 2, config: { archive: 'copy', keep: 'unfinished' } })
  rig.http('PUT', 'topics/jobs/queues/q')
  rig.http('POST', 'topics/jobs/partitions/0/records', Array(3).fill({ value: 1, tags: ['a'] }))
  rig.http('POST', `topics/jobs/queues/q/receive?limit=${3 - waiting}&wait=1s&ack=now`)
  rig.pass(35_000)
  expect(codesOf(rig.http('PUT', 'topics/jobs/queues/new', { tags: ['a'] }))).toEqual(codes)
  expect(rig.http('POST', 'topics/jobs/queues/new/receive?limit=9&wait=1s').records).toHaveLength(waiting)
})

test('a new queue gets no warning about the archive on a topic without one, or without records', () => {
  settle(2, 'ack')
  rig.http('PUT', 'topics/empty', { config: { archive: 'copy' } })
  expect(codesOf(rig.http('PUT', 'topics/empty/queues/new'))).toEqual([])
  expect(codesOf(rig.http('PUT', 'topics/t/queues/new', { from: 'earliest' }))).toEqual(['note second-queue'])
})

test('adding partitions warns that Kafka consumers can skip their first records', () => {
  rig.write('t', ['a'])
  rig.pass(100)
  expect(codesOf(rig.http('POST', 'topics/t/partitions', { count: 2 }))).toContain('note kafka-late-discovery')
})

test('a purge warns of the unfinished final jobs that it drops, whether or not they were delivered', () => {
  const batch = { topic: 't', queue: 'q', results: 'r', id: 'b', count: 1, deadlineMs: 1_000 }
  const purge = (query = '?dryRun=true') => rig.http('POST', `topics/t/queues/q/purge${query}`).warnings
  expect(purge()).toBeUndefined()
  settle(4, 'ack')
  rig.http(
    'POST',
    'topics/t/records',
    Array(3).fill({ key: 'k', value: 1, headers: { 'naru-job-after': JSON.stringify(batch) } }),
  )
  expect(purge()).toEqual([expect.stringContaining('final jobs of batches (3)')])
  settle(1, 'postpone', { delayMs: 60_000 })
  settle(1, 'ack')
  expect(purge('')).toEqual([expect.stringContaining('final jobs of batches (2)')])
  expect(purge()).toBeUndefined()
})

test('a purge warns of the delayed records that it leaves', () => {
  rig.http('POST', 'topics/t/records?delay=1h', [{ value: 1 }])
  rig.pass(60_000)
  expect(codesOf(rig.http('POST', 'topics/t/queues/q/purge'))).toEqual(['note delayed-records'])
})

test('a purge surveys the brokers only in a dry run', () => {
  using collect = spyOn(UseSurvey.prototype, 'collect')
  expect(codesOf(rig.http('POST', 'topics/t/queues/q/purge?dryRun=true'))).toEqual(['deletes unfinished-work'])
  expect(codesOf(rig.http('POST', 'topics/t/queues/q/purge'))).toEqual([])
  expect(collect).toHaveBeenCalledTimes(1)
})

test('a new push queue warns of the history that it sends', () => {
  alter({ retentionMs: -1 })
  const create = (from: string) =>
    codesOf(rig.http('PUT', `topics/t/queues/${from}`, { from, paused: true, push: { url: 'http://127.0.0.1/' } }))
  expect([create('earliest'), create('latest')]).toEqual([['note backlog'], []])
})

test('further tags warn of skipped records, and deleting a queue of the end of its hold', () => {
  const retag = (...tags: string[]) => codesOf(rig.http('PUT', 'topics/t/queues/tagged', { tags }))
  expect([retag('a'), retag('a', 'b')]).toEqual([[], ['note skipped-records']])
  alter({ keep: 'both' })
  expect(codesOf(rig.http('DELETE', 'topics/t/queues/q'))).toContain('note hold-ends')
})

test('a resize warns of a hole only under retentionBytes', () => {
  const resize = () => codesOf(rig.http('POST', 'topics/t/resize?dryRun=true', { count: 2 }))
  expect(resize()).not.toContain('note history-gap')
  alter({ retentionBytes: 1 << 30 })
  expect(resize()).toContain('note history-gap')
})

test('a CSV file that becomes one record gets a warning, unless the request names the format', () => {
  const post = (query: string) =>
    rig.http('POST', `topics/t/records${query}`, 1, { 'content-type': 'text/csv' }).warnings
  expect([post(''), post('?format=raw')]).toMatchObject([[{ code: 'csv-unsplit' }], undefined])
})

test.each([
  [0, true],
  [4, false],
])('a Kafka client that deletes four jobs, of which %d are finished, is reported: %p', (finished, isReported) => {
  if (finished > 0) settle(finished, 'ack')
  rig.send('DeleteRecords', { topics: [{ name: 't', partitions: [{ partitionIndex: 0, offset: 4 }] }] })
  expect(rig.complaints.includes('harmful-change')).toBe(isReported)
})

test('deleting the native queue of an SQS queue warns, and CreateQueue delivers no message again', () => {
  const { QueueUrl } = rig.sqs('CreateQueue', { QueueName: 's' })
  rig.sqs('SendMessage', { QueueUrl, MessageBody: 'a' })
  const [{ ReceiptHandle }] = rig.sqs('ReceiveMessage', { QueueUrl, WaitTimeSeconds: 1 }).Messages
  rig.sqs('DeleteMessage', { QueueUrl, ReceiptHandle })
  expect(codesOf(rig.http('DELETE', 'topics/s/queues/s'))).toContain('stops sqs-receivers')
  rig.sqs('CreateQueue', { QueueName: 's' })
  expect(rig.sqs('ReceiveMessage', { QueueUrl, WaitTimeSeconds: 1 }).ok).toBe(false)
})

test('deleting the topic of an SQS dead-letter queue warns that dead letters become unreachable', () => {
  rig.sqs('CreateQueue', { QueueName: 'dead' })
  const RedrivePolicy = JSON.stringify({
    deadLetterTargetArn: 'arn:aws:sqs:eu-west-1:000000000000:dead',
    maxReceiveCount: 1,
  })
  rig.sqs('CreateQueue', { QueueName: 's', Attributes: { RedrivePolicy } })
  expect(codesOf(rig.http('DELETE', 'topics/dead'))).toContain('stops sqs-dead-letters')
})

const harmsOf = (plan: { effects?: Effect[] }) => codesOf(plan).filter((code) => !code.startsWith('note'))

test.each([
  [{ keep: 'recent' }, { cleanup: 'compact' }],
  [{ keep: 'both' }, { keep: 'recent' }],
])('changing an empty topic from %j to %j warns of the later jobs of its queue', (before, after) => {
  rig.http('PUT', 'topics/empty', { config: before })
  rig.http('PUT', 'topics/empty/queues/q')
  expect(harmsOf(rig.http('PATCH', 'topics/empty', { config: after }))).toEqual(['deletes unfinished-work'])
})

test('a manifest that renames a queue needs from, unless the new queue has other jobs', () => {
  settle(4, 'ack')
  const plan = (settings: object) => () =>
    rig.planManifest('t', (all) => declare('queue', 'new', settings)(all).filter(({ name }) => name !== 'q'))
  expect(plan({})).toThrow('repeat jobs that another queue has finished')
  expect([{ from: 'latest' }, { tags: ['other'] }].map((settings) => harmsOf(plan(settings)()))).toEqual([[], []])
})

test('apply and the API warn that a compacted topic refuses a webhook without its keyPointer', () => {
  alter({ cleanup: 'compact' })
  expect(harmsOf(rig.http('PUT', 'topics/t/webhooks/w', { keyPointer: '/id' }))).toEqual([])
  expect(harmsOf(rig.http('PUT', 'topics/t/webhooks/w', { ratePerS: 5 }))).toEqual([])
  const plans = [
    rig.planManifest('t', declare('webhook', 'w', { keyPointer: null })),
    rig.http('PUT', 'topics/t/webhooks/w', { keyPointer: null }),
  ]
  for (const plan of plans) expect(harmsOf(plan)).toEqual(['stops key-required'])
})

test('apply knows that a new queue turns on the default of keep', () => {
  rig = new FrontEndRig({
    topicDefaults: { partitions: 1, replicationFactor: 1, config: {}, queueKeep: 'both' },
  }).start()
  rig.create('t', 1, { cleanup: 'compact' })
  expect(harmsOf(rig.planManifest('t', declare('queue', 'q', {})))).toEqual([])
})

test('apply says that wider tags give the workers further records', () => {
  rig.http('PUT', 'topics/t/queues/q', { tags: ['a'] })
  expect(rig.planManifest('t', declare('queue', 'q', { tags: [] })).warnings.join()).toContain(
    'will receive every record',
  )
})

test('a plan names the archive that a retirement deletes, and the keys that an index would miss', () => {
  alter({ archive: 'copy', segmentMs: 1_000, retentionBytes: 0 })
  rig.pass(60_000)
  rig.http('POST', 'topics/t/partitions', { count: 2 })
  expect(codesOf(rig.http('POST', 'topics/t/partitions/0/retire?dryRun=true', { afterMs: 1_000 }))).toContain(
    'deletes archived-records',
  )
  alter({ archive: 'off', retentionMs: -1, retentionBytes: -1 })
  expect(codesOf(alter({ keyIndex: 'on' }, '?dryRun=true'))).toEqual(
    expect.arrayContaining(['note keys-archived', 'note keys-misplaced']),
  )
})

test('growing and a size limit are harmful only if the topic has records that they affect', () => {
  const grow = () => rig.http('POST', 'topics/plain/partitions?dryRun=true', { count: 2 })
  const limit = (retentionBytes: number) =>
    rig.http('PATCH', 'topics/plain?dryRun=true', { config: { retentionBytes } })
  rig.create('plain')
  expect(harmsOf(grow())).toEqual([])
  rig.http('POST', 'topics/plain/records', [{ value: 1 }])
  expect([grow(), limit(100 * 2 ** 30), limit(1)].map(harmsOf)).toEqual([
    ['reorders keys-move'],
    [],
    ['deletes older-records'],
  ])
  expect(grow().warnings.join()).not.toContain('resize')
})

test('the plan of a purge counts the jobs for a caller who may see them', () => {
  const plan = () => rig.http('POST', 'topics/t/queues/q/purge?dryRun=true').effects[0].message
  expect(plan()).toContain('(up to 4)')
  rig.serve([{ actions: ['alter'], topics: ['t'] }])
  expect(plan()).not.toContain('4')
})

test('each step of a manifest sees the queues that the earlier steps leave', () => {
  const prune = (added: string) => (all: Parameters<ReturnType<typeof declare>>[0]) =>
    declare('queue', added, {})(all).filter(({ name }) => name !== 'q' && name !== 'second')
  rig.http('PUT', 'topics/t/queues/deleting', { deleteDone: true })
  expect(harmsOf(rig.planManifest('t', prune('new'), { prune: true }))).not.toContain('deletes finished-records')
  rig.http('PUT', 'topics/t/queues/second')
  expect(harmsOf(rig.planManifest('t', prune('deleting'), { prune: true }))).toContain('deletes finished-records')
})

test('removing an ordinary push header or replacing a credential is harmless', () => {
  const put = (headers: object) =>
    harmsOf(rig.http('PUT', 'topics/t/queues/p', { from: 'earliest', push: { url: 'http://127.0.0.1/', headers } }))
  put({ Authorization: 'a', 'X-Routing-Key': 'b' })
  expect([put({ 'X-Api-Key': 'a' }), put({})]).toEqual([[], ['stops push-credential-removed']])
})

test.each(['recent', 'both'])(
  'health reports that retention deletes the only copy of a dead job (keep: %s)',
  (keep) => {
    alter({ keep })
    rig.http('PUT', 'topics/dead', { config: { retentionMs: 60_000, segmentMs: 1_000 } })
    rig.http('PUT', 'topics/t/queues/q', { keepDead: false, deadLetter: 'dead' })
    settle(4, 'nack', { dead: true })
    rig.pass(45_000)
    expect(JSON.stringify(health())).toContain('may soon delete the only copies of dead jobs of queue q')
    rig.pass(600_000)
    expect(health()).toMatchObject({ status: 'ok' })
    expect(JSON.stringify(health())).toContain('has deleted the only copies of dead jobs of queue q')
  },
)

const EVENTS = { cloudEvents: { origins: ['*'] } }

test.each([
  [{ tagPointer: '/a' }, { tagPointer: null }, { tags: ['a'] }, ['stops webhook-tags-removed']],
  [{ tagHeader: 'x-a' }, { tagHeader: null }, { tags: ['a'] }, ['stops webhook-tags-removed']],
  [{ tagPointer: '/a' }, { tagPointer: null, tagHeader: 'x-a' }, { tags: ['a'] }, []],
  [{ tagPointer: '/a' }, { tagPointer: null }, { order: 'key' }, []],
  [{ keyPointer: '/a' }, { keyPointer: null }, { order: 'key' }, ['reorders webhook-key-removed']],
  [{ keyPointer: '/a' }, { keyPointer: null }, { tags: ['a'] }, []],
  [{ keyPointer: '/a', tagPointer: '/a' }, { ratePerS: 5 }, { tags: ['a'], order: 'key' }, []],
  [EVENTS, { cloudEvents: null }, { order: 'key' }, ['reorders webhook-key-removed']],
  [{ ...EVENTS, keyPointer: '/a' }, { cloudEvents: null }, { order: 'key' }, ['reorders webhook-key-removed']],
  [{ ...EVENTS, keyPointer: '/a' }, { cloudEvents: null, keyPointer: '/data/a' }, { order: 'key' }, []],
  [EVENTS, { cloudEvents: null, keyPointer: '/partitionkey' }, { order: 'key' }, []],
  [{ ...EVENTS, tagPointer: '/a' }, { cloudEvents: null }, { tags: ['a'] }, ['stops webhook-tags-removed']],
  [{ ...EVENTS, tagPointer: '/a' }, { cloudEvents: null, tagPointer: '/data/a' }, { tags: ['a'] }, []],
  [{ ...EVENTS, tagHeader: 'x-a' }, { cloudEvents: null }, { tags: ['a'] }, []],
  [{ ...EVENTS, keyPointer: '/a', tagPointer: '/a' }, { ratePerS: 5 }, { tags: ['a'], order: 'key' }, []],
  [{}, { ratePerS: 5 }, { tags: ['a'], order: 'key' }, []],
])('changing a webhook with %j by %j beside a queue with %j has the harms %j', (before, change, queue, harms) => {
  rig.http('PUT', 'topics/t/queues/fed', queue)
  expect(harmsOf(rig.http('PUT', 'topics/t/webhooks/w', before))).toEqual([])
  const edit = declare('webhook', 'w', change)
  expect(harmsOf(rig.planManifest('t', edit))).toEqual(harms)
  const withPlainQueue = (all) => declare('queue', 'fed', { tags: [], order: 'none' })(edit(all))
  expect(harmsOf(rig.planManifest('t', withPlainQueue)).join()).not.toContain('webhook')
  expect(harmsOf(rig.http('PUT', 'topics/t/webhooks/w', change))).toEqual(harms)
})

test('health gives deleted offsets as an upper bound of the lost jobs, because one may be a transaction marker', () => {
  settle(4, 'ack')
  const { transaction } = rig.http('POST', 'transactions', {})
  rig.http('POST', `topics/t/records?transaction=${transaction}`, { value: 1 })
  rig.http('POST', `transactions/${transaction}/commit`)
  rig.pass(1_000)
  rig.run(rig.broker.trim('t', 0, 6))
  rig.pass(40_000)
  rig.restart(2 * 3_600_000).pass(60_000)
  expect(JSON.stringify(health())).toContain('lost waiting jobs to deletion (most recently up to 2 in partition 0)')
})
