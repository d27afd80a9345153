// Selects the offset commits that the audit log shows. Tools move a group's offsets with the same request as consumers,
// some of them as members, so a commit counts as a change if it rewinds or passes records that were not fetched.
//
// Only the leader of a partition sees its fetches. For a partition that another broker leads, the first move after a
// client has connected or joined is logged instead.

import type { Replica } from '../../../../core/data/replicas/index.ts'
import type { ClassicOffset } from '../../../../core/services/groups/index.ts'
import type { AuditDetails } from '../../../auth/index.ts'
import { type Broker, describeOffsets } from '../../../operations/index.ts'

/** The period of `SKIPS_MAX`, and the pause after which a client outside a group no longer counts as a consumer. */
const CONSUMING_MS = 5 * 60_000
/** Limits the entries of a consumer that keeps seeking, or that fetches with other credentials. */
const SKIPS_MAX = 20
const RUNS_PER_PARTITION_MAX = 256
const GROUPS_PER_CONNECTION_MAX = 64

interface Client {
  readonly permitted: Broker
  readonly session: { readonly caller: { readonly principal: string } }
}

/** Consecutive offsets that one connection has fetched. */
interface FetchRun {
  readonly principal: string
  /** Increases with each new run. */
  readonly serial: number
  readonly from: number
  until: number
}

/** The commits of one connection for one group. */
interface Committer {
  /** The runs up to this one began before the member joined, and so belong to other consumers. */
  readonly joinSerial: number
  /** The partitions whose offsets it has moved. */
  readonly moved: Set<string>
  committedAtMs: number
  periodStartMs: number
  skips: number
  /** Counts an operator's further moves on the partitions of other brokers. A tool makes only a few. */
  unverified: number
}

export class CommitAudit {
  /** `all` starts with the run that was extended longest ago. `current` is by connection. */
  readonly #runs = new WeakMap<Replica, { readonly all: Set<FetchRun>; readonly current: WeakMap<object, FetchRun> }>()
  readonly #committers = new WeakMap<object, Map<string, Committer>>()
  #serial = 0

  noteFetch({ session }: Client, replica: Replica, from: number, until: number): void {
    const { all, current } = this.#runs.getOrInsertComputed(replica, () => ({ all: new Set(), current: new WeakMap() }))
    let run = current.get(session)
    if (run === undefined || from < run.from || from > run.until) {
      run = { principal: session.caller.principal, serial: ++this.#serial, from, until }
      current.set(session, run)
    } else if (until <= run.until) return
    run.until = until
    all.delete(run)
    all.add(run)
    if (all.size > RUNS_PER_PARTITION_MAX) all.delete(all.values().next().value!)
  }

  noteJoin(client: Client, group: string): void {
    this.#addCommitter(client, group, this.#serial)
  }

  /** Call it before a commit. Resolves to null if it is ordinary consumption. */
  describe(
    client: Client,
    group: string,
    offsets: readonly ClassicOffset[],
    isOperator: boolean,
  ): Promise<AuditDetails | null> {
    const { permitted: broker, session } = client
    const nowMs = broker.monotonicMs()
    const committer = this.#committers.get(session)?.get(group) ?? this.#addCommitter(client, group, 0)
    const isReset = isOperator && nowMs - committer.committedAtMs >= CONSUMING_MS
    committer.committedAtMs = nowMs
    if (nowMs - committer.periodStartMs >= CONSUMING_MS) {
      committer.periodStartMs = nowMs
      committer.skips = 0
    }
    return describeOffsets(broker, group, offsets, ({ topicId, partition, nextOffset }, previous) => {
      if (nextOffset === previous) return isReset ? {} : null
      const isFirst = !committer.moved.has(`${topicId}/${partition}`)
      committer.moved.add(`${topicId}/${partition}`)
      if (isReset || nextOffset < (previous ?? -1)) return {}
      const replica = broker.route(topicId)?.replica(partition) ?? null
      if (replica === null)
        return isFirst || (isOperator && committer.unverified++ < SKIPS_MAX) ? { fetched: 'unknown' } : null
      const runs = [...(this.#runs.get(replica)?.all ?? [])].filter(
        ({ principal, serial }) =>
          principal === session.caller.principal && (!isFirst || serial > committer.joinSerial),
      )
      if (covers(runs, Math.max(previous ?? nextOffset, replica.startOffset), nextOffset)) return null
      return isFirst || committer.skips++ < SKIPS_MAX ? { fetched: 'no' } : null
    })
  }

  #addCommitter({ session }: Client, group: string, joinSerial: number): Committer {
    const committers = this.#committers.getOrInsertComputed(session, () => new Map())
    const committer = {
      joinSerial,
      moved: new Set<string>(),
      committedAtMs: -Infinity,
      periodStartMs: -Infinity,
      skips: 0,
      unverified: 0,
    }
    committers.set(group, committer)
    if (committers.size > GROUPS_PER_CONNECTION_MAX) committers.delete(committers.keys().next().value!)
    return committer
  }
}

function covers(runs: readonly FetchRun[], from: number, until: number): boolean {
  let reached = from
  for (const run of runs.toSorted((a, b) => a.from - b.from)) {
    if (run.from > reached) return false
    if (run.until >= until) return true
    reached = Math.max(reached, run.until)
  }
  return false
}
