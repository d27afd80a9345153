// Transaction workload that sends requests through any broker: workers that process a sequence of jobs exactly once,
// single-request transactions, and read-committed consumers. `transaction-history.ts` lists the invariants.

import { isBugInjected } from '../../../src/core/foundation/base/index.ts'
import type { Broker } from '../../../src/core/broker/index.ts'
import { FetchSession } from '../../../src/core/data/fetch/index.ts'
import {
  DeferredTransactionHandle,
  runSingleRequestTransaction,
} from '../../../src/core/services/transactions/index.ts'
import { ProduceSession } from '../../../src/core/data/produce/index.ts'
import type { TransactionHandle } from '../../../src/core/data/contracts/index.ts'
import {
  addRecordsToSession,
  buildFetchRequest,
  buildProduceRequest,
  decodeBatchRecords,
  buildIdempotencyKey,
} from '../../support/broker-rig.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { CursorEpochChecker } from '../broker/cursor-check.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'
import { type TransactionAttempt, TransactionHistory } from './transaction-history.ts'

/** Partition count by topic name. These topics are never trimmed or deleted. */
const TOPICS: ReadonlyMap<string, number> = new Map([
  ['tx', 2],
  ['ty', 1],
])
const TOPIC_PARTITIONS = Array.from(TOPICS, ([topic, count]) =>
  Array.from({ length: count }, (_, i) => [topic, i] as const),
).flat()
type TopicPartitionPair = (typeof TOPIC_PARTITIONS)[number]

/** The records of one produce request. They go to one partition and have their own idempotency key. */
interface PartitionWrite {
  readonly place: TopicPartitionPair
  readonly ids: readonly string[]
}

/** Returns true if all topics exist. Otherwise requests the creation of the first missing topic and returns false. */
async function ensureTopics({ broker, ledger }: SimClientContext): Promise<boolean> {
  for (const [name, partitions] of TOPICS) {
    ledger.checkedElsewhere.add(name)
    if (broker.image.topicNamed(name) !== null) continue
    await broker.submit({ kind: 'create-topic', name, partitions })
    return false
  }
  return true
}

abstract class TransactionClient implements SimBrokerClient {
  protected readonly random: SimRandom
  protected readonly history: TransactionHistory

  constructor(random: SimRandom, history: TransactionHistory) {
    this.random = random
    this.history = history
  }

  abstract act(site: SimClientContext): Promise<void>

  async step(site: SimClientContext): Promise<void> {
    if (await ensureTopics(site)) await this.act(site)
  }

  /** Waits for a response, but sometimes times out early and resolves to undefined, so that the client must retry. */
  protected patience<T>(site: SimClientContext, answer: Promise<T>): Promise<T | void> {
    return this.random.chance(0.25) ? Promise.race([answer, site.sleep(this.random.between(0, 20))]) : answer
  }

  /** Creates new records for a random subset of the partitions. */
  protected parts(attempt: TransactionAttempt, from: number): PartitionWrite[] {
    const { random } = this
    let next = from
    return random
      .shuffled(TOPIC_PARTITIONS)
      .slice(0, random.int(1, TOPIC_PARTITIONS.length))
      .map((place) => ({ place, ids: Array.from({ length: random.int(1, 3) }, () => `${attempt.name}.${next++}`) }))
  }
}

/** The state of a worker's transaction. */
interface WorkerTransaction {
  readonly attempt: TransactionAttempt
  readonly handle: TransactionHandle
  /** Requests that were rejected or have an unknown outcome. They are retried with the same idempotency keys. */
  readonly unsure: Set<PartitionWrite>
  records: number
  /** True once a commit or abort has been requested. */
  isEnding: boolean
}

/**
 * Processes jobs sequentially, each in its own transaction. An unnamed worker retries the end request until it learns
 * the outcome. A named worker resumes from the committed offset of its group, as it would after a crash. It shares its
 * name and group with a second worker that may take over at any time.
 */
class Worker extends TransactionClient {
  readonly #name: string
  readonly #isNamed: boolean
  #job = 1
  /** True if the other worker with this name has taken over. This worker then backs off for a while. */
  #isFenced = false
  /** A transaction that has begun but whose job has not been determined yet. */
  #begun: TransactionHandle | null = null
  #work: WorkerTransaction | null = null
  /** A finished transaction whose end request is sent again, to simulate a long-delayed request. */
  #earlier: WorkerTransaction | null = null

