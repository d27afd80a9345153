// Consumer group workload that sends requests through any broker. It checks these invariants:
//
//   G1  Two members never own the same partition, and a generation identifies the assignment of one member.
//   G2  A member's commit is rejected once another member has received the assignment of that partition.
//   G3  After a commit is acknowledged, every broker returns that commit or a later one.
//   G4  The generation of a member never decreases.
//   T   Transactional offsets become visible when the transaction commits, and never if it aborts.

import type { TopicId } from '../../../src/core/foundation/base/index.ts'
import { MemberPoll, type Membership, type MemberView } from '../../../src/core/services/groups/index.ts'
import type { SimBrokerClient, SimClientContext } from '../broker/clients.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

/** A topic that is never deleted, so that its committed offsets persist. */
const TOPIC = 'kept'

/** A commit that is pending in a transaction. */
interface PendingCommit {
  readonly number: number
  /** True if the group coordinator has acknowledged the pending commit. */
  readonly isKnown: boolean
}

/** Commits offset 0 for a group without members, with an increasing sequence number as commit metadata. */
class Committer implements SimBrokerClient {
  readonly #group: string
  #asked = 0
  #acknowledged = 0
  /** The pending transactional commit, or null if no transaction is open. */
  #held: PendingCommit | null = null
  readonly #aborted = new Set<number>()

  constructor(group: string) {
    this.#group = group
  }

  async step(site: SimClientContext): Promise<void> {
    const { broker, ledger } = site
    const topic = broker.image.topicNamed(TOPIC)
    if (topic === null) {
      ledger.ask(TOPIC)
      await broker.submit({ kind: 'create-topic', name: TOPIC, partitions: 1 })
    } else if (this.#held !== null) await this.#settle(site, this.#held)
    else await this.#commit(site, topic.id)
  }

  /** Commits the next number. Every third number is committed in a transaction. */
  async #commit(site: SimClientContext, topicId: TopicId): Promise<void> {
    const { groups } = site.broker
    const number = ++this.#asked
    const offsets = [{ topicId, partition: 0, nextOffset: 0, metadata: String(number) }]
    const ask = { group: this.#group, member: null, generation: null, offsets }
    if (number % 3 === 0) {
      this.#held = { number, isKnown: false }
      // The coordinator id does not exist, so that only this client can end the transaction for the group.
      const transaction = { producerId: 1, producerEpoch: number, coordinator: 99 }
      const { kind } = await groups.commitPendingOffsets({ ...ask, transaction })
      site.note(`${this.#group} hold ${number} ${kind}`)
      if (!site.isDead) this.#held = { number, isKnown: kind === 'held' }
      return
    }
    const reply = await groups.commit(ask)
    site.note(`${this.#group} commit ${number} ${reply.kind}`)
    if (!site.isDead && reply.kind === 'committed') this.#acknowledged = number
  }

  /** Ends the open transaction. Transactions with an odd number are aborted. */
  async #settle(site: SimClientContext, { number, isKnown }: PendingCommit): Promise<void> {
    const isCommitted = number % 2 === 0
    if (!isCommitted) this.#aborted.add(number)
    const reply = await site.broker.groups.settle({
      group: this.#group,
      producerId: 1,
      producerEpoch: number,
      isCommitted,
    })
    site.note(`${this.#group} settle ${number} ${reply.kind}`)
    if (site.isDead || reply.kind !== 'settled') return
    this.#held = null
    if (isCommitted && isKnown) this.#acknowledged = number
  }

  /** Checks G3 through any broker, including one that has not yet learned of a coordinator change. */
  async look(site: SimClientContext): Promise<void> {
    const least = this.#acknowledged
    const described = await site.broker.groups.describe(this.#group)
    if (site.isDead || (!('places' in described) && described.kind !== 'unknown-group')) return
    const found = 'places' in described ? Number(described.places[0]?.metadata ?? 0) : 0
    const isKept = found >= least && found <= this.#asked && !this.#aborted.has(found)
    assertGuarantee(
      isKept,
      `G3: group ${this.#group} has committed offset ${found}; acknowledged: ${least}, highest requested: ${this.#asked}`,
    )
  }
}

/** Checks the committed offset concurrently with the committing client. */
class CommitObserver implements SimBrokerClient {
  readonly #committer: Committer

  constructor(committer: Committer) {
    this.#committer = committer
  }

