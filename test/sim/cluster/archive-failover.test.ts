// Three brokers share an archive, and one of them crashes at an object storage call while records are uploaded,
// trimmed, deleted or restored. Another broker must continue the work. No record may be lost, and the archive must end
// up with exactly one copy of each record and no orphaned objects.

import { expect, test } from 'bun:test'
import type { Broker } from '../../../src/core/broker/index.ts'
import type { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { TopicCommand } from '../../../src/core/cluster/metadata/index.ts'
import { ArchiveRig } from '../../core/services/archive/archive-rig.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  drainFetchSession,
  buildIdempotencyKey,
} from '../../support/broker-rig.ts'
import { type ArchiveCall, SimArchive } from '../archive.ts'
import { ClusterSimulation } from './cluster.ts'
import { generateClusterSwarmConfig } from './swarm.ts'

const DAY_MS = 25 * 60 * 60_000
const ARCHIVED_TOPIC_CONFIG = { archive: 'copy', segmentBytes: 64 * 1024, retentionBytes: 0 } as const
/** Number of test records that fill one segment. */
const RECORDS_PER_SEGMENT = 8
const TRIM_OFFSET = RECORDS_PER_SEGMENT + 3

class ArchivedCluster {
  readonly objects: Map<string, Uint8Array>
  readonly cluster: ClusterSimulation
  calls = 0
  /** Number of the archive call at which the calling broker crashes, before it receives the response. */
  dieAt = Infinity
  died: { readonly nodeId: number; readonly call: ArchiveCall } | null = null

  constructor(objects = new Map<string, Uint8Array>()) {
    this.objects = objects
    const drawn = generateClusterSwarmConfig(1)
    const shape = { ...drawn.shape, isJournaled: false, isLazy: false }
    this.cluster = new ClusterSimulation(
      { ...drawn, brokers: 3, shape, faults: new Map() },
      {
        archive: (nodeId, clock) => {
          const archive = new SimArchive(() => clock, this.objects)
          archive.onCall = (call) => this.#called(nodeId, call)
          return archive
        },
      },
    )
    this.cluster.form()
    const { brokers } = this.cluster
    this.cluster.until('all brokers are voters', 60_000, () =>
      brokers.every(({ life }) => life!.broker!.member.voters.length === 3),
    )
  }

  #called(nodeId: number, call: ArchiveCall): void {
    if (++this.calls !== this.dieAt) return
    this.died = { nodeId, call }
    this.cluster.world.after(0, () => this.cluster.brokerOf(nodeId)!.end(null))
  }

  /** Runs a request on a ready broker, and retries on another broker if the first one crashes. */
  #ask<T>(run: (broker: Broker) => T | Promise<T>): T {
    for (;;) {
      const life = this.cluster.ready()[0].life!
      const ended = new Promise<null>((resolve) => void life.onEnd(() => resolve(null)))
      const answer = this.cluster.finish(Promise.race([ended, Promise.resolve(run(life.broker!))]))
      if (answer !== null) return answer
    }
  }

  /** Retries a request until `isDone` accepts the response. */
  #insist<T>(run: (broker: Broker) => T | Promise<T>, isDone: (answer: T) => boolean): void {
    while (!isDone(this.#ask(run))) this.cluster.pass(500)
  }

  submit(command: TopicCommand): void {
    this.#insist(
      (broker) => broker.submit(command),
      ({ kind }) => ['created', 'exists', 'deleted', 'unknown-topic'].includes(kind),
    )
  }

  fill(topic: string, segments: number): string[] {
    const values = Array.from(
      { length: segments * RECORDS_PER_SEGMENT },
      (_, i) => `${topic} ${i} ${'x'.repeat(8_000)}`,
    )
    for (const value of values) {
      const request = buildProduceRequest(topic, { idempotency: buildIdempotencyKey(value), timeoutMs: 5_000 })
      this.#insist(
        async (broker) => {
          const session = await broker.openProduce(request)
          if (!(session instanceof ProduceSession)) return false
          addRecordsToSession(session, [value])
          return (await session.finish()).refusal === null
        },
        (isKept) => isKept,
      )
    }
    return values
  }

  /** Restores the archive of a lost cluster. Retries on another broker if the restoring broker crashes. */
  restore(): void {
    this.#insist(
      (broker) => broker.archives.restore({ takeOver: true, acceptDataLoss: false }),
      (progress) => progress?.state === 'done' || progress?.why === 'is-ours',
    )
  }

  trim(topic: string, beforeOffset: number): void {
    this.#insist(
      (broker) => broker.trim(topic, 0, beforeOffset),
      (answer) => 'logStartOffset' in answer && !('kind' in answer),
    )
  }

  read(topic: string): string[] {
    const read = this.#ask(async (broker) =>
      drainFetchSession((await broker.openFetch(buildFetchRequest(topic))) as FetchSession),
    )
    return (read.get(0) ?? []).map(({ value }) => value)
  }
}

