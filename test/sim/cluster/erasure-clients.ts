// Erases random keys while clients write records with a unique marker, and workers report on, fail or complete them. Two
// sources with equal keys share their dead-letter and results topics, the results move between two topics, and some dead
// letters die again. With two seeds of three, the records are archived to a storage that fails. It checks these invariants:
//
//   X1  When an erasure is complete, no file of any broker and no archived object has a marker that it covers, then or later.
//   X2  Every other record keeps its offset and value, also in its dead letter and its result.
//   X3  Every other job runs.
//   X4  Once the faults have stopped, every erasure completes.
//   X5  No reader finds an archived object missing or corrupt (see `FORBIDDEN_EVENTS`).

import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import { ArchiveError } from '../../../src/core/foundation/ports/index.ts'
import { DelayedProduceSession } from '../../../src/core/services/schedules/index.ts'
import { RecordFieldSpans } from '../../../src/core/storage/record/index.ts'
import { decodeDelivery } from '../../core/services/queues/queue-rig.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  type DecodedTestRecord,
  drainFetchSession,
} from '../../support/broker-rig.ts'
import { textOfBytes, textOfFiles } from '../../support/stored-text.ts'
import { SimArchive } from '../archive.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimClock } from '../clock.ts'
import type { SimRandom } from '../random.ts'
import type { ClusterSimulation } from './cluster.ts'

const [PEOPLE, INVOICES, PROFILES, DEAD, DEAD_AGAIN] = ['people', 'invoices', 'profiles', 'shared.dead', 'given-up']
const RESULTS = ['outcomes', 'other-outcomes']
const PROGRESS = 'reports'
const UNINDEXED = [PEOPLE, INVOICES, DEAD, DEAD_AGAIN]
const ERASED_TOPICS = [...UNINDEXED, PROFILES, PROGRESS, ...RESULTS]
const QUEUED = [PEOPLE, INVOICES, DEAD]
const SETTINGS = { results: RESULTS[0], progress: PROGRESS, attemptsMax: 0, leaseMs: 2_000, backoffMs: [0] }
const ARCHIVED = { archive: 'copy', retentionBytes: 0, segmentMs: 5_000 }
/** No put of the simulated storage takes longer, so an erasure need not wait for a day. */
export const ERASURE_LIMITS = { ARCHIVE_UPLOAD_MS_MAX: 90_000 }
const LATE_PUT_MS = 70_000
const KEY_COUNT = 12
const ERASURES_MAX = 6
export const ERASURE_TIMEOUT_MS = 10 * 60_000
const MARKER = /mark<\d+>/g
const MARKER_OUTSIDE_TAGS = /(?<!tag-)mark<\d+>/g
const encoder = new TextEncoder()

/** The times are those of a logical clock. An operation without a response never ends. */
interface Operation {
  readonly topic: string
  readonly keys: readonly string[]
  readonly startedAt: number
  endedAt: number
}

interface Write extends Operation {
  readonly marker: string
  /** False for a delayed record that is not due before the end of the run. */
  arrives: boolean
  dueAtMs?: number
  /** Where a reader has seen it. */
  position?: string
  /** For each confirmed settlement, the topics of which one has got its marker. */
  readonly copiedTo: (readonly string[])[]
  hasRun?: true
}

interface Request extends Operation {
  id?: string
  isChecked?: true
}

export class ErasureClients {
  readonly clients: readonly SimBrokerClient[]
  readonly #cluster: ClusterSimulation
  readonly #random: SimRandom
  readonly #writes = new Map<string, Write>()
  readonly #requests: Request[] = []
  readonly #queues = new Set<string>()
  /** The objects of the archive, or null if the cluster has none. */
  readonly #objects: Map<string, Uint8Array> | null
  #now = 0

