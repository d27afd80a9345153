// Invariant checker for the group simulation. It builds its own model from the applied records and validates each
// decision against that model after every event:
//
//   G1  A partition has at most one owner, and no current member processes a partition that another member owns.
//   G2  A commit is accepted only from the owner, under a generation in which it has owned the partition, and only
//       for processed records.
//   G3  An acknowledged commit is present after every reload.
//   G4  The generation of a member never decreases and identifies one assignment.
//   S   A member that sends no heartbeat within its session timeout is removed.
//   C   At least once: no unprocessed record is committed. At most once: no record is processed twice. Exactly once:
//       both hold, and a record counts as processed when its transaction commits.

import type {
  GroupCommand,
  GroupRecord,
  GroupReply,
  GroupsView,
  GroupView,
} from '../../../src/core/services/groups/index.ts'
import type { StateMachineDecision } from '../../../src/core/foundation/machine/index.ts'

export class GroupInvariantError extends Error {}

export function assertGroupInvariant(condition: boolean, what: () => string): asserts condition {
  if (!condition) throw new GroupInvariantError(what())
}

type MemberRecord = Extract<GroupRecord, { kind: 'member' }>

/** A consumer's own view of its membership and assignment. */
export interface ConsumerSelfView {
  readonly group: string
  readonly member: string
  readonly generation: number
  /** The partitions that the consumer is processing, as `<topic id>/<partition>`. */
  readonly owned: Iterable<string>
}

/** An offset commit and its position in the state log. */
export interface LoggedCommit {
  readonly place: string
  readonly at: number
}

interface GroupModel {
  readonly members: Map<string, MemberRecord>
  readonly offsets: Map<string, number>
}

const SESSION_EXPIRY_SLACK_MS = 2_500

export class GroupInvariantChecker {
  /** How many times each offset was processed, keyed by group and partition. */
  readonly handled = new Map<string, Uint16Array>()
  readonly deliveries = new Map<string, 'at-least-once' | 'at-most-once' | 'exactly-once'>()
  believers: () => Iterable<ConsumerSelfView> = () => []
  commits = 0
  refusals = 0
  #picture: GroupModel = { members: new Map(), offsets: new Map() }
  #isLoaded = false
  #isDirty = false
  /** The session deadline of each member. */
  readonly #patience = new Map<string, number>()
  /** The log position of the latest acknowledged commit of each partition. */
  readonly #acknowledged = new Map<string, number>()
  readonly #generations = new Map<string, { generation: number; held: string }>()
  /** The log position of the latest applied commit of each partition. */
  readonly #loggedAt = new Map<string, number>()
  readonly #published = new Map<string, GroupView>()
  readonly #gone = new Set<string>()
  #latest: LoggedCommit[] = []
  #failure: { error: unknown } | null = null
  readonly #now: () => number

  constructor(now: () => number) {
    this.#now = now
  }

  /** Captures a rejection of `work`, so that the next `check` throws it. */
  guard(work: Promise<unknown>): void {
    work.catch((error: unknown) => {
      this.#failure ??= { error }
    })
  }

  // --- state machine events ---

  created(): void {
    this.#picture = { members: new Map(), offsets: new Map() }
    this.#isLoaded = false
    this.#patience.clear()
    this.#loggedAt.clear()
  }