  constructor(name: string, isNamed: boolean, random: SimRandom, history: TransactionHistory) {
    super(random, history)
    this.#name = name
    this.#isNamed = isNamed
  }

  async act(site: SimClientContext): Promise<void> {
    for (let acts = this.random.int(1, 4); acts > 0 && !site.isDead; acts--) await this.#actOnce(site)
  }

  async #actOnce(site: SimClientContext): Promise<void> {
    const { random } = this
    if (this.#earlier !== null && random.chance(0.1)) return this.#askEnd(site, this.#earlier, 0)
    if (this.#begun !== null) return this.#learn(site, this.#begun)
    const work = this.#work
    if (work === null) return this.#begin(site)
    if (work.isEnding) return this.#end(site, work)
    if (random.chance(0.03)) {
      site.note(`${work.attempt.name} is abandoned`)
      this.#work = null
      return
    }
    if (work.unsure.size > 0 && random.chance(0.7)) return this.#send(site, work, [...work.unsure])
    if (work.records > 0 && random.chance(0.4)) return this.#finish(site, work)
    const parts = this.parts(work.attempt, work.records)
    for (const { ids } of parts) work.records += ids.length
    return this.#send(site, work, parts)
  }

  async #begin(site: SimClientContext): Promise<void> {
    if (this.#isFenced && this.random.chance(0.95)) return
    const timeoutMs = this.random.pick([1_000, 3_000, 8_000])
    const name = this.#isNamed ? this.#name : null
    const ask = { name, timeoutMs, waitMs: 500, partitions: [], request: null }
    const begun = await site.broker.transactions.begin(ask)
    if (site.isDead || begun.kind !== 'begun')
      return site.note(`${this.#name} failed to begin a transaction: ${begun.kind}`)
    this.#begun = begun.handle
  }

  /** Determines the next job. The previous owner of the name is fenced and can no longer change the result. */
  async #learn(site: SimClientContext, handle: TransactionHandle): Promise<void> {
    const position = this.#isNamed ? await fetchLastCommittedJob(site.broker, this.#name) : this.#job - 1
    if (site.isDead || position === null) return
    this.#begun = null
    this.#isFenced = false
    this.#job = position + 1
    const attempt = this.history.attempt(`${this.#name}.${this.#job}`)
    site.note(`${attempt.name} begins as ${handle.producerId}@${handle.producerEpoch}`)
    this.#work = { attempt, handle, unsure: new Set(), records: 0, isEnding: false }
  }

