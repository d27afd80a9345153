// Flips a bit in each kind of broker file after a clean stop, a kill or a power loss. The next start must either fail
// with recovery advice, or serve correct data:
//
// - No record is returned with different contents.
// - Every lost record is reported as corruption.
// - No acknowledged offset is assigned again.
// - Topics, groups and producer state are unchanged, unless their partition reports corruption.
//
// The same must hold if the broker crashes during that start, or if the device cannot read a sector or a file's tail.
//
//   NARU_FLIPS=2000 bun test test/sim/broker/flipped-bits.test.ts     sets the number of flips per kind of file

import { describe, expect, test } from 'bun:test'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import type { ProduceRequest } from '../../../src/core/data/produce/index.ts'
import { TopicRoutingTable } from '../../../src/core/data/replicas/index.ts'
import { StartupRefusedError } from '../../../src/core/cluster/raft-store/index.ts'
import { DiskError } from '../../../src/core/foundation/ports/index.ts'
import { StorageRefusal } from '../../../src/core/storage/volume/index.ts'
import { buildFetchRequest, drainFetchSession, buildIdempotencyKey } from '../../support/broker-rig.ts'
import { GroupRig } from '../../core/services/groups/group-rig.ts'
import { loseAllUnsynced, randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { testSeeds } from '../seeds.ts'
import { repetitionCount } from '../../support/repetitions.ts'

const FLIPS_PER_FILE_KIND = Number(process.env.NARU_FLIPS ?? repetitionCount(3, 1))
const TIMEOUT_MS = 60_000 + FLIPS_PER_FILE_KIND * 1_000
const SECTOR_BYTES = 512
const OPTIONS = { isJournaled: true, metadataSnapshotBytes: 600 }

const FILE_KINDS = [
  'identity',
  'identity.copy',
  'partitions',
  'journal',
  'metadata/vote',
  'metadata/durable',
  'metadata/epochs',
  'metadata/*.log',
  'metadata/*.index',
  'metadata/*.snapshot',
  'topics/*.log',
  'topics/*.index',
  'topics/*/durable',
  'topics/*/epochs',
  'topics/*.producers',
  'topics/*.producers.copy',
  'topics/*/compacted',
] as const
type FileKind = (typeof FILE_KINDS)[number]
/** Derived files that are never synced, and are therefore lost in a power loss. */
const UNSYNCED_FILE_KINDS: ReadonlySet<FileKind> = new Set(['metadata/*.index', 'topics/*.index', 'topics/*/compacted'])
type ShutdownKind = 'stopped' | 'killed' | 'power-lost'

function isOfKind(path: string, kind: FileKind): boolean {
  const [first = '', last] = kind.split('*')
  return last === undefined ? path === kind : path.startsWith(first) && path.endsWith(last)
}

interface IdempotentRequest {
  topic: string
  value: string
  fields: Partial<ProduceRequest>
  baseOffset: number
}

/** The state that the broker has acknowledged to clients. */
interface AcknowledgedState {
  /** Topic ids by topic name. */
  topics: ReadonlyMap<string, string>
  /** The offset range and the value at each offset, keyed by `topic/partition`. */
  partitions: ReadonlyMap<string, { startOffset: number; values: ReadonlyMap<number, string>; endOffset: number }>
  places: readonly string[]
  repeatables: readonly IdempotentRequest[]
}

class BrokerHistory {
  readonly rig = new GroupRig(OPTIONS)
  readonly #repeatables: IdempotentRequest[] = []
  /**
   * The state when the second process started. All of it was durable in the data files, independently of the journal.
   */
  readonly before: AcknowledgedState
  readonly after: AcknowledgedState

  constructor(ending: ShutdownKind) {
    const { rig } = this
    const segments = { segmentMs: 1_000 }
    rig.start()
    rig.create('plain', 2, segments).create('trimmed', 1, segments)
    rig.create('compact', 1, { ...segments, cleanup: 'compact' })
    this.#work(0)
    rig.restart()
    this.before = this.#facts()
    rig.create('later')
    this.#work(1)
    this.after = this.#facts()
    if (ending === 'stopped') rig.run(rig.stopping())
    rig.disk = ending === 'power-lost' ? rig.disk.powerLoss(loseAllUnsynced) : rig.disk.kill()
  }

  #work(life: number): void {
    const { rig } = this
    for (const round of [0, 1, 2]) {
      for (const topic of ['plain', 'trimmed', ...(life > 0 ? ['later'] : [])])
        for (let i = 0; i < 4; i++)
          rig.produce(topic, [`${topic} ${life}.${round}.${i}`, { key: `k${i}`, value: 'v'.repeat(50 * i) }])
      for (let i = 0; i < 6; i++) rig.produce('compact', [{ key: `k${i % 3}`, value: `compact ${life}.${round}.${i}` }])
      this.#repeatable('trimmed', { partition: 0, idempotency: buildIdempotencyKey(`${life} ${round}`) })
      this.#repeatable('plain', rig.numbered()(0))
      rig.pass(50_000)
    }
    rig.joined('g', 'm', ['plain', 'trimmed'])
    rig.poll('g', 'm', rig.poll('g', 'm').behind)
    rig.pass(50_000)
    // After the trim, the idempotency key of this record survives only in the producer snapshot.
    this.#repeatable('trimmed', { partition: 0, idempotency: buildIdempotencyKey(`${life} trimmed`) })
    rig.run(rig.broker.trim('trimmed', 0, replicasOf(rig, 'trimmed')[0].status.endOffset))
  }

  #repeatable(topic: string, fields: Partial<ProduceRequest>): void {
    const value = `once ${this.#repeatables.length}`
    const { partitions } = this.rig.produce(topic, [value], structuredClone(fields))
    this.#repeatables.push({ topic, value, fields, baseOffset: partitions[0].baseOffset })
  }

  #facts(): AcknowledgedState {
    const { rig } = this
    const topics = new Map<string, string>()
    const partitions = new Map<string, { startOffset: number; values: Map<number, string>; endOffset: number }>()
    for (const { name, id } of rig.broker.image.topics()) {
      topics.set(name, id)
      if (name.startsWith('__')) continue
      for (const { partition, status } of replicasOf(rig, name)) {
        const { values, damaged } = readPartition(rig, name, partition)
        expect([damaged, status.isDamaged]).toEqual([[], false])
        partitions.set(`${name}/${partition}`, { ...status, values })
      }
    }
    return { topics, partitions, places: rig.places('g'), repeatables: [...this.#repeatables] }
  }
}

