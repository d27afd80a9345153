// Filtered readers on every broker follow a partition while its leader fails repeatedly.

import { expect, test } from 'bun:test'
import { type CursorEntry, lastReadEpoch } from '../../../src/core/data/contracts/index.ts'
import { FetchSession, skipHintOf } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  decodeBatchRecords,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import { loseAllUnsynced } from '../disk.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

class KeyReader {
  readonly offsets: number[] = []
  #session: FetchSession | null = null

  constructor(
    readonly cluster: ClusterSimulation,
    readonly nodeId: number,
    readonly key: string,
    readonly isNearest: boolean,
  ) {
    this.connect([])
  }

  /** The cursor that a heartbeat would carry. */
  get cursor(): CursorEntry[] {
    this.#session!.skipExcluded()
    return this.#session!.positions.map((position) => {
      const { reader, offset } = position
      return { topicId: reader.topicId, partition: reader.partition, offset, epoch: lastReadEpoch(position) }
    })
  }

  connect(entries: CursorEntry[]): void {
    const { cluster, isNearest } = this
    const dispatch = { keys: new Set([this.key]), tags: null }
    const request = buildFetchRequest('t', {
      start: { kind: 'cursor', entries },
      isStanding: true,
      isNearest,
      dispatch,
      skipHint: skipHintOf(dispatch),
    })
    const session = cluster.finish(cluster.brokerOf(this.nodeId)!.life!.broker!.openFetch(request))
    if (!(session instanceof FetchSession)) throw new Error(session.kind)
    this.#session = session
    void this.#follow(session)
  }

  async #follow(session: FetchSession): Promise<void> {
    while (session.positions.every(({ problem }) => problem === null)) {
      const read = await session.next(10_000)
      if (read === null && (await session.wait(Infinity)) !== 'advanced') return
      if (read === null) continue
      for (const { key, offset } of decodeBatchRecords(read.bytes, read.position.offset))
        if (key === this.key) this.offsets.push(offset)
      session.advance(read.position, { nextOffset: read.nextOffset, corruptUntilOffset: -1 })
    }
  }
}

test.each([1, 2])(
  'filtered readers receive what a plain scan gives across failovers (seed %d)',
  (seed) => {
    const cluster = new ClusterSimulation({ ...generateClusterSwarmConfig(seed), brokers: 3, faults: new Map() }, {})
    cluster.form()
    cluster.finish(
      cluster.brokers[0].life!.broker!.submit({ kind: 'create-topic', name: 't', partitions: 1, replicationFactor: 3 }),
    )
    cluster.pass(1_000)
    const partition = () => cluster.image?.topicNamed('t')?.partitions[0]
    const produce = (nodeId: number, keys: string): void => {
      const request = buildProduceRequest('t', { partition: 0 })
      const session = cluster.finish(Promise.resolve(cluster.brokerOf(nodeId)!.life!.broker!.openProduce(request)))
      if (!(session instanceof ProduceSession)) throw new Error(session.kind)
      addRecordsToSession(
        session,
        keys.split('').map((key) => ({ key, value: key })),
      )
      cluster.finish(session.finish())
    }
    produce(1, 'abc')
    cluster.pass(1_000)
    const readers = [1, 2, 3].flatMap((nodeId) =>
      ['a', 'b', 'c'].flatMap((key) =>
        [false, true].map((isNearest) => new KeyReader(cluster, nodeId, key, isNearest)),
      ),
    )
    for (let round = 0; round < 3; round++) {
      const leader = partition()!.leader!
      produce(leader, 'aaaaaaaaaaaaab')
      const cut = readers.filter(({ nodeId }) => nodeId === leader).map((reader) => ({ reader, cursor: reader.cursor }))
      cluster.brokerOf(leader)!.end(loseAllUnsynced)
      cluster.until('another broker leads', 60_000, () => (partition()?.leader ?? leader) !== leader)
      cluster.pass(1_000)
      produce(partition()!.leader!, 'ba')
      cluster.brokerOf(leader)!.start()
      cluster.until('all replicas are in sync', 60_000, () => partition()?.isr.length === 3)
      cluster.pass(1_000)
      for (const { reader, cursor } of cut) reader.connect(cursor)
    }
    produce(1, 'abc')
    cluster.pass(3_000)
    const session = cluster.finish(cluster.brokers[0].life!.broker!.openFetch(buildFetchRequest('t'))) as FetchSession
    const scanned = cluster.finish(drainFetchSession(session)).get(0)!
    expect(scanned).toHaveLength(54)
    for (const reader of readers)
      expect(reader.offsets).toEqual(scanned.filter(({ key }) => key === reader.key).map(({ offset }) => offset))
    // The first leader did not write the last record, so a running dispatcher must not accept this cursor.
    for (const reader of readers.filter(({ isNearest }) => !isNearest))
      expect(() => reader.connect([{ ...reader.cursor[0], epoch: 0 }])).toThrow('diverged')
  },
  TEST_TIMEOUT_MS,
)

test('filtered reads skip records, and agree with scans of every topic during faults', () => {
  const options = { filters: true, alone: true, transactions: true }
  const cluster = new ClusterSimulation({ ...generateClusterSwarmConfig(2, options), troubleMs: 2_000 }, options)
  cluster.run()
  expect(cluster.filters!.skippedCount).toBeGreaterThan(0)
  expect(cluster.filters!.history.comparedCount).toBeGreaterThan(0)
  expect(cluster.filters!.startTimes.checkedCount).toBeGreaterThan(0)
})
