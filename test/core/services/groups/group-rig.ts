// A test broker with helpers that join, poll and commit as a member of a consumer group.

import { StateBatchEncoder } from '../../../../src/core/services/coordinator/state-batch-encoder.ts'
import { PartitionStateLog } from '../../../../src/core/services/coordinator/partition-state-log.ts'
import {
  type DescribedGroup,
  type GroupServiceRefusal,
  MemberPoll,
  type MembershipResult,
  type JoinCommand,
  type Membership,
  type OffsetCommit,
} from '../../../../src/core/services/groups/index.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { BrokerRig, type DecodedTestRecord, drainFetchSession } from '../../../support/broker-rig.ts'

export interface GroupPollResult {
  /** The record values that were read, keyed by partition, such as `0: ['a', 'b']`. */
  read: Record<number, string[]>
  /** The offsets to commit after the records are processed. */
  behind: OffsetCommit[]
  standing: MembershipResult
}

export class GroupRig extends BrokerRig {
  join(group: string, member: string, topics: readonly string[], fields: Partial<JoinCommand> = {}): MembershipResult {
    return this.run(this.broker.groups.join({ group, member, topics, ...fields }))
  }

  joined(group: string, member: string, topics: readonly string[], fields: Partial<JoinCommand> = {}): Membership {
    return requireMembership(this.join(group, member, topics, fields))
  }

  poll(group: string, member: string, commit: readonly OffsetCommit[] = []): GroupPollResult {
    return this.run(this.polling(group, member, commit))
  }

  async polling(group: string, member: string, commit: readonly OffsetCommit[] = []): Promise<GroupPollResult> {
    const poll = await this.broker.groups.poll({ group, member, generation: null, commit, waitMs: 0 })
    if (!(poll instanceof MemberPoll)) throw new Error(JSON.stringify(poll))
    return readAllFromPoll(poll)
  }

  refusedPoll(group: string, member: string, commit: readonly OffsetCommit[] = []): GroupServiceRefusal {
    const poll = this.run(this.broker.groups.poll({ group, member, generation: null, commit, waitMs: 0 }))
    if (poll instanceof MemberPoll) throw new Error('it was not refused')
    return poll
  }

  commit(
    group: string,
    member: string | null,
    offsets: readonly OffsetCommit[],
    generation: number | null = null,
  ): string {
    return this.run(this.broker.groups.commit({ group, member, generation, offsets })).kind
  }

  /** Sends a heartbeat and returns the member's current membership. */
  standing(group: string, member: string): Membership {
    const ask = { group, member, generation: null, owned: null }
    return requireMembership(this.run(this.broker.groups.heartbeat(ask, null)))
  }

  described(group: string): DescribedGroup {
    const described = this.run(this.broker.groups.describe(group))
    if (!('places' in described)) throw new Error(described.kind)
    return described
  }

  membersOf(group: string): string[] {
    return [...this.described(group).group.members.keys()]
  }

  /** Formats the group's committed offset, lag and owner for each partition, such as 'orders/0 5 lag 2 of m'. */
  places(group: string): string[] {
    return this.described(group).places.map(({ topic, partition, nextOffset, lag, member }) => {
      const holder = member === null ? '' : ` of ${member}`
      return `${topic}/${partition} ${nextOffset ?? '-'} lag ${lag ?? '-'}${holder}`
    })
  }

  /**
   * Appends a record to `topic` without validation, as a faulty or newer version might. The caller must restart the
   * broker afterwards.
   */
  appendUnchecked(partition: number, key: string, value: string, topic = '__groups'): void {
    const route = this.broker.routeOf(topic)
    const replica = route instanceof TopicRoutingTable ? route.replica(partition) : null
    const journal = new PartitionStateLog(
      replica!,
      new StateBatchEncoder(bunCodec, this.clock),
      () => true,
      () => {},
    )
    const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
    journal.append([{ key: bytes(key), value: bytes(value) }])
    this.run(replica!.settled())
  }

  groupNames(): string[] {
    const groups = this.run(this.broker.groups.list())
    if ('kind' in groups) throw new Error(groups.kind)
    return groups.map(({ group }) => group)
  }

  topicId(topic: string): OffsetCommit['topicId'] {
    return this.broker.image.topicNamed(topic)!.id
  }

  at(topic: string, partition: number, nextOffset: number): OffsetCommit {
    return { topicId: this.topicId(topic), partition, nextOffset }
  }
}

/** Reads all available records of a poll, as the HTTP layer does before it responds. */
export async function readAllFromPoll(poll: MemberPoll): Promise<GroupPollResult> {
  const read: Record<number, string[]> = {}
  const records = await drainFetchSession(poll.session)
  for (const [partition, some] of records) read[partition] = some.map(({ value }: DecodedTestRecord) => value)
  const standing = await poll.prepareToSend()
  const behind = poll.session.positions.map(({ topic, reader: place, offset }) => ({
    topicId: topic.id,
    partition: place.partition,
    nextOffset: offset,
    leaderEpoch: offset === 0 ? null : place.epochAt(offset - 1),
  }))
  return { read, behind, standing }
}

export function requireMembership(standing: MembershipResult): Membership {
  if (!('member' in standing && 'settings' in standing)) throw new Error(JSON.stringify(standing))
  return standing
}

/** Formats a member's assigned partitions, such as 'orders 0,1 · returns 3'. */
export function formatMemberAssignment(rig: BrokerRig, { member }: Membership): string {
  const topics = member.assignment.map(({ topicId, partitions }) => {
    return `${rig.broker.image.topicById(topicId)?.name} ${partitions.join()}`
  })
  return topics.toSorted().join(' · ')
}
