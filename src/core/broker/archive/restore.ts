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

import { isInternalName, limits, type TopicId } from '../../base/index.ts'
import {
  archivedKey,
  type ArchivedLogCommand,
  type ArchivedLogReply,
  type ArchivedName,
  type ArchivedPart,
  type ArchivedStart,
  readEnd,
  readObjectName,
  RECORDS_PREFIX,
  TAIL_BYTES,
} from '../../archive/index.ts'
import {
  ARCHIVE_LEVEL,
  type ClusterImage,
  lostCluster,
  type LostCluster,
  type LostTopic,
  type TopicCommand,
  type TopicReply,
} from '../../cluster/index.ts'
import type { Timers } from '../../control/index.ts'
import { storedChecks, storedValue, UnreadableRecord } from '../../machine/index.ts'
import { ArchiveError, type Clock, type Codec, type ListedObject } from '../../ports/index.ts'
import type { Groups } from '../groups/groups.ts'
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
    ...{ state: 'running', why: null, detail: '', objects: 0, bytes: 0, topics: 0, emptyTopics: 0 },
    ...{ groups: 0, unknownObjects: 0, seenAt: null, lastRecordAt: null },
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
      await this.#context.ownership.take()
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
    if (image().featureLevel < ARCHIVE_LEVEL) throw new Refused('level-too-low', 'run naru cluster upgrade first')
    const owner = await this.#context.ownership.owner()
    if (owner === clusterId) throw new Refused('is-ours', 'this cluster writes to the archive already')
    if ((await store.read(CLUSTER_OBJECT, 0, 1).catch(nullIfMissing)) === null) {
      throw new Refused('nothing-archived', `the archive describes no cluster: no ${CLUSTER_OBJECT}`)
    }
    const lines = await readLines(store, CLUSTER_OBJECT, codec)
    if (lines === null) throw changed(CLUSTER_OBJECT)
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
    const seen = await store.read(SEEN_OBJECT, 0, 100).catch(nullIfMissing)
    const seenAt = seen === null ? null : Number(new TextDecoder().decode(seen))
    if (seenAt !== null && !Number.isSafeInteger(seenAt))
      throw new Refused('damaged', `${SEEN_OBJECT} does not say when`)
    this.progress.seenAt = seenAt
    if (this.#ask.takeOver) return
    if (seenAt === null) {
      throw new Refused('still-written', `cluster ${owner} may write to the archive: if it is lost, say --take-over`)
    }
    if (clock.now() - seenAt >= SEEN_MS) return
    const why = `cluster ${owner} wrote to the archive ${Math.round((clock.now() - seenAt) / 1_000)} s ago`
    throw new Refused('still-written', `${why}: if it is lost, say --take-over, or try again in three minutes`)
  }

  // --- records ---------------------------------------------------------------------------------------------------------

  async #adoptAll(lost: LostCluster): Promise<void> {
    const { store } = this.#context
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
    for (let after = ''; ;) {
      const page = await store.list(RECORDS_PREFIX, after)
      for (const object of await Promise.all(page.map((one) => this.#find(one)))) {
        if (object === null) continue
        if (name !== null && archivedKey(name) !== archivedKey(object.of)) await finish()
        name = object.of
        found.push(object)
      }
      if (page.length === 0) return finish()
      after = page.at(-1)!.name
    }
  }

  /** What an object says of itself; `part` is null where it is damaged. Null: it is none of records. */
  async #find({ name, bytes }: ListedObject): Promise<FoundPart | null> {
    const { store, codec } = this.#context
    const read = readObjectName(name)
    if (read === null) return null
    const { topicId, partition, attempt } = read
    const tail = await store.readAll(name, Math.max(0, bytes - TAIL_BYTES), bytes)
    this.progress.objects++
    return { of: { topicId, partition }, object: name, part: readEnd(tail, bytes, attempt, codec) }
  }

  async #adopt(topic: string, name: ArchivedName, found: readonly FoundPart[]): Promise<void> {
    const { progress } = this
    const parts = chainOf(found)
    const { spare, cutOff } = besideChain(found, parts)
    if (cutOff.length > 0 && !this.#ask.acceptDataLoss) {
      const [from, to] = [parts[0]?.baseOffset ?? 0, parts.at(-1)?.nextOffset ?? 0]
      const rest = from === to ? 'no record can be read' : `only offsets ${from} to ${to - 1} can be read`
      const damaged = found.find(({ part }) => part === null)
      const why = damaged === undefined ? `one is missing beside ${cutOff[0]}` : `${damaged.object} is damaged`
      throw new Refused('damaged', `of partition ${name.partition} of ${topic} ${rest}: ${why}`)
    }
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
    for (const { name } of await store.list(prefix, '')) {
      if (!LINES_OBJECT.test(name)) continue
      const lines = await readLines(store, name, codec)
      if (lines === null && !this.#ask.acceptDataLoss) throw changed(name)
      yield lines ?? []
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
      if (tries === TRIES) throw new Refused('busy', `the cluster does not take what is restored: ${kind}`)
      await new Promise<void>((resolve) => timers.at(timers.nowMs() + AGAIN_MS, { expire: resolve }))
    }
  }
}

function nullIfMissing(error: unknown): null {
  if (error instanceof ArchiveError && error.code === 'not-found') return null
  throw error
}

function changed(name: string): Refused {
  return new Refused('damaged', `${name} is cut short or changed`)
}

function notEmpty(topic: string): Refused {
  return new Refused('not-empty', `this cluster has a topic ${topic} of its own: delete it, and keep producers away`)
}

/** Offsets of a topic that was archived mean the same records as before. Those of others would mean new ones. */
function keepsId({ config }: LostTopic): boolean {
  return config.archive !== undefined
}
