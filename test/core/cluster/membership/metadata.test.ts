// Tests the broker's topic and producer metadata across restarts, snapshots, full disks and corruption. A change must
// be applied to the replicas before it is acknowledged.

import { describe, expect, test } from 'bun:test'
import { Log } from '../../../../src/core/storage/log/index.ts'
import { StartupRefusedError } from '../../../../src/core/cluster/raft-store/index.ts'
import { encodeControlBatch } from '../../../../src/core/cluster/raft/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { addRecordsToSession, BrokerRig } from '../../../support/broker-rig.ts'

const FREQUENT_SNAPSHOTS = { metadataSnapshotBytes: 300 }
/** Returns the topics with their epochs set to zero, because every restart raises them. */
const topicsOf = (rig: BrokerRig) =>
  [...rig.broker.image.topics()].map((topic) => ({
    ...topic,
    partitions: topic.partitions.map((partition) => ({ ...partition, leaderEpoch: 0, partitionEpoch: 0 })),
  }))
const topicNames = (count: number) => Array.from({ length: count }, (_, i) => `t${String(i).padStart(3, '0')}`)
const metadataFiles = (rig: BrokerRig, suffix: string) =>
  rig.disk.list('metadata').filter((name) => name.endsWith(suffix))

/** Writes a metadata log that starts at offset 0, as pre-release builds did. */
async function writePreReleaseLog({ disk }: BrokerRig): Promise<void> {
  const none = { info: () => {}, warn: () => {}, error: () => {} }
  const meter = { counter: () => ({ add: () => {} }), gauge: () => {}, histogram: () => ({ observe: () => {} }) }
  const { clock } = disk
  const commits = new GroupCommit(disk, clock, meter, () => {})
  const config = { segmentBytes: 1 << 20, segmentMs: 1e9, retentionMs: -1, retentionBytes: -1, flush: 'group' } as const
  const log = await Log.open(
    'metadata',
    { ...config, cleanup: 'delete', deleteRetentionMs: 0 },
    { disk, codec: bunCodec, clock, events: none, commits },
    { onDurable: () => {}, onRefused: () => {} },
  )
  log.append(encodeControlBatch({ kind: 'noop' }, 0, 1, bunCodec))
  await log.close()
}

/** Restarts the broker. Returns the message of the startup error, or 'started' if it starts. */
function captureStartError(rig: BrokerRig): string {
  rig.disk = rig.disk.kill()
  try {
    rig.start()
  } catch (error) {
    if (error instanceof StartupRefusedError) return error.message
    throw error
  }
  return 'started'
}

describe('metadata changes', () => {
  test('acknowledges a topic change only after it has taken effect on the partitions', () => {
    const rig = new BrokerRig().start().create('t', 3)
    expect(rig.broker.status).toMatchObject({ topics: 1, partitions: 3 })
    rig.submit({ kind: 'add-partitions', name: 't', count: 5 })
    expect(rig.produce('t', ['a'], { partition: 4 })).toMatchObject({ count: 1 })
    rig.submit({ kind: 'alter-topic', name: 't', config: { recordBytesMax: 1 } })
    expect(rig.produce('t', ['aa']).refusal).toMatchObject({ kind: 'record-too-large' })
  })

  test.each([{}, FREQUENT_SNAPSHOTS])(
    'topic changes survive a restart, a kill and a power loss with options %p',
    (options) => {
      const rig = new BrokerRig(options).start()
      for (const name of topicNames(20)) rig.create(name, 2)
      for (const name of topicNames(20).slice(0, 5)) rig.submit({ kind: 'delete-topic', name })
      rig.submit({ kind: 'alter-topic', name: 't007', config: { retentionMs: 5_000 } })
      rig.submit({ kind: 'add-partitions', name: 't008', count: 4 })
      const { image } = rig.broker
      const picture = topicsOf(rig)
      for (const again of [() => rig.restart(), () => rig.crash(), () => rig.crash(loseAllUnsynced)]) {
        again()
        expect(topicsOf(rig)).toEqual(picture)
        expect([...rig.broker.image.deletions()]).toEqual([...image.deletions()])
        expect(rig.broker.status.partitions).toBe(15 * 2 + 2)
      }
    },
  )

  test('acknowledges and persists 60 concurrent topic creations', () => {
    const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
    const replies = rig.run(
      Promise.all(topicNames(60).map((name) => rig.broker.submit({ kind: 'create-topic', name, partitions: 1 }))),
    )
    expect(replies.map(({ kind }) => kind)).toEqual(topicNames(60).map(() => 'created'))
    expect(rig.restart().broker.image.names).toEqual(topicNames(60))
  })

  test('a stopping broker rejects new metadata changes and completes those in flight', () => {
    const rig = new BrokerRig().start()
    const underWay = rig.broker.submit({ kind: 'create-topic', name: 't', partitions: 4 })
    rig.broker.stopTakingWork()
    const after = rig.broker.submit({ kind: 'create-topic', name: 'u' })
    const closed = rig.broker.close()
    expect(rig.run(after)).toEqual({ kind: 'closing' })
    expect(rig.run(underWay).kind).toBe('created')
    rig.run(closed)
    rig.disk = rig.disk.kill()
    expect(rig.start().broker.image.names).toEqual(['t'])
  })
})