function replicasOf(rig: GroupRig, topic: string): TopicRoutingTable['replicas'] {
  const route = rig.broker.routeOf(topic)
  if (!(route instanceof TopicRoutingTable)) throw new Error(`${topic}: ${route.kind}`)
  return route.replicas
}

/** Reads a partition and returns its readable values and the offset ranges that are reported as corrupt. */
function readPartition(rig: GroupRig, topic: string, partition: number) {
  const values = new Map<number, string>()
  const damaged: [number, number][] = []
  let offset = replicasOf(rig, topic).find((replica) => replica.partition === partition)!.status.startOffset
  for (;;) {
    const start = { kind: 'offset', offset } as const
    const session = rig.run(rig.broker.openFetch(buildFetchRequest(topic, { partition, start })))
    if (!(session instanceof FetchSession)) throw new Error(`${topic}/${partition} from ${offset}: ${session.kind}`)
    try {
      for (const { offset: at, value } of rig.run(drainFetchSession(session)).get(partition) ?? [])
        values.set(at, value)
      return { values, damaged }
    } catch (error) {
      const [position] = session.positions
      const { problem } = position
      if (problem?.kind !== 'damaged') throw error
      // The error discarded the records before the corrupt range, so read them again.
      const until = {
        kind: 'cursor',
        entries: [{ topicId: position.topic.id, partition, offset: problem.offset, epoch: null }],
      } as const
      const whole = rig.run(rig.broker.openFetch(buildFetchRequest(topic, { partition, start, until })))
      if (whole instanceof FetchSession)
        for (const { offset: at, value } of rig.run(drainFetchSession(whole)).get(partition) ?? [])
          values.set(at, value)
      damaged.push([problem.offset, problem.nextReadableOffset])
      if (problem.nextReadableOffset <= offset)
        throw new Error(`no readable offset was reported after ${offset}`, { cause: error })
      offset = problem.nextReadableOffset
      if (offset >= replicasOf(rig, topic).find((one) => one.partition === partition)!.status.endOffset)
        return { values, damaged }
    }
  }
}

