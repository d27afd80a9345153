// Workload of three classic members of one group, which join, commit and leave through any broker. The invariants are:
//
//   F5  A generation has one leader and one assignment, and a join never returns an older generation.
//   F6  A member never commits in a generation that has been replaced.
//   F7  A fetched offset is never older than an acknowledged commit, and never one that was refused.

import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import type { WireClient } from '../../support/kafka/wire-client.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const groupId = 'kafka group'
const REFUSED = /^(UNKNOWN_MEMBER_ID|ILLEGAL_GENERATION|REBALANCE_IN_PROGRESS)$/

interface Member {
  memberId: string
  /** -1 while the member must join. */
  generationId: number
}

export class KafkaMembers {
  readonly steps = Array.from({ length: 3 }, () => {
    const member = { memberId: '', generationId: -1 }
    // Only some connections reach the coordinator, so each is used for several operations.
    return async (client: WireClient) => {
      for (let left = this.#random.int(1, 6); left > 0; left--) await this.#step(client, member)
    }
  })
  readonly #topic: string
  readonly #random: SimRandom
  readonly #say: (line: string) => void
  /** By generation. */
  readonly #leaders: string[] = []
  readonly #plans: string[] = []
  /** Every membership that has been granted. A paused process can use an old one. */
  readonly #memberships: Member[] = []
  /** Commit `n` stores the offset `n`. Its entry is the first commit that must replace it, or Infinity if any may. */
  readonly #replacedBy: number[] = []
  #acknowledged = -1

  constructor(topic: string, random: SimRandom, say: (line: string) => void) {
    this.#topic = topic
    this.#random = random
    this.#say = say
  }

  async #step(client: WireClient, member: Member): Promise<void> {
    const random = this.#random
    // A group without offsets can be deleted, after which its generations start again.
    if (this.#acknowledged < 0) return this.#commit(client, member)
    if (member.generationId < 0) return this.#join(client, member)
    await this.#commit(client, random.chance(0.2) ? random.pick(this.#memberships) : member)
    await this.#fetchOffset(client)
    if (random.chance(0.05)) await client.send('LeaveGroup', { groupId, members: [member] })
    if (REFUSED.test(errorOf(await client.send('Heartbeat', { groupId, ...member })) ?? '')) member.generationId = -1
  }

  async #join(client: WireClient, member: Member): Promise<void> {
    const newest = this.#leaders.length - 1
    const settings = {
      sessionTimeoutMs: 6_000,
      rebalanceTimeoutMs: 1_000,
      protocolType: 'sim',
      protocols: [{ name: 'p' }],
    }
    const joined = await client.send('JoinGroup', { groupId, memberId: member.memberId, ...settings })
    const { memberId, generationId, leader, members } = joined
    member.memberId = errorOf(joined) === 'UNKNOWN_MEMBER_ID' ? '' : memberId
    if (joined.errorCode !== 0) return
    this.#say(`Kafka member ${memberId} joined generation ${generationId}`)
    assertGuarantee(generationId >= newest, `F5: generation ${generationId} came after ${newest}`)
    assertGuarantee(
      (this.#leaders[generationId] ??= leader) === leader,
      `F5: generation ${generationId} has two leaders`,
    )

    const proposal = Buffer.from(`${generationId} ${this.#random.u32()}`)
    const assignments = members.map((one) => ({ memberId: one.memberId, assignment: proposal }))
    const synced = await client.send('SyncGroup', { groupId, memberId, generationId, assignments })
    if (synced.errorCode !== 0) return
    const plan = Buffer.from(synced.assignment).toString()
    const isAgreed = plan.startsWith(`${generationId} `) && (this.#plans[generationId] ??= plan) === plan
    assertGuarantee(isAgreed, `F5: a member of generation ${generationId} got the assignment "${plan}"`)
    member.generationId = generationId
    this.#memberships.push({ ...member })
  }

  async #commit(client: WireClient, { memberId, generationId }: Member): Promise<void> {
    const [newest, committedOffset] = [this.#leaders.length - 1, this.#replacedBy.push(Infinity) - 1]
    const topics = [{ name: this.#topic, partitions: [{ committedOffset }] }]
    const response = await client.send('OffsetCommit', {
      groupId,
      memberId,
      generationIdOrMemberEpoch: generationId,
      topics,
    })
    const error = errorOf(response.topics[0].partitions[0])
    if (REFUSED.test(error ?? '')) this.#replacedBy[committedOffset] = -1
    if (error !== null) return
    assertGuarantee(generationId >= newest, `F6: generation ${generationId} committed after ${newest} had begun`)
    this.#replacedBy[committedOffset] = this.#replacedBy.length
    this.#acknowledged = Math.max(this.#acknowledged, committedOffset)
  }

  async #fetchOffset(client: WireClient): Promise<void> {
    const acknowledged = this.#acknowledged
    const topics = [{ name: this.#topic, partitionIndexes: [0] }]
    const [group] = (await client.send('OffsetFetch', { groups: [{ groupId, topics }] })).groups
    if (group.errorCode !== 0) return
    const [{ committedOffset }] = group.topics[0].partitions
    assertGuarantee(
      this.#replacedBy[committedOffset] > acknowledged,
      `F7: offset ${committedOffset} came after ${acknowledged}`,
    )
  }
}