describe('metadata snapshots', () => {
  test('retains two metadata snapshots and deletes the log segments before them', () => {
    const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
    for (const name of topicNames(40)) rig.create(name)
    rig.pass(100)
    expect(metadataFiles(rig, '.snapshot')).toHaveLength(2)
    rig.restart()
    expect(rig.broker.image.names).toEqual(topicNames(40))
    expect(metadataFiles(rig, '.log').length).toBeLessThanOrEqual(2)
  })

  test('closing the broker waits for a metadata snapshot in progress', () => {
    for (let afterMs = 0; afterMs < 2; afterMs += 0.1) {
      const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
      for (const name of topicNames(4)) void rig.broker.submit({ kind: 'create-topic', name })
      rig.pass(afterMs)
      rig.run(rig.broker.close())
      const before = rig.disk.calls
      rig.pass(1_000)
      expect(rig.disk.calls).toBe(before)
    }
  })

  test('recovers from the previous snapshot and the log if the newest snapshot is corrupt', () => {
    const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
    for (const name of topicNames(40)) rig.create(name)
    rig.run(rig.broker.close())
    const newest = metadataFiles(rig, '.snapshot').at(-1)!
    rig.disk.flip(`metadata/${newest}`, 40, 1)
    rig.disk = rig.disk.kill()
    expect(rig.start().broker.image.names).toEqual(topicNames(40))
    expect(rig.complaints).toContain('snapshot-damaged')
    for (const name of topicNames(60).slice(40)) rig.create(name)
    rig.pass(100)
    expect(metadataFiles(rig, '.snapshot')).toHaveLength(2)
    expect(rig.restart().broker.image.names).toEqual(topicNames(60))
  })

  test('refuses to start if all snapshots are corrupt and the log segments that they cover have been deleted', () => {
    const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
    for (const name of topicNames(40)) rig.create(name)
    rig.run(rig.broker.close())
    for (const name of metadataFiles(rig, '.snapshot')) rig.disk.flip(`metadata/${name}`, 40, 1)
    expect(captureStartError(rig)).toMatch(
      /no snapshot .* can be read, and the log entries that it replaced have been deleted; if the cluster has other brokers, .* rejoin --as-new\. Restore a backup only if/,
    )
  })

  test('refuses to start if the metadata log is corrupt', () => {
    const rig = new BrokerRig().start()
    for (const name of topicNames(10)) rig.create(name)
    rig.run(rig.broker.close())
    const [log] = metadataFiles(rig, '.log')
    rig.disk.flip(`metadata/${log}`, 700, 3)
    expect(captureStartError(rig)).toMatch(/cannot be read at offset \d+/)
  })
})

