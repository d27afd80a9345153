// Makes an empty cluster of the archive of one that was lost, in steps that can all be repeated:
//
//   1  who wrote here, and what it had     `owner`, `cluster`, `seen`: a cluster that still writes keeps its archive
//   2  every object tells what it holds    those that follow each other are what is archived, the others go
//   3  `__archive` knows them              readers go by it, as before; what was trimmed stays away
//   4  topics                              by their ids and names; logs go on where the archive ends, under later epochs
//   5  positions of groups                 none beyond what is archived
//   6  `owner` names this cluster          from here on it copies and removes
//
// A crash before the last step leaves the storage as it was, and nothing is deleted on the word of a storage that is another cluster's.

import { isInternalName, limits, type TopicId } from '../base/index.ts'
import { archivedKey, type ArchivedName, OWNER_OBJECT, readObjectName, RECORDS_PREFIX } from './machine/names.ts'
import type { ArchivedLogCommand, ArchivedLogReply } from './machine/commands.ts'
import type { ArchivedPart } from './machine/records.ts'
import type { ArchivedStart } from './machine/archive-machine.ts'
import { readEnd, TAIL_BYTES } from './machine/archived-object.ts'
import {
  ARCHIVE_LEVEL,
  type ClusterImage,
  lostCluster,
  type LostCluster,
  type LostTopic,
  type TopicCommand,
  type TopicReply,
} from '../cluster/index.ts'
import type { Timers } from '../timers/index.ts'
import { storedChecks, storedValue, UnreadableRecord } from '../machine/index.ts'
import { ArchiveError, type Clock, type Codec, type ListedObject } from '../ports/index.ts'
import type { Groups } from '../groups/index.ts'
import type { ArchiveStore } from './archive-store.ts'
import { type BackedPosition, CLUSTER_OBJECT, GROUPS_PREFIX, SEEN_OBJECT, STARTS_PREFIX } from './backup.ts'
import { besideChain, chainOf, type FoundPart } from './found-parts.ts'
import { readLines } from './line-objects.ts'
import type { Ownership } from './ownership.ts'

/** A cluster says each minute that it is there. */
const SEEN_MS = 3 * 60_000
/** Leaders may have had later epochs than the cluster had told of. */
const EPOCHS_MORE = 10_000
const ADOPTED_AT_ONCE = 100
const TRIES = 60
const AGAIN_MS = 500
/** Transient storage errors are retried with a delay that doubles each time: 15.5 s of waiting in total. */
const STORAGE_TRIES = 6
const STORAGE_RETRY_DELAY_MS = 500
const SKIPPED_OBJECTS_MAX = 100
const SKIP_ADVICE = 'To restore without it, pass --accept-data-loss'
/** What else lies there is not of a cluster. */
const LINES_OBJECT = /^(groups|starts)\/\d+$/
/** No producer has this id. */
const NO_PRODUCER = 0

const { isWhole, isText } = storedChecks
const START = { topicId: isText, partition: isWhole, startOffset: isWhole }
const POSITION = { group: isText, topicId: isText, partition: isWhole, nextOffset: isWhole }

export interface RestoreAsk {
  /** Also where the cluster that writes there may still be alive. */
  readonly takeOver: boolean
  /** Also where damaged or missing objects keep others from being read. */
  readonly acceptDataLoss: boolean
}

export type RestoreWhy =
  | 'no-storage'
  | 'nothing-archived'
  | 'level-too-low'
  | 'is-ours'
  | 'still-written'
  | 'not-empty'
  | 'damaged'
  | 'storage'
  | 'busy'

/** How far it is. */
export interface RestoreProgress {
  state: 'running' | 'done' | 'refused'
  why: RestoreWhy | null
  /** For people. */
  detail: string
  objects: number
  bytes: number
  topics: number
  /** Topics that were not archived: they are there again, without records. */
  emptyTopics: number
  groups: number
  /** Objects of topics that the archive does not describe, or cut off by damage: they are left alone. */
  unknownObjects: number
  /** The first corrupt or unreadable objects that were skipped because data loss was accepted. */
  skippedObjects: string[]
  /** By the wall clock; null: not known. */
  seenAt: number | null
  /** When the latest of all archived records was appended. */
  lastRecordAt: number | null
}