  step(site: SimClientContext): Promise<void> {
    return this.#committer.look(site)
  }
}

/** Returns the partitions that a member owns, including those that are being revoked. */
function ownedPartitions({ assignment, revoke }: MemberView): string[] {
  return [...assignment, ...revoke].flatMap(({ topicId, partitions }) => partitions.map((one) => `${topicId}/${one}`))
}

/** The assignments that the members of one group have received. */
class AssignmentHistory {
  /** The member name and its partitions, by generation. */
  readonly assigned = new Map<number, string>()
  /** The most recent owner of each partition. */
  readonly holders = new Map<string, { readonly member: string; readonly generation: number }>()

  note({ member }: Membership): void {
    const { generation } = member
    const held = `${member.member} ${ownedPartitions(member).sort().join(' ')}`
    const before = this.assigned.get(generation) ?? held
    assertGuarantee(before === held, `G1: generation ${generation} has two assignments, ${before} and ${held}`)
    this.assigned.set(generation, held)
    for (const place of ownedPartitions(member)) {
      if ((this.holders.get(place)?.generation ?? 0) < generation) this.holders.set(place, member)
    }
  }
}

class Member implements SimBrokerClient {
  readonly #name: string
  readonly #told: AssignmentHistory
  readonly #random: SimRandom
  #generation = 0
  /** Every partition that was ever assigned to this member, with the generation of the assignment. */
  readonly #held: { readonly place: string; readonly generation: number }[] = []

  constructor(name: string, told: AssignmentHistory, random: SimRandom) {
    this.#name = name
    this.#told = told
    this.#random = random
  }

  async step(site: SimClientContext): Promise<void> {
    const { groups } = site.broker
    const [group, member] = ['shared', this.#name]
    if (this.#random.chance(0.2)) await this.#lookAtAll(site)
    if (this.#held.length > 0 && this.#random.chance(0.3)) await this.#commit(site)
    const poll = await groups.poll({ group, member, generation: null, commit: [], waitMs: this.#random.int(0, 20) })
    if (poll instanceof MemberPoll) {
      this.#note(site, poll.membership)
      await poll.session.wait(site.broker.monotonicMs() + 5)
      const standing = await poll.end()
      if ('settings' in standing) this.#note(site, standing)
      return
    }
    if (site.isDead || (poll.kind !== 'unknown-member' && poll.kind !== 'unknown-group')) return
    const joined = await groups.join({ group, member, topics: ['t', 'u', TOPIC], sessionMs: 10_000 })
    if ('settings' in joined) this.#note(site, joined)
  }

  #note(site: SimClientContext, told: Membership): void {
    if (site.isDead) return
    const { generation } = told.member
    assertGuarantee(
      generation >= this.#generation,
      `G4: the generation of ${this.#name} decreased from ${this.#generation} to ${generation}`,
    )
    if (generation > this.#generation) {
      site.note(`${this.#name} is at generation ${generation}`)
      this.#held.push(...ownedPartitions(told.member).map((place) => ({ place, generation })))
    }
    this.#generation = generation
    this.#told.note(told)
  }

  /** Commits under a random current or past assignment, to simulate delayed commits, and checks G2. */
  async #commit(site: SimClientContext): Promise<void> {
    const member = this.#name
    const { place, generation } = this.#random.pick(this.#held)
    const holder = this.#told.holders.get(place)
    const [topicId, partition] = place.split('/')
    const offsets = [{ topicId: topicId as TopicId, partition: Number(partition), nextOffset: 0 }]
    const reply = await site.broker.groups.commit({ group: 'shared', member, generation, offsets })
    if (site.isDead || reply.kind !== 'committed' || holder === undefined) return
    const isHeld = holder.member === member || holder.generation < generation
    assertGuarantee(
      isHeld,
      `G2: ${member} committed ${place} in generation ${generation}, but ${holder.member} has owned it since generation ${holder.generation}`,
    )
  }

  async #lookAtAll(site: SimClientContext): Promise<void> {
    const described = await site.broker.groups.describe('shared')
    if (site.isDead || !('places' in described)) return
    const held = new Map<string, string>()
    for (const one of described.group.members.values()) {
      for (const place of ownedPartitions(one)) {
        assertGuarantee(!held.has(place), `G1: ${place} is owned by both ${held.get(place)} and ${one.member}`)
        held.set(place, one.member)
      }
    }
  }
}

export function createGroupClients(random: SimRandom): SimBrokerClient[] {
  const told = new AssignmentHistory()
  const members = ['m1', 'm2', 'm3'].map((name) => new Member(name, told, random))
  const committers = ['g1', 'g2'].map((group) => new Committer(group))
  return [...committers, ...committers.map((one) => new CommitObserver(one)), ...members]
}