/** Checks that all state in `sure` is present or reported as corrupt. Any additional state must be part of `all`. */
function checkRecoveredState(rig: GroupRig, sure: AcknowledgedState, all: AcknowledgedState): void {
  const { image } = rig.broker
  for (const [name, id] of sure.topics)
    if (image.topicNamed(name)?.id !== id) throw new Error(`topic ${name} does not exist`)
  for (const [name, { startOffset, endOffset, values }] of sure.partitions) {
    const [topic, number] = name.split('/')
    const partition = Number(number)
    // If the tail of the metadata log was lost, the broker reports a stale epoch instead of reusing a leader epoch.
    const isLed = rig.broker.routeOf(topic) instanceof TopicRoutingTable
    if (!isLed && rig.complaints.includes('partition-stale-epoch')) continue
    const known = all.partitions.get(name)!.values
    const found = readPartition(rig, topic, partition)
    for (const [offset, value] of found.values)
      if (known.get(offset) !== value)
        throw new Error(`${name}: found ${value} at offset ${offset}, expected ${known.get(offset)}`)
    const replica = replicasOf(rig, topic).find((one) => one.partition === partition)!
    const { isDamaged, startOffset: start } = replica.status
    const lastStart = all.partitions.get(name)!.startOffset
    if (start > lastStart && !isDamaged) throw new Error(`${name} starts at offset ${start}, expected ${startOffset}`)
    for (const offset of values.keys()) {
      if (found.values.has(offset) || offset < lastStart) continue
      if (isDamaged || found.damaged.some(([from, to]) => offset >= from && offset < to)) continue
      if (topic === 'compact') continue
      throw new Error(`${name}: offset ${offset} is missing, and no corruption was reported`)
    }
    const produced = rig.produce(topic, [{ key: 'new', value: 'new' }], { partition })
    const [given] = produced.partitions
    if (produced.refusal === null && given.baseOffset < endOffset)
      throw new Error(`${name}: offset ${given.baseOffset} was reused`)
    if (produced.refusal !== null && produced.refusal.kind !== 'damaged') throw new Error(produced.refusal.kind)
  }
  for (const { topic, value, fields, baseOffset } of sure.repeatables) {
    const session = rig.tryOpen(topic, structuredClone(fields))
    if (!('finish' in session)) continue
    session.abandon()
    const repeat = rig.produce(topic, [value], structuredClone(fields))
    if (repeat.refusal === null && repeat.partitions[0].baseOffset !== baseOffset)
      throw new Error(
        `${topic}: the batch at offset ${baseOffset} was stored again at offset ${repeat.partitions[0].baseOffset}`,
      )
  }
  checkGroup(rig, sure, all)
}

function checkGroup(rig: GroupRig, sure: AcknowledgedState, all: AcknowledgedState): void {
  const committed = (places: readonly string[]): string[] => places.map((place) => place.split(' lag')[0])
  const described = rig.run(rig.broker.groups.describe('g'))
  if (!('places' in described)) {
    const route = rig.broker.routeOf('__groups')
    const isDamaged = route instanceof TopicRoutingTable && route.replicas.some(({ status }) => status.isDamaged)
    if (!isDamaged && !rig.complaints.includes('partition-stale-epoch'))
      throw new Error(`describing the group returned ${described.kind}`)
    return
  }
  const found = committed(rig.places('g')).join()
  if (found !== committed(sure.places).join() && found !== committed(all.places).join())
    throw new Error(`the committed offsets of the group are ${found}, expected ${committed(all.places).join()}`)
}

const historyCache = new Map<ShutdownKind, BrokerHistory>()

/** Returns the broker history for an ending. It is built once and cached, and each test works on a copy of its disk. */
function getBrokerHistory(ending: ShutdownKind): BrokerHistory {
  const life = historyCache.get(ending) ?? new BrokerHistory(ending)
  historyCache.set(ending, life)
  return life
}

function nonZeroPositions(content: Uint8Array): number[] {
  const places: number[] = []
  for (let at = 0; at < content.length; at++) if (content[at] !== 0) places.push(at)
  return places
}

/** Matches the recovery advice that the error of a refused start must contain. */
const RECOVERY_ADVICE_PATTERN = /restore|rejoin|remove|empty data directory|newer/

/** Corrupts a file or the disk, and returns a description of the corruption. */
type Corruptor = (rig: GroupRig, path: string, random: SimRandom) => string