export interface RestoreContext {
  readonly store: ArchiveStore
  readonly clock: Clock
  readonly codec: Codec
  readonly timers: Timers
  readonly clusterId: string
  readonly groups: Pick<Groups, 'hold' | 'settle'>
  readonly image: () => ClusterImage
  readonly ask: (command: ArchivedLogCommand) => Promise<ArchivedLogReply | { readonly kind: string }>
  readonly submit: (command: TopicCommand) => Promise<TopicReply | { readonly kind: string }>
  readonly ownership: Pick<Ownership, 'owner' | 'take'>
}

class Refused extends Error {
  constructor(
    readonly why: RestoreWhy,
    detail: string,
  ) {
    super(detail)
  }
}

export class Restore {
  readonly progress: RestoreProgress = {
    state: 'running',
    why: null,
    detail: '',
    objects: 0,
    bytes: 0,
    topics: 0,
    emptyTopics: 0,
    groups: 0,
    unknownObjects: 0,
    seenAt: null,
    lastRecordAt: null,
    skippedObjects: [],
  }
  /** Resolves when it has ended, however. */
  readonly ended: Promise<void>
  readonly #context: RestoreContext
  readonly #ask: RestoreAsk
  /** By partition: where what is archived ends. */
  readonly #ends = new Map<string, number>()
  /** By topic: behind the last partition of which there are objects. It may have been added since the topic was described. */
  readonly #partitionCounts = new Map<TopicId, number>()
  #epoch = 1
  #commits: number

  constructor(context: RestoreContext, ask: RestoreAsk) {
    this.#context = context
    this.#ask = ask
    this.#commits = context.clock.now()
    this.ended = this.#run()
  }