describe('the Raft vote file', () => {
  const VOTE = 'metadata/vote'
  function lived(): BrokerRig {
    const rig = new BrokerRig().start()
    for (const name of topicNames(3)) rig.create(name)
    rig.run(rig.broker.close())
    return rig
  }

  test.each([0, 4096])(
    'the broker repairs a corrupt copy of its Raft vote (at file offset %i) from the second copy',
    (at) => {
      const rig = lived()
      rig.disk.flip(VOTE, at + 9, 1)
      rig.disk = rig.disk.kill()
      expect(rig.start().broker.image.names).toEqual(topicNames(3))
      expect(rig.complaints).toContain('vote-copy-restored')
      rig.complaints.length = 0
      rig.restart()
      expect(rig.complaints).toEqual([])
    },
  )

  test('refuses to start if both copies of the vote are corrupt', () => {
    const rig = lived()
    for (const at of [9, 4096 + 9]) rig.disk.flip(VOTE, at, 1)
    expect(captureStartError(rig)).toMatch(/the vote file in metadata is corrupt .*naru rejoin --as-new/)
  })

  test('refuses to start on a pre-release data directory that has no vote file', () => {
    const rig = new BrokerRig().start()
    rig.run(rig.broker.close())
    for (const name of rig.disk.list('metadata')) rig.disk.remove(`metadata/${name}`)
    rig.disk = rig.disk.kill()
    rig.run(writePreReleaseLog(rig))
    expect(captureStartError(rig)).toMatch(
      /written by an unsupported pre-release build: start with an empty data directory/,
    )
  })

  test('refuses to start if the vote file is missing', () => {
    const rig = lived()
    rig.disk.remove(VOTE)
    expect(captureStartError(rig)).toMatch(/the vote file in metadata is missing; .*naru rejoin --as-new/)
  })
})

describe('metadata on a full disk', () => {
  test('if disk space is low, the broker rejects new topics, partitions and records, but allows reads, topic changes and deletions', () => {
    const rig = new BrokerRig().start().create('t').create('u')
    rig.produce('t', ['a'])
    rig.produce('u', ['x'.repeat(100_000)])
    rig.fill()
    rig.disk.totalBytes += 2_000
    rig.pass(1_500)
    expect(rig.broker.status.disk.isLow).toBe(true)
    expect(rig.submit({ kind: 'create-topic', name: 'v' })).toBe('no-space')
    expect(rig.submit({ kind: 'add-partitions', name: 't', count: 3 })).toBe('no-space')
    expect(rig.submit({ kind: 'create-topic', name: 't' })).toBe('exists')
    expect(rig.submit({ kind: 'alter-topic', name: 't', config: { retentionMs: 9_000 } })).toBe('altered')
    expect(rig.tryOpen('new')).toMatchObject({ kind: 'disk-low' })
    expect(rig.produce('t', ['b']).refusal).toMatchObject({ kind: 'disk-low' })
    expect(rig.values('t')).toEqual(['a'])
    expect(rig.submit({ kind: 'delete-topic', name: 'u' })).toBe('deleted')
    rig.makeRoom()
    expect(rig.produce('t', ['b']).refusal).toBeNull()
    expect(rig.submit({ kind: 'create-topic', name: 'v' })).toBe('created')
    expect(rig.halts).toEqual([])
  })

  test('if the disk is completely full, alter-topic is rejected and the metadata image is unchanged', () => {
    const rig = new BrokerRig().start().create('t')
    rig.fill()
    expect(rig.submit({ kind: 'alter-topic', name: 't', config: { retentionMs: 9_000 } })).toBe('no-space')
    expect(rig.broker.image.topicNamed('t')!.config).toEqual({ inherited: {} })
    rig.makeRoom()
    expect(rig.submit({ kind: 'alter-topic', name: 't', config: { retentionMs: 9_000 } })).toBe('altered')
    expect(rig.crash().broker.image.topicNamed('t')!.config).toEqual({ retentionMs: 9_000, inherited: {} })
    expect(rig.halts).toEqual([])
  })

  test('a streaming produce that runs out of disk space reports the records stored before the error', () => {
    const rig = new BrokerRig().start().create('t')
    const session = rig.open('t', { streaming: true })
    addRecordsToSession(session, ['a', 'b'])
    session.flush()
    rig.run(session.drained())
    rig.fill()
    rig.pass(1_500)
    addRecordsToSession(session, ['c'])
    session.flush()
    addRecordsToSession(session, ['d'])
    const outcome = rig.run(session.finish())
    expect(outcome).toMatchObject({ count: 2, firstUnaccepted: 2, refusal: { kind: 'disk-low' } })
    expect(rig.values('t')).toEqual(['a', 'b'])
  })

  test('opens the partitions of a new topic once disk space becomes available', () => {
    const rig = new BrokerRig().start().create('t')
    rig.produce('t', ['a'])
    // Leaves space for the metadata record but not for the partition files. The broker has not detected low disk space
    // yet.
    rig.fill()
    rig.disk.totalBytes += 1_200
    expect(rig.submit({ kind: 'create-topic', name: 'u', partitions: 8 })).toBe('created')
    expect(rig.broker.routeOf('u')).toEqual({ kind: 'loading' })
    expect(rig.tryOpen('u')).toEqual({ kind: 'loading' })
    rig.restart()
    expect(rig.values('t')).toEqual(['a'])
    rig.makeRoom()
    expect(rig.partitionsOf('u')).toBe(8)
    expect(rig.produce('u', ['b'])).toMatchObject({ count: 1, refusal: null })
    expect(rig.halts).toEqual([])
    expect(rig.complaints).toContain('topic-not-opened')
  })

  test('opens existing empty partitions on a nearly full disk', () => {
    const rig = new BrokerRig().start().create('t', 5)
    rig.disk = rig.disk.powerLoss(loseAllUnsynced)
    rig.fill()
    rig.disk.totalBytes += 600
    rig.start()
    expect(rig.partitionsOf('t')).toBe(5)
    expect(rig.complaints).not.toContain('topic-not-opened')
  })

  test('deletes a topic that could not be opened for lack of disk space', () => {
    const rig = new BrokerRig().start()
    rig.fill()
    rig.disk.totalBytes += 600
    expect(rig.submit({ kind: 'create-topic', name: 'u', partitions: 8 })).toBe('created')
    expect(rig.submit({ kind: 'delete-topic', name: 'u' })).toBe('deleted')
    rig.makeRoom()
    expect(rig.disk.list('topics')).toEqual([])
    expect(rig.broker.status).toMatchObject({ topics: 0, partitions: 0 })
  })
})