  constructor(cluster: ClusterSimulation, random: SimRandom) {
    this.#cluster = cluster
    this.#random = random
    this.#objects = cluster.swarm.seed % 3 === 0 ? null : new Map()
    this.clients = [
      { step: ({ broker }) => this.#redirectResults(broker), thinkMsMean: 10_000 },
      { step: (site) => this.#write(site), thinkMsMean: 150 },
      { step: (site) => this.#writeDelayed(site), thinkMsMean: 1_000 },
      {
        step: async ({ broker }) => {
          await this.#work(broker, random.pick(QUEUED))
        },
        thinkMsMean: 100,
      },
      { step: (site) => this.#erase(site), thinkMsMean: cluster.swarm.troubleMs / ERASURES_MAX },
      { step: async () => this.#checkCompleted(), thinkMsMean: 500 },
    ]
  }

  /** Returns the function that connects a broker to the archive. Its calls fail at times, and a put can arrive late. */
  get archive(): ((nodeId: number, clock: SimClock) => SimArchive) | undefined {
    const objects = this.#objects
    if (objects === null) return undefined
    return (_, clock) => {
      const archive = new SimArchive(() => clock, objects)
      const { putMs } = archive
      archive.onCall = ({ kind }) => {
        const isCalm = this.#cluster.isCalm
        archive.putMs = !isCalm && this.#random.chance(0.02) ? LATE_PUT_MS : putMs
        if (!isCalm && this.#random.chance(kind === 'remove' ? 0.3 : 0.02))
          throw new ArchiveError('unavailable', 'injected')
      }
      return archive
    }
  }

  async #redirectResults(broker: Broker): Promise<void> {
    if (!this.#queues.has(PEOPLE)) return
    const settings = { results: this.#random.pick(RESULTS) }
    await broker.queues.put({ topic: PEOPLE, queue: 'q', settings, deadLetterIfNew: null, from: { kind: 'earliest' } })
  }

  async #setUp({ broker, ledger }: SimClientContext): Promise<boolean> {
    for (const name of ERASED_TOPICS) {
      ledger.checkedElsewhere.add(name)
      if (broker.image.topicNamed(name) !== null) continue
      const compression = this.#random.pick(['none', 'none', 'zstd'])
      const config = {
        segmentBytes: 65_536,
        compression,
        ...(UNINDEXED.includes(name) ? this.#objects && ARCHIVED : { keyIndex: 'on' }),
      }
      if ((await broker.submit({ kind: 'create-topic', name, partitions: 2, config })).kind !== 'created') return false
    }
    for (const topic of QUEUED.filter((one) => !this.#queues.has(one))) {
      const put = await broker.queues.put({
        topic,
        queue: 'q',
        settings: { ...SETTINGS, deadLetter: topic === DEAD ? DEAD_AGAIN : DEAD },
        deadLetterIfNew: null,
        from: { kind: 'earliest' },
      })
      if (!('kind' in put)) this.#queues.add(topic)
    }
    return true
  }

  #newWrite(topic: string): Write {
    const marker = `mark<${this.#writes.size}>`
    const write = {
      topic,
      marker,
      keys: [`user-${this.#random.int(1, KEY_COUNT)}`],
      startedAt: ++this.#now,
      endedAt: Infinity,
      arrives: true,
      copiedTo: [],
    }
    this.#writes.set(marker, write)
    return write
  }

  async #write(site: SimClientContext): Promise<void> {
    if (!(await this.#setUp(site))) return
    const topic = this.#random.pick([PEOPLE, PEOPLE, INVOICES, PROFILES])
    const writes = Array.from({ length: this.#random.int(1, 5) }, () => this.#newWrite(topic))
    const session = await site.broker.openProduce(buildProduceRequest(topic))
    if (!(session instanceof ProduceSession)) return
    const padding = ' '.repeat(this.#random.pick([0, 0, 3_000]))
    addRecordsToSession(
      session,
      writes.map(({ keys, marker }) => ({ key: keys[0], value: marker + padding, tags: [`tag-${marker}`] })),
    )
    if ((await session.finish()).refusal === null) for (const write of writes) write.endedAt = ++this.#now
  }

  async #writeDelayed({ broker }: SimClientContext): Promise<void> {
    if (broker.image.topicNamed(PEOPLE) === null) return
    const write = this.#newWrite(PEOPLE)
    const session = await broker.schedules.open(buildProduceRequest(PEOPLE))
    if (!(session instanceof DelayedProduceSession)) return
    write.arrives = this.#random.int(0, 1) === 0
    const delayMs = write.arrives ? this.#random.int(1, 5_000) : 30 * 86_400_000
    const [key, value] = [write.keys[0], write.marker].map((text) => encoder.encode(text))
    const record = Object.assign(new RecordFieldSpans(), {
      key,
      keyStart: 0,
      keyEnd: key.length,
      value,
      valueEnd: value.length,
    })
    write.dueAtMs = session.nowMs + delayMs
    session.add(record, null, write.dueAtMs, delayMs)
    if ('places' in (await session.finish())) write.endedAt = ++this.#now
  }

  /** Resolves to the number of jobs that it has received, or to null if the broker cannot say. */
  async #work(broker: Broker, topic: string): Promise<number | null> {
    const ask = {
      recordsMax: this.#cluster.isCalm ? 100 : 2,
      bytesMax: 1 << 20,
      deadlineMs: broker.monotonicMs() + 100,
      onPark() {},
    }
    const delivery = await broker.queues.receive({ topic, queue: 'q' }, { ...ask, isDone: false })
    if (delivery.kind !== 'delivery') return null
    const jobs = decodeDelivery(delivery)
    const settling = jobs.map(async ({ value, partition, offset, lease }) => {
      const write = this.#writes.get(value.trim())!
      if (topic !== DEAD) Object.assign(write, { hasRun: true, position: `${partition}/${offset}` })
      const receipts = [{ partition, offset, lease }]
      if (this.#random.chance(0.3)) {
        const report = { kind: 'extend', leaseMs: null, progress: [JSON.stringify(write.marker)] } as const
        await broker.queues.settle({ topic, queue: 'q', receipts, settlement: report })
      }
      // The marker decides, so that a job that runs again ends in the same way.
      const dies = write.startedAt % (topic === DEAD ? 2 : 3) === 0
      const settlement = dies
        ? ({ kind: 'nack', isDead: true, delayMs: null, reason: null } as const)
        : ({ kind: 'ack', values: [JSON.stringify(write.marker)] } as const)
      const reply = await broker.queues.settle({
        topic,
        queue: 'q',
        receipts,
        settlement,
      })
      if ('lost' in reply && reply.lost.length === 0)
        write.copiedTo.push(dies ? [topic === DEAD ? DEAD_AGAIN : DEAD] : RESULTS)
    })
    await Promise.all(settling)
    return jobs.length
  }

  async #erase({ broker }: Pick<SimClientContext, 'broker'>): Promise<void> {
    const topic = this.#random.pick([PEOPLE, PEOPLE, PROFILES])
    if (broker.image.topicNamed(topic) === null) return
    const keys = Array.from({ length: this.#random.int(1, 2) }, () => `user-${this.#random.int(1, KEY_COUNT)}`)
    const request: Request = { topic, keys, startedAt: ++this.#now, endedAt: Infinity }
    this.#requests.push(request)
    const asked = { topic, keys: keys.map((key) => encoder.encode(key)), requestedBy: 'operator', isDryRun: false }
    const result = await broker.erasures.request({ ...asked, authorize: () => null })
    request.endedAt = ++this.#now
    if (result.kind === 'accepted') request.id = result.erasure.id
    else if (result.kind !== 'unavailable' || !result.mayHaveEffect)
      this.#requests.splice(this.#requests.indexOf(request), 1)
  }

  #checkCompleted(): void {
    const completed = this.#requests.filter(
      ({ id = '', isChecked }) => !isChecked && this.#cluster.image?.erasures.get(id)?.completion,
    )
    for (const request of completed) request.isChecked = true
    if (completed.length > 0) this.#checkFiles(completed)
  }

  #checkFiles(requests: readonly Request[]): void {
    // A tombstone keeps the tags of its key, so that filtered readers see it. These topics have none.
    const unkeyed = UNINDEXED.flatMap((name) => this.#cluster.image?.topicNamed(name)?.id ?? [])
    const places = [
      ...this.#cluster.brokers.map(({ nodeId, disk }) => [`broker ${nodeId}`, textOfFiles(disk)] as const),
      ['the archive', Array.from(this.#objects ?? [], ([name, bytes]) => [name, textOfBytes(bytes, true)])] as const,
    ]
    for (const [place, files] of places) {
      for (const [path, text] of files) {
        for (const [marker] of text.matchAll(unkeyed.some((id) => path.includes(id)) ? MARKER : MARKER_OUTSIDE_TAGS)) {
          const write = this.#writes.get(marker)
          const request = write && requests.find((one) => concerns(one, write) && write.endedAt < one.startedAt)
          if (request) this.#cluster.fail(`X1: ${path} of ${place} has ${marker} after erasure ${request.id}`)
        }
      }
    }
  }

  /** Runs the remaining jobs, and waits for the erasures. Call it before the replicas are compared. */
  settle(): void {
    const cluster = this.#cluster
    const deadlineMs = cluster.world.now + ERASURE_TIMEOUT_MS
    // A record that was scheduled while a clock was far ahead is not due before the clocks reach that time again.
    const reachedMs = Math.min(...cluster.ready().map(({ life }) => life!.broker!.nowMs())) + ERASURE_TIMEOUT_MS / 2
    for (const write of this.#writes.values())
      if (!write.hasRun && (write.dueAtMs ?? 0) > reachedMs) write.arrives = false
    const pending = (): string[] =>
      (cluster.image?.erasures.list() ?? []).flatMap(({ id, completion, obstacles }) =>
        completion ? [] : `${id} ${obstacles.join(' ')}`,
      )
    const unrun = (): Write[] => this.#kept().filter(({ topic, hasRun }) => this.#queues.has(topic) && !hasRun)
    for (let idleRounds = 0; idleRounds < 5 || pending().length + unrun().length > 0; cluster.pass(1_000)) {
      const brokers = cluster.ready().map(({ life }) => life!.broker!)
      const counts = brokers.flatMap((broker) => QUEUED.map((topic) => this.#work(broker, topic)))
      idleRounds = cluster.finish(Promise.all(counts)).some(Boolean) ? 0 : idleRounds + 1
      this.#checkCompleted()
      if (cluster.world.now < deadlineMs) continue
      assertGuarantee(pending().length === 0, `X4: erasures do not complete: ${pending().join(', ')}`)
      assertGuarantee(false, `X3: job ${unrun()[0]?.marker} has not run`)
    }
  }

  /** The acknowledged records that no erasure can have covered. */
  #kept(): Write[] {
    const mayBeErased = (write: Write): boolean =>
      this.#requests.some((one) => concerns(one, write) && write.startedAt < one.endedAt)
    return [...this.#writes.values()].filter(
      (write) => write.endedAt < Infinity && write.arrives && !mayBeErased(write),
    )
  }

  check(): void {
    const cluster = this.#cluster
    this.#checkFiles(this.#requests.filter(({ id }) => id !== undefined))
    const positions = new Map<string, string>()
    for (const topic of ERASED_TOPICS.filter((name) => cluster.image!.topicNamed(name) !== null)) {
      for (const [partition, records] of cluster.finish(readTopic(cluster.ready()[0].life!.broker!, topic))) {
        for (const { value, offset } of records)
          positions.set(`${topic} ${value.match(MARKER)?.[0]}`, `${partition}/${offset}`)
      }
    }
    for (const { topic, marker, position, copiedTo } of this.#kept()) {
      const found = positions.get(`${topic} ${marker}`)
      assertGuarantee(
        found !== undefined && found === (position ?? found),
        `X2: ${marker} of ${topic} is at ${found}, not ${position}`,
      )
      for (const names of copiedTo)
        assertGuarantee(
          names.some((name) => positions.has(`${name} ${marker}`)),
          `X2: ${names.join(' or ')} lacks ${marker} of ${topic}`,
        )
    }
  }
}

function concerns(request: Request, { topic, keys: [key] }: Write): boolean {
  return request.topic === topic && request.keys.includes(key)
}

async function readTopic(broker: Broker, topic: string): Promise<Map<number, DecodedTestRecord[]>> {
  const session = await broker.openFetch(buildFetchRequest(topic))
  if (!(session instanceof FetchSession)) throw new Error(`${topic} cannot be read: ${session.kind}`)
  return drainFetchSession(session).finally(() => session.close())
}