  async #run(): Promise<void> {
    const { progress } = this
    try {
      const lost = await this.#lost()
      await this.#adoptAll(lost)
      await this.#raiseStarts()
      for (const topic of lost.topics) await this.#makeTopic(topic)
      await this.#placeGroups()
      await this.#retry(`write ${OWNER_OBJECT}`, () => this.#context.ownership.take())
      progress.state = 'done'
    } catch (error) {
      const why = error instanceof Refused ? error.why : error instanceof UnreadableRecord ? 'damaged' : 'storage'
      if (why === 'storage' && !(error instanceof ArchiveError)) throw error
      progress.why = why
      progress.detail = error instanceof Error ? error.message : ''
      progress.state = 'refused'
    }
  }

  async #lost(): Promise<LostCluster> {
    const { store, codec, clusterId, image } = this.#context
    if (image().featureLevel < ARCHIVE_LEVEL) {
      throw new Refused('level-too-low', 'the feature level is too low. Run `naru cluster upgrade` first')
    }
    const owner = await this.#retry(`read ${OWNER_OBJECT}`, () => this.#context.ownership.owner())
    if (owner === clusterId) throw new Refused('is-ours', 'this cluster already owns the archive')
    const lines = await this.#retry(`read ${CLUSTER_OBJECT}`, () => readLines(store, CLUSTER_OBJECT, codec)).catch(
      (error: unknown) => {
        nullIfMissing(error)
        throw new Refused('nothing-archived', `the archive has no cluster metadata (object "${CLUSTER_OBJECT}")`)
      },
    )
    if (lines === null) throw new Refused('damaged', `object ${CLUSTER_OBJECT} is corrupt`)
    await this.#checkSeen(owner)
    const lost = lostCluster(lines)
    const known = new Map(lost.topics.map((topic) => [topic.name, topic]))
    for (const { id, name } of image().topics()) {
      const topic = known.get(name)
      // What an attempt that was cut short has made is kept.
      if (isInternalName(name) || (topic !== undefined && (topic.id === id || !keepsId(topic)))) continue
      throw notEmpty(name)
    }
    this.#epoch = lost.nextEpoch + EPOCHS_MORE
    return lost
  }

  /** Refuses where the cluster may still be alive. */
  async #checkSeen(owner: string | null): Promise<void> {
    const { store, clock } = this.#context
    const seen = await this.#retry(`read ${SEEN_OBJECT}`, () => store.read(SEEN_OBJECT, 0, 100)).catch(nullIfMissing)
    const seenAt = seen === null ? null : Number(new TextDecoder().decode(seen))
    if (seenAt !== null && !Number.isSafeInteger(seenAt))
      throw new Refused('damaged', `object ${SEEN_OBJECT} does not contain a valid timestamp`)
    this.progress.seenAt = seenAt
    if (this.#ask.takeOver) return
    if (seenAt === null) {
      throw new Refused(
        'still-written',
        `cluster ${owner} may still be using the archive. If it is lost, pass --take-over`,
      )
    }
    if (clock.now() - seenAt >= SEEN_MS) return
    const why = `cluster ${owner} wrote to the archive ${Math.round((clock.now() - seenAt) / 1_000)} s ago`
    throw new Refused('still-written', `${why}. If it is lost, pass --take-over or retry in three minutes`)
  }

  // --- records ---------------------------------------------------------------------------------------------------------

  async #adoptAll(lost: LostCluster): Promise<void> {
    const topics = new Map(lost.topics.map((topic) => [topic.id, topic]))
    let found: FoundPart[] = []
    let name: ArchivedName | null = null
    const finish = async (): Promise<void> => {
      if (name === null) return
      const topic = topics.get(name.topicId)
      if (topic?.removed.includes(name.partition) === false) await this.#adopt(topic.name, name, found)
      else if (topic !== undefined || lost.deleted.has(name.topicId)) {
        await this.#tell(
          name,
          [],
          found.map(({ object }) => object),
        )
      } else this.progress.unknownObjects += found.length
      found = []
    }
    for await (const page of this.#pages(RECORDS_PREFIX)) {
      for (const object of await Promise.all(page.map((one) => this.#find(one)))) {
        if (object === null) continue
        if (name !== null && archivedKey(name) !== archivedKey(object.of)) await finish()
        name = object.of
        found.push(object)
      }
    }
    await finish()
  }

  /** What an object says of itself; `part` is null where it is damaged. Null: it is none of records. */
  async #find({ name, bytes }: ListedObject): Promise<FoundPart | null> {
    const { store, codec } = this.#context
    const read = readObjectName(name)
    if (read === null) return null
    const { topicId, partition, attempt } = read
    const of = { topicId, partition }
    const tail = await this.#readObject(name, () => store.readAll(name, Math.max(0, bytes - TAIL_BYTES), bytes))
    if (tail instanceof ArchiveError) return { of, object: name, part: null, readError: tail.message }
    this.progress.objects++
    return { of, object: name, part: readEnd(tail, bytes, attempt, codec) }
  }

  async #adopt(topic: string, name: ArchivedName, found: readonly FoundPart[]): Promise<void> {
    const { progress } = this
    const parts = chainOf(found)
    const { spare, cutOff } = besideChain(found, parts)
    const bad = found.filter(({ part, object }) => part === null && cutOff.includes(object))
    if (cutOff.length > 0 && !this.#ask.acceptDataLoss) {
      const [from, to] = [parts[0]?.baseOffset ?? 0, parts.at(-1)?.nextOffset ?? 0]
      const rest = from === to ? 'no records are readable' : `only offsets ${from} to ${to - 1} are readable`
      const [first] = bad
      const cause =
        first === undefined ? `an object next to ${cutOff[0]} is missing` : describeBad(first.object, first.readError)
      throw new Refused(
        'damaged',
        `${cause}. In partition ${name.partition} of topic "${topic}", ${rest}. ${SKIP_ADVICE}`,
      )
    }
    for (const { object } of bad) this.#noteSkipped(object)
    progress.unknownObjects += cutOff.length
    for (const { bytes, lastAppendedAt, epoch } of parts) {
      progress.bytes += bytes
      progress.lastRecordAt = Math.max(progress.lastRecordAt ?? 0, lastAppendedAt)
      this.#epoch = Math.max(this.#epoch, epoch + EPOCHS_MORE)
    }
    this.#ends.set(archivedKey(name), parts.at(-1)?.nextOffset ?? 0)
    this.#partitionCounts.set(name.topicId, Math.max(this.#partitionCounts.get(name.topicId) ?? 0, name.partition + 1))
    await this.#tell(name, parts, spare)
  }

  async #tell(name: ArchivedName, parts: readonly ArchivedPart[], dead: readonly string[]): Promise<void> {
    for (let at = 0; at < Math.max(parts.length, dead.length); at += ADOPTED_AT_ONCE) {
      const end = at + ADOPTED_AT_ONCE
      const command = { kind: 'adopt-parts', ...name, parts: parts.slice(at, end), dead: dead.slice(at, end) } as const
      await this.#until('part-added', () => this.#context.ask(command))
    }
  }

  /** Before the partitions have leaders here. */
  async #raiseStarts(): Promise<void> {
    for await (const lines of this.#linesOf(STARTS_PREFIX)) {
      for (const line of lines) {
        const start = storedValue('start', line, START) as ArchivedStart
        const end = this.#ends.get(archivedKey(start)) ?? 0
        if (end === 0) continue
        const startOffset = Math.min(start.startOffset, end)
        const command = { ...start, kind: 'raise-archive', leaderEpoch: 0, startOffset } as const
        await this.#until('archive-raised', () => this.#context.ask(command))
      }
    }
  }

  async *#linesOf(prefix: string): AsyncIterable<readonly Uint8Array[]> {
    const { store, codec } = this.#context
    for await (const page of this.#pages(prefix)) {
      for (const { name } of page) {
        if (!LINES_OBJECT.test(name)) continue
        const lines = await this.#readObject(name, () => readLines(store, name, codec))
        if (Array.isArray(lines)) yield lines
        else if (this.#ask.acceptDataLoss) this.#noteSkipped(name)
        else throw new Refused('damaged', `${describeBad(name, lines?.message)}. ${SKIP_ADVICE}`)
      }
    }
  }

  #noteSkipped(object: string): void {
    const { skippedObjects } = this.progress
    if (skippedObjects.length < SKIPPED_OBJECTS_MAX) skippedObjects.push(object)
  }

  // --- storage access --------------------------------------------------------------------------------------------------

  /** Yields every page of a listing. */
  async *#pages(prefix: string): AsyncIterable<readonly ListedObject[]> {
    for (let after = ''; ;) {
      const page = await this.#retry(`list ${prefix}`, () => this.#context.store.list(prefix, after))
      if (page.length === 0) return
      yield page
      after = page.at(-1)!.name
    }
  }

  /**
   * Returns the result of `read`, or the storage's error if only this object is unreadable. Rejects if the storage as a
   * whole is failing, so that an outage or expired credentials never make `acceptDataLoss` skip intact objects.
   */
  async #readObject<T>(name: string, read: () => Promise<T>): Promise<T | ArchiveError> {
    const { store } = this.#context
    const keepError = (error: unknown): ArchiveError => {
      if (error instanceof ArchiveError) return error
      throw error
    }
    const isStorageUp = (): Promise<boolean> =>
      store.read(CLUSTER_OBJECT, 0, 1).then(
        () => true,
        (error: unknown) => {
          keepError(error)
          return false
        },
      )
    const first = await this.#retry(`read ${name}`, read).catch(keepError)
    if (!(first instanceof ArchiveError)) return first
    if (!(await isStorageUp())) throw first
    // The storage may have recovered just before the probe, or may fail again just after it.
    const second = await read().catch(keepError)
    if (second instanceof ArchiveError && !(await isStorageUp())) throw first
    return second
  }

  /** Retries transient errors. The error of the last attempt names the action, such as "read cluster". */
  async #retry<T>(action: string, run: () => Promise<T>): Promise<T> {
    const { timers, store } = this.#context
    for (let tries = 1; ; tries++) {
      try {
        return await run()
      } catch (error) {
        if (!(error instanceof ArchiveError)) throw error
        if (error.code !== 'unavailable' || tries === STORAGE_TRIES || store.isClosed) {
          throw new ArchiveError(error.code, `cannot ${action}: ${error.message}`)
        }
      }
      const retryAtMs = timers.nowMs() + STORAGE_RETRY_DELAY_MS * 2 ** (tries - 1)
      await new Promise<void>((resolve) => timers.at(retryAtMs, { expire: resolve }))
    }
  }

  // --- topics and groups -----------------------------------------------------------------------------------------------

  async #makeTopic(topic: LostTopic): Promise<void> {
    const { image, submit } = this.#context
    const { id, name, removed, retiring, replicationFactor, config } = topic
    const partitionCount = Math.max(topic.partitionCount, this.#partitionCounts.get(id) ?? 0)
    const begins = Array.from(
      { length: partitionCount },
      (_, partition) => this.#ends.get(archivedKey({ topicId: id, partition })) ?? 0,
    )
    if (!keepsId(topic) && begins.every((begin) => begin === 0)) {
      this.progress.emptyTopics++
      if (image().topicNamed(name) !== null) return
      const partitions = partitionCount - removed.length - retiring.length
      const command = { kind: 'create-topic', name, partitions, replicationFactor, config } as const
      return this.#until('created', () => submit(command))
    }
    this.progress.topics++
    // Groups keep an offset in partitions without archived records too, or they could skip the records produced next.
    for (const [partition, begin] of begins.entries()) {
      if (!removed.includes(partition)) this.#ends.set(archivedKey({ topicId: id, partition }), begin)
    }
    if (image().topicById(id) !== null) return
    // It was archived by the defaults of the lost cluster, and this one may have others.
    const archived = { ...config, archive: config.archive ?? (config.cleanup === 'compact' ? 'off' : 'copy') }
    const restored = { ...topic, partitionCount, config: archived, begins, epochAtLeast: this.#epoch }
    await this.#until('created', async () => {
      const reply = await submit({ kind: 'restore-topic', ...restored })
      // A producer may have made it a moment ago.
      if ('topic' in reply && reply.kind === 'exists' && reply.topic.id !== id) throw notEmpty(name)
      return reply
    })
  }

  async #placeGroups(): Promise<void> {
    for await (const lines of this.#linesOf(GROUPS_PREFIX)) {
      const positions = new Map<string, BackedPosition[]>()
      for (const line of lines) {
        const position = storedValue('position', line, POSITION) as BackedPosition
        const end = this.#ends.get(archivedKey(position))
        if (end === undefined) continue
        const nextOffset = Math.min(position.nextOffset, end)
        positions.set(position.group, [...(positions.get(position.group) ?? []), { ...position, nextOffset }])
      }
      for (const [group, all] of positions) {
        await this.#commit(group, all)
        this.progress.groups++
      }
    }
  }

  /** As a transaction commits: wherever the group is coordinated. */
  async #commit(group: string, positions: readonly BackedPosition[]): Promise<void> {
    const { groups } = this.#context
    for (let at = 0; at < positions.length; at += limits.COMMIT_OFFSETS_MAX) {
      const offsets = positions
        .slice(at, at + limits.COMMIT_OFFSETS_MAX)
        .map(({ topicId, partition, nextOffset }) => ({ topicId, partition, nextOffset }))
      // Each is a transaction of its own, also where this is the second attempt.
      const of = { producerId: NO_PRODUCER, producerEpoch: this.#commits++ }
      const transaction = { ...of, coordinator: 0 }
      await this.#until('held', () => groups.hold({ group, member: null, generation: null, offsets, transaction }))
      await this.#until('settled', () => groups.settle({ group, ...of, isCommitted: true }))
    }
  }

  /** Asks again while a coordinator loads or the controller is away. */
  async #until(wanted: string, ask: () => Promise<{ readonly kind: string }>): Promise<void> {
    const { timers } = this.#context
    for (let tries = 1; ; tries++) {
      const { kind } = await ask()
      if (kind === wanted || (wanted === 'created' && kind === 'exists')) return
      if (tries === TRIES)
        throw new Refused('busy', `the cluster kept rejecting the restored state (${kind}). Retry the restore`)
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }
}

function nullIfMissing(error: unknown): null {
  if (error instanceof ArchiveError && error.code === 'not-found') return null
  throw error
}

function describeBad(object: string, readError: string | undefined): string {
  return readError === undefined ? `object ${object} is corrupt` : `object ${object} cannot be read (${readError})`
}

function notEmpty(topic: string): Refused {
  return new Refused(
    'not-empty',
    `topic "${topic}" already exists in this cluster. Stop its producers, delete it and retry`,
  )
}

/** Offsets of a topic that was archived mean the same records as before. Those of others would mean new ones. */
function keepsId({ config }: LostTopic): boolean {
  return config.archive !== undefined
}