describe('producer id allocation', () => {
  test('never allocates a producer id twice, across concurrent requests, restarts and crashes', () => {
    const rig = new BrokerRig().start()
    const given: number[] = []
    for (const again of [() => rig.restart(), () => rig.crash(loseAllUnsynced), () => rig.crash()]) {
      const replies = rig.run(Promise.all(Array.from({ length: 1_500 }, () => rig.broker.newProducer())))
      for (const reply of replies) given.push('producerId' in reply ? reply.producerId : -1)
      again()
    }
    expect(new Set(given).size).toBe(4_500)
    expect(Math.min(...given)).toBeGreaterThan(0)
  })

  test('rejects a producer id request if the disk is full or the broker is stopping', () => {
    const rig = new BrokerRig().start()
    rig.fill()
    expect(rig.run(rig.broker.newProducer())).toEqual({ kind: 'no-space' })
    rig.makeRoom()
    expect(rig.run(rig.broker.newProducer())).toMatchObject({ producerEpoch: 0 })
    rig.broker.stopTakingWork()
    expect(rig.run(rig.broker.newProducer())).toEqual({ kind: 'closing' })
  })
})

test('every restart raises the leader epoch', () => {
  const rig = new BrokerRig(FREQUENT_SNAPSHOTS).start()
  const epochs = [rig.broker.status.leaderEpoch]
  for (const name of topicNames(12)) {
    rig.create(name)
    epochs.push(rig.crash(loseAllUnsynced).broker.status.leaderEpoch)
  }
  expect(new Set(epochs).size).toBe(epochs.length)
  expect(epochs).toEqual([...epochs].sort((a, b) => a - b))
})

describe('broker housekeeping', () => {
  test('time-based retention deletes expired records in every partition of a topic', () => {
    const config = { retentionMs: 60_000, segmentMs: 5_000 }
    const rig = new BrokerRig().start().create('t', 7, config)
    for (let partition = 0; partition < 7; partition++) rig.produce('t', ['old'], { partition })
    rig.pass(30_000)
    expect(rig.values('t')).toHaveLength(7)
    rig.pass(60_000)
    expect(rig.values('t')).toEqual([])
    expect(rig.produce('t', ['new'], { partition: 3 }).partitions).toMatchObject([{ baseOffset: 1 }])
  })

  test('retention frees a full disk so that produce requests succeed again', () => {
    const rig = new BrokerRig().start().create('t', 1, { segmentBytes: 65_536, retentionMs: 60_000, segmentMs: 5_000 })
    for (let i = 0; i < 20; i++) rig.produce('t', ['x'.repeat(20_000)])
    rig.fill()
    rig.pass(1_500)
    expect(rig.produce('t', ['a']).refusal).toMatchObject({ kind: 'disk-low' })
    rig.pass(90_000)
    expect(rig.halts).toEqual([])
    expect(rig.produce('t', ['a']).refusal).toBeNull()
  })
})