/**
 * Archives one topic, trims one and deletes one, with a crash at archive call `dieAt`. Returns the number of archive
 * calls.
 */
function runArchiveScenario(dieAt: number): number {
  const world = new ArchivedCluster()
  const { cluster, objects } = world
  for (const name of ['kept', 'trimmed', 'gone'])
    world.submit({ kind: 'create-topic', name, partitions: 1, config: { ...ARCHIVED_TOPIC_CONFIG } })
  world.dieAt = dieAt
  const kept = world.fill('kept', 2)
  const trimmed = world.fill('trimmed', 3)
  world.fill('gone', 2)
  cluster.pass(4_000)
  world.trim('trimmed', TRIM_OFFSET)
  world.submit({ kind: 'delete-topic', name: 'gone' })
  cluster.pass(15_000)
  const { calls, died } = world
  if (dieAt !== Infinity) {
    expect(died).not.toBeNull()
    cluster.brokerOf(died!.nodeId)!.start()
  }
  cluster.pass(5_000)
  // The cleanup of an abandoned upload is repeated one day later.
  for (const { disk } of cluster.brokers) disk.clock.wallOffsetMs += DAY_MS
  cluster.pass(25_000)
  const why = `${JSON.stringify(died)} at call ${dieAt}`
  expect(world.read('kept'), why).toEqual(kept)
  expect(world.read('trimmed'), why).toEqual(trimmed.slice(TRIM_OFFSET))
  const names = [...objects.keys()].filter((name) => name.startsWith('topics/'))
  const topics = new Set(names.map((name) => name.split('/')[1]))
  expect(topics, why).toEqual(new Set(['kept', 'trimmed'].map((name) => cluster.image!.topicNamed(name)!.id)))
  const bases = names.map((name) => name.slice(0, name.lastIndexOf('.')))
  expect(new Set(bases).size, `${why}: ${names.join(' ')}`).toBe(bases.length)
  return calls
}

/**
 * Restores the archive of another cluster, with a crash at archive call `dieAt`. Returns the number of archive calls.
 */
function runRestoreScenario(lost: ReadonlyMap<string, Uint8Array>, values: readonly string[], dieAt: number): number {
  const world = new ArchivedCluster(new Map(lost))
  const { cluster } = world
  const before = world.calls
  world.dieAt = before + dieAt
  world.restore()
  const calls = world.calls - before
  const why = `${JSON.stringify(world.died)} at call ${dieAt}`
  if (dieAt !== Infinity) expect(world.died, why).not.toBeNull()
  expect(world.read('t'), why).toEqual([...values])
  if (world.died !== null) cluster.brokerOf(world.died.nodeId)!.start()
  const more = world.fill('t', 2)
  cluster.pass(20_000)
  expect(world.read('t'), why).toEqual([...values, ...more])
  return calls
}

/** Distance between the archive calls at which a crash is tested. */
const CRASH_CALL_STRIDE = Number(process.env['NARU_CALL_STRIDE'] ?? 5)

test('if a broker crashes during an object storage call, another continues archiving without lost records or orphaned objects', () => {
  const calls = runArchiveScenario(Infinity)
  expect(calls).toBeGreaterThan(12)
  for (let dieAt = 1 + (calls % CRASH_CALL_STRIDE); dieAt <= calls; dieAt += CRASH_CALL_STRIDE)
    runArchiveScenario(dieAt)
}, 600_000)

test('if a broker crashes during an archive restore, another broker completes the restore with every archived record', () => {
  const lost = new ArchiveRig().start().create('t', 1, ARCHIVED_TOPIC_CONFIG)
  const values = lost.fillSegments('t', 4)
  lost.pass(3 * 60_000)
  const archived = values.slice(0, lost.localStart('t'))
  const { objects } = lost.archive
  const calls = runRestoreScenario(objects, archived, Infinity)
  expect(calls).toBeGreaterThan(5)
  for (let dieAt = 1 + (calls % CRASH_CALL_STRIDE); dieAt <= calls; dieAt += CRASH_CALL_STRIDE)
    runRestoreScenario(objects, archived, dieAt)
}, 600_000)