  async #send(site: SimClientContext, work: WorkerTransaction, parts: readonly PartitionWrite[]): Promise<void> {
    for (const part of parts) work.unsure.add(part)
    await Promise.all(
      parts.map(async (part) => {
        const [topic, partition] = part.place
        const fields = { partition, transaction: work.handle, idempotency: buildIdempotencyKey(part.ids[0]) }
        const session = await site.broker.openProduce(buildProduceRequest(topic, fields))
        if (!(session instanceof ProduceSession)) return
        addRecordsToSession(
          session,
          part.ids.map((id) => `${id}|`),
        )
        const outcome = await this.patience(site, session.finish())
        if (outcome === undefined) return
        const { refusal } = outcome
        site.note(`${part.ids.join(' ')} to ${topic}/${partition}: ${refusal?.kind ?? 'kept'}`)
        if (refusal?.kind === 'transaction-fenced') this.#isFenced = true
        if (site.isDead || (refusal !== null && !refusal.kind.startsWith('transaction-'))) return
        // The worker may still request a commit of a transaction that the coordinator has already ended.
        if (work.unsure.delete(part) && refusal === null) work.attempt.kept.push(...part.ids)
      }),
    )
  }

  /** Ends the transaction. Always aborts if a produce request is still unacknowledged. */
  async #finish(site: SimClientContext, work: WorkerTransaction): Promise<void> {
    const isGood = work.unsure.size === 0 && this.random.chance(0.8)
    if (isGood && this.#isNamed && !(await this.#hold(site, work))) return
    if (site.isDead) return
    work.attempt.isCommitAsked = isGood
    await this.#end(site, work)
  }

  /**
   * Adds the job number to the transaction as an offset commit, so that the job is done exactly if the transaction
   * commits.
   */
  async #hold(site: SimClientContext, { handle, attempt }: WorkerTransaction): Promise<boolean> {
    const topicId = site.broker.image.topicNamed('tx')!.id
    const offsets = [{ topicId, partition: 0, nextOffset: 0, metadata: String(this.#job) }]
    const ask = { group: this.#name, member: null, generation: null, offsets }
    const held = await site.broker.transactions.commitPendingOffsets(handle, ask)
    site.note(`${attempt.name} adds pending offsets: ${held.kind}`)
    if (held.kind === 'transaction-fenced') this.#isFenced = true
    if (held.kind !== 'held' && this.random.chance(0.5)) this.#work = null
    return held.kind === 'held'
  }

  async #end(site: SimClientContext, work: WorkerTransaction): Promise<void> {
    const { attempt } = work
    if (work.isEnding && attempt.isCommitAsked && isBugInjected('abort-unknown-commit')) {
      await endTransaction(site, work.handle, false, 0)
      this.#work = null
      return
    }
    work.isEnding = true
    await this.#askEnd(site, work, this.random.pick([0, 50, 1_000]))
    if (this.#isNamed && this.random.chance(0.2)) this.#work = null
    if (attempt.isCommitted === null || this.#work !== work) return
    if (attempt.isCommitted) this.#job++
    this.#earlier = work
    this.#work = null
  }

  /** Sends the end request. Retries always repeat the original decision to commit or abort. */
  async #askEnd(site: SimClientContext, { attempt, handle }: WorkerTransaction, waitMs: number): Promise<void> {
    const isCommitted = attempt.isCommitAsked
    const ended = await this.patience(site, endTransaction(site, handle, isCommitted, waitMs))
    if (ended === undefined) return site.note(`${attempt.name} received no response`)
    site.note(`${attempt.name} ${isCommitted ? 'commits' : 'aborts'}: ${JSON.stringify(ended)}`)
    if (site.isDead) return
    const { kind } = ended
    assertGuarantee(kind !== 'unknown-transaction', `${attempt.name} is unknown to the coordinator`)
    if (kind === 'ended' || kind === 'transaction-ended') this.history.told(attempt, ended.isCommitted)
    if (kind !== 'transaction-fenced') return
    this.#isFenced = true
    this.history.told(attempt, false)
  }
}

function endTransaction(
  { broker }: SimClientContext,
  { coordinator, ...id }: TransactionHandle,
  isCommitted: boolean,
  waitMs: number,
): ReturnType<Broker['transactions']['end']> {
  return broker.transactions.end(coordinator, { id, by: 'holder', isCommitted, result: null, waitMs })
}

/**
 * Resolves to the number of the last job that the group has committed, or null if this broker cannot describe the
 * group.
 */
async function fetchLastCommittedJob(broker: Broker, group: string): Promise<number | null> {
  const described = await broker.groups.describe(group)
  if ('places' in described) return Number(described.places[0]?.metadata ?? 0)
  return described.kind === 'unknown-group' ? 0 : null
}

interface OneShotAttempt {
  readonly attempt: TransactionAttempt
  readonly parts: readonly PartitionWrite[]
  /** The result in the first successful response, or null until then. */
  result: string | null
}

/**
 * Sends single-request transactions. Each is retried with the same key until it commits, and sometimes afterwards too.
 */
class OneShotClient extends TransactionClient {
  readonly #name: string
  #request: OneShotAttempt | null = null
  #count = 0

  constructor(name: string, random: SimRandom, history: TransactionHistory) {
    super(random, history)
    this.#name = name
  }

  async act(site: SimClientContext): Promise<void> {
    const request = (this.#request ??= this.#next())
    const { attempt, parts } = request
    const transaction = new DeferredTransactionHandle()
    const sessions: ProduceSession[] = []
    for (const { place, ids } of parts) {
      const [topic, partition] = place
      const session = await site.broker.openProduce(buildProduceRequest(topic, { partition, transaction }))
      if (!(session instanceof ProduceSession)) {
        for (const one of sessions) one.abandon()
        return
      }
      addRecordsToSession(
        session,
        ids.map((id) => `${id}|`),
      )
      sessions.push(session)
    }
    const key = { keyHash: buildIdempotencyKey(attempt.name).keyHash.toHex(), digest: attempt.name }
    const answer = runSingleRequestTransaction(site.broker.transactions, {
      sessions,
      transaction,
      offsets: null,
      request: key,
      timeoutMs: this.random.pick([500, 3_000]),
      resultOf: (outcomes) => JSON.stringify(outcomes.map(({ partitions }) => partitions)),
    })
    const outcome = await this.patience(site, answer)
    if (outcome === undefined) return
    const told = outcome.kind === 'committed' ? outcome.result : outcome.refusal.kind
    site.note(`${attempt.name} ${outcome.kind} ${told}`)
    if (site.isDead || outcome.kind !== 'committed') return
    const { result } = outcome
    assertGuarantee(
      (request.result ?? result) === result,
      `the result of ${attempt.name} changed from ${request.result} to ${result}`,
    )
    if (request.result === null) attempt.kept.push(...parts.flatMap(({ ids }) => ids))
    request.result = result
    this.history.told(attempt, true)
    if (this.random.chance(0.6)) this.#request = null
  }

  #next(): OneShotAttempt {
    const attempt = this.history.attempt(`${this.#name}.${this.#count++}`)
    attempt.isCommitAsked = true
    return { attempt, parts: this.parts(attempt, 0), result: null }
  }
}

/** A consumer that reads the committed records and then waits for new ones. */
class CommittedReader extends TransactionClient {
  async act(site: SimClientContext): Promise<void> {
    const { random } = this
    const start = random.pick([{ kind: 'earliest' as const }, { kind: 'last' as const, count: 3 }])
    const topics = random.pick([['tx'], ['ty'], ['tx', 'ty']])
    const request = buildFetchRequest('', { topics, start, clamp: true, isNearest: random.chance(0.3) })
    const session = await site.broker.openFetch(request)
    if (!(session instanceof FetchSession)) return
    const cursors = new CursorEpochChecker()
    for (let looks = random.int(1, 4); looks > 0 && !site.isDead; looks--) {
      await readCommitted(session, site, this.history, cursors, random.pick([1, 1_000, 100_000]))
      if ((await session.wait(site.broker.monotonicMs() + random.int(1, 200))) === 'closing') return
      cursors.look(session)
    }
    session.close()
  }
}

async function readCommitted(
  session: FetchSession,
  site: SimClientContext,
  history: TransactionHistory,
  cursors: CursorEpochChecker,
  bytesMax: number,
): Promise<void> {
  for (;;) {
    const next = session.next(bytesMax)
    const slice = next instanceof Promise ? await next : next
    if (slice === null || site.isDead) return
    const { reader: place, topic, offset } = slice.position
    const records = decodeBatchRecords(slice.bytes, offset)
    site.ledger.saw(topic.id, place.partition, records)
    history.saw(topic.id, place.partition, offset, slice.nextOffset, records)
    cursors.advance(slice)
    cursors.look(session)
  }
}

export class TransactionClients {
  readonly clients: readonly SimBrokerClient[]
  readonly topics = [...TOPICS.keys()]
  readonly history = new TransactionHistory()
  readonly #names = ['w1', 'w2']

  constructor(random: SimRandom) {
    const { history } = this
    const named = this.#names.flatMap((name) => [1, 2].map(() => new Worker(name, true, random, history)))
    const others = ['w3', 'w4'].map((name) => new Worker(name, false, random, history))
    const reader = new CommittedReader(random, history)
    this.clients = [...named, ...others, new OneShotClient('s1', random, history), reader]
  }

  /**
   * Checks exactly-once processing. Call it after all logs are loaded into the history. Resolves to false if a group is
   * not available yet.
   */
  async check(brokers: readonly Broker[]): Promise<boolean> {
    const done = this.history.check()
    for (const name of this.#names) {
      const told = await Promise.all(brokers.map((broker) => fetchLastCommittedJob(broker, name)))
      const position = told.find((one) => one !== null)
      if (position === undefined) return false
      const count = [...done].filter((job) => job.startsWith(`${name}.`)).length
      const isWhole = Array.from({ length: count }, (_, i) => `${name}.${i + 1}`).every((job) => done.has(job))
      assertGuarantee(
        isWhole && position === count,
        `exactly once: ${name} has completed ${count} jobs, but its committed offset is ${position}`,
      )
    }
    return true
  }
}