  loaded(): void {
    this.#isLoaded = true
    this.#isDirty = true
    // The machine may already have decided a poll, whose wait extends the session.
    for (const [key, { sessionMs }] of this.#picture.members)
      this.#patience.set(key, Math.max(this.#now() + sessionMs, this.#patience.get(key) ?? 0))
    for (const [place, at] of this.#acknowledged) {
      const found = this.#loggedAt.get(place) ?? -1
      assertGroupInvariant(
        found >= at || this.#gone.has(place),
        () => `G3: the commit of ${place} at offset ${at} was acknowledged, but the log has ${found}`,
      )
    }
  }

  decided(
    command: GroupCommand,
    { reply, records }: StateMachineDecision<GroupRecord, GroupReply, GroupCommand>,
  ): void {
    this.#latest = []
    this.#sign(command, reply)
    for (const record of records) {
      if (record.kind !== 'offset' && record.kind !== 'pending') continue
      const place = `${record.group}/${record.topicId}/${record.partition}`
      this.#checkCommit(command, place, record)
    }
  }

  applied(record: GroupRecord, at: number): void {
    const { members, offsets } = this.#picture
    switch (record.kind) {
      case 'member': {
        const key = `${record.group}/${record.member}`
        if (!members.has(key)) this.#patience.set(key, this.#now() + record.sessionMs)
        members.set(key, record)
        break
      }
      case 'member-removed':
        members.delete(`${record.group}/${record.member}`)
        break
      case 'offset':
        offsets.set(`${record.group}/${record.topicId}/${record.partition}`, record.nextOffset)
        this.#loggedAt.set(`${record.group}/${record.topicId}/${record.partition}`, at)
        this.#latest.push({ place: `${record.group}/${record.topicId}/${record.partition}`, at })
        return
      case 'offset-removed':
        offsets.delete(`${record.group}/${record.topicId}/${record.partition}`)
        // The topic was deleted, so its commits no longer have to survive.
        this.#gone.add(`${record.group}/${record.topicId}/${record.partition}`)
        return
      default:
        return
    }
    this.#isDirty = true
  }

  /** The commits in the latest decision, to be passed to `acknowledged`. */
  get latest(): readonly LoggedCommit[] {
    return this.#latest
  }

  /** Records that these commits were acknowledged to a client. */
  acknowledged(commits: readonly LoggedCommit[]): void {
    this.commits += commits.length
    for (const { place, at } of commits) {
      this.#acknowledged.set(place, Math.max(at, this.#acknowledged.get(place) ?? 0))
    }
  }

  /** Checks G4 against a committed view of the groups. */
  published({ groups }: GroupsView): void {
    for (const group of groups.values()) {
      if (this.#published.get(group.name) === group) continue
      this.#published.set(group.name, group)
      for (const { member, generation, assignment, revoke } of group.members.values()) {
        const key = `${group.name}/${member}`
        const held = [...assignment, ...revoke]
          .flatMap(({ topicId, partitions }) => partitions.map((partition) => `${topicId}/${partition}`))
          .sort()
          .join()
        const before = this.#generations.get(key)
        if (before !== undefined) {
          assertGroupInvariant(
            generation >= before.generation,
            () => `G4: the generation of ${key} decreased from ${before.generation} to ${generation}`,
          )
          assertGroupInvariant(
            generation > before.generation || held === before.held,
            () => `G4: the assignment of ${key} changed within generation ${generation} from ${before.held} to ${held}`,
          )
        }
        this.#generations.set(key, { generation, held })
      }
    }
  }

  // --- consumer events ---

  handle(group: string, place: string, offset: number): void {
    const key = `${group}/${place}`
    let counts = this.handled.get(key)
    if (counts === undefined) this.handled.set(key, (counts = new Uint16Array(64)))
    if (offset >= counts.length) {
      const more = new Uint16Array(Math.max(2 * counts.length, offset + 1))
      more.set(counts)
      this.handled.set(key, (counts = more))
    }
    counts[offset]++
    assertGroupInvariant(
      this.deliveries.get(group) === 'at-least-once' || counts[offset] === 1,
      () => `C: ${key} at offset ${offset} was processed twice with ${this.deliveries.get(group)} delivery`,
    )
  }

  // --- checks after every event ---

  /** Throws any error that `guard` has captured, and then checks G1. */
  check(): void {
    if (this.#failure !== null) throw this.#failure.error
    if (!this.#isLoaded || !this.#isDirty) return
    this.#isDirty = false
    const holders = new Map<string, string>()
    for (const [key, { group, holding, revoking }] of this.#picture.members) {
      for (const { topicId, partitions } of [...holding, ...revoking]) {
        for (const partition of partitions) {
          const place = `${group}/${topicId}/${partition}`
          const other = holders.get(place)
          assertGroupInvariant(other === undefined, () => `G1: ${place} is owned by both ${other} and ${key}`)
          holders.set(place, key)
        }
      }
    }
    for (const believer of this.believers()) {
      const key = `${believer.group}/${believer.member}`
      const record = this.#picture.members.get(key)
      if (record === undefined || record.isAway || record.joinedGeneration > believer.generation) continue
      for (const owned of believer.owned) {
        const holder = holders.get(`${believer.group}/${owned}`)
        assertGroupInvariant(
          holder === undefined || holder === key,
          () => `G1: ${key} processes ${owned}, which is owned by ${holder}`,
        )
      }
    }
  }

  /** Checks that no member has outlived its session. Called periodically while the state machine is active. */
  checkSilence(): void {
    // The consumers' own views may have changed too, so check G1 again.
    this.#isDirty = true
    for (const key of this.#picture.members.keys()) {
      const until = this.#patience.get(key) ?? Infinity
      assertGroupInvariant(
        this.#now() <= until + SESSION_EXPIRY_SLACK_MS,
        () => `S: the session of ${key} expired at ${until.toFixed(0)}, but it is still a member`,
      )
    }
  }

  /** Moves expired session deadlines to the current time, after a period in which the state machine could not act. */
  excuse(): void {
    for (const [key, until] of this.#patience) this.#patience.set(key, Math.max(until, this.#now()))
  }

  committed(group: string, place: string): number | null {
    return this.#picture.offsets.get(`${group}/${place}`) ?? null
  }

  // --- checks of one decision ---

  #sign(command: GroupCommand, reply: GroupReply): void {
    const isSign = [
      'joined',
      'left',
      'alive',
      'polled',
      'committed',
      'held',
      'settled',
      'claimed',
      'touched',
      'planned',
      'invalid-plan',
    ].includes(reply.kind)
    if (!isSign) this.refusals++
    if (!isSign || !('member' in command) || command.member === null) return
    const waitMs = 'waitMs' in command ? command.waitMs : 0
    const key = `${command.group}/${command.member}`
    const record = this.#picture.members.get(key)
    const sessionMs = command.kind === 'join' ? (command.sessionMs ?? 45_000) : (record?.sessionMs ?? 45_000)
    const until = this.#now() + sessionMs + waitMs
    // A shorter wait replaces a longer one, but a rejected append undoes that, so allow the later of the two deadlines.
    this.#patience.set(key, command.kind === 'touch' ? until : Math.max(until, this.#patience.get(key) ?? 0))
  }

  #checkCommit(
    command: GroupCommand,
    place: string,
    record: Extract<GroupRecord, { kind: 'offset' | 'pending' }>,
  ): void {
    assertGroupInvariant(
      ['commit', 'poll', 'claim-offsets', 'settle'].includes(command.kind),
      () => `G2: ${command.kind} committed ${place}`,
    )
    if ('member' in command && 'generation' in command && command.member !== null) {
      const key = `${command.group}/${command.member}`
      const holder = this.#picture.members.get(key)
      const held = [...(holder?.holding ?? []), ...(holder?.revoking ?? [])].find(
        ({ topicId, partitions }) => topicId === record.topicId && partitions.includes(record.partition),
      )
      assertGroupInvariant(held !== undefined, () => `G2: ${key} committed ${place}, which it does not own`)
      const { generation } = command
      assertGroupInvariant(
        generation === null || (generation >= held.since && generation <= holder!.generation),
        () =>
          `G2: ${key} committed ${place} with generation ${generation}, but has owned it only since generation ${held.since}`,
      )
    }
    if (this.deliveries.get(command.group) === 'at-most-once' || record.kind === 'pending') return
    const from = this.#picture.offsets.get(place) ?? 0
    const counts = this.handled.get(place)
    for (let offset = from; offset < record.nextOffset; offset++) {
      assertGroupInvariant(
        (counts?.[offset] ?? 0) > 0,
        () => `C: ${place} is committed up to offset ${record.nextOffset}, but offset ${offset} was not processed`,
      )
    }
  }
}