/** Corrupts a file of the given kind, starts the broker and checks its state. Repeats this `FLIPS_PER_FILE_KIND` times. */
function corruptAndRestart(kind: FileKind, ending: ShutdownKind, harm: Corruptor, mayRefuse: boolean): void {
  const life = getBrokerHistory(ending)
  const random = new SimRandom(testSeeds(1)[0], `${kind} ${ending}`)
  const paths = life.rig.disk.paths().filter((path) => isOfKind(path, kind) && life.rig.disk.contentOf(path).length > 0)
  expect(paths.length).toBeGreaterThan(0)
  for (let flip = 0; flip < FLIPS_PER_FILE_KIND; flip++) {
    const path = random.pick(paths)
    const rig = new GroupRig(OPTIONS)
    rig.disk = life.rig.disk.kill()
    const harmed = harm(rig, path, random)
    // A corrupt last journal entry is indistinguishable from a torn write, and after a power loss the tail of a log
    // exists only in the journal. In both cases only the earlier state is guaranteed.
    const isPowerLost = ending === 'power-lost' || harmed.includes('power lost')
    const sure = kind === 'journal' || (kind.endsWith('.log') && isPowerLost) ? life.before : life.after
    try {
      if (tryStart(rig, mayRefuse)) checkRecoveredState(rig, sure, life.after)
      expect(rig.halts).toEqual([])
    } catch (error) {
      throw new Error(`${path}, ${harmed}: ${String(error)}`, { cause: error })
    } finally {
      rig.disk.die()
    }
  }
}

const flipRandomBit: Corruptor = ({ disk }, path, random) => {
  const content = disk.contentOf(path)
  const at = path === 'journal' ? random.pick(nonZeroPositions(content)) : random.int(0, content.length - 1)
  const bit = random.int(0, 7)
  disk.flip(path, at, bit)
  return `byte ${at}, bit ${bit}`
}

/** Flips a bit, then interrupts the next start with a kill or a power loss at a random disk call. */
const flipBitAndCrashOnStart: Corruptor = (rig, path, random) => {
  const flip = flipRandomBit(rig, path, random)
  const { disk } = rig
  const dieAt = random.int(1, 400)
  let calls = 0
  disk.onCall = () => {
    if (++calls === dieAt) disk.die()
  }
  void rig.starting().catch(() => {})
  rig.pass(3_000)
  const isKilled = random.chance(0.3)
  rig.disk = isKilled ? disk.kill() : disk.powerLoss(randomPowerLossPolicy(random))
  return `${flip}, ${isKilled ? 'killed' : 'power lost'} at call ${dieAt} of ${calls}`
}

const makeSectorUnreadable: Corruptor = ({ disk }, path, random) => {
  const from = random.int(0, disk.contentOf(path).length - 1)
  const end = random.chance(0.3) ? Number.POSITIVE_INFINITY : from + SECTOR_BYTES
  disk.refuse(path, from, end)
  return `unreadable from ${from} to ${end}`
}

function tryStart(rig: GroupRig, mayRefuse: boolean): boolean {
  try {
    rig.start()
    rig.pass(200)
    return true
  } catch (error) {
    if (!mayRefuse) throw error
    if (error instanceof DiskError && error.code === 'io') return false
    if (!(error instanceof StartupRefusedError || error instanceof StorageRefusal)) throw error
    if (!RECOVERY_ADVICE_PATTERN.test(error.message))
      throw new Error(`the error message has no recovery advice: ${error.message}`, { cause: error })
    return false
  }
}

/** Files that have no second copy. The broker may refuse to start if one of them is unreadable. */
const REQUIRED_FILE_KINDS: ReadonlySet<FileKind> = new Set([
  'journal',
  'metadata/vote',
  'metadata/durable',
  'metadata/*.log',
])

describe.each(['stopped', 'killed', 'power-lost'] as const)(
  'broker restart with a corrupt file (previous shutdown: %s)',
  (ending) => {
    const kinds = FILE_KINDS.filter((kind) => ending !== 'power-lost' || !UNSYNCED_FILE_KINDS.has(kind))
    test.each(kinds)(
      'a flipped bit in %s causes no silent data loss or wrong data',
      (kind) => corruptAndRestart(kind, ending, flipRandomBit, true),
      TIMEOUT_MS,
    )
    test.each(kinds)(
      'a flipped bit in %s causes no silent data loss if the broker also crashes during recovery',
      (kind) => corruptAndRestart(kind, ending, flipBitAndCrashOnStart, true),
      TIMEOUT_MS,
    )
    test.each(kinds)(
      'an unreadable sector in %s causes no silent data loss or wrong data',
      (kind) => corruptAndRestart(kind, ending, makeSectorUnreadable, REQUIRED_FILE_KINDS.has(kind)),
      TIMEOUT_MS,
    )
  },
)
