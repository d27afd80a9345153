// Workload of three members of the consumer protocol (KIP-848), which lose responses, release partitions late, leave and
// restart. The invariants are:
//
//   F12  A partition goes to another member only after its owner has released it or has been removed.
//   F13  A member never commits in an epoch from before its partition went to another member.

import { errorOf } from '../../edge/frontends/kafka/kafka-rig.ts'
import { firstError } from '../../support/kafka/transactions.ts'
import type { WireClient } from '../../support/kafka/wire-client.ts'
import { assertGuarantee } from '../broker/ledger.ts'
import type { SimRandom } from '../random.ts'

const groupId = 'kafka consumers'
const EXPELLED = /^(UNKNOWN_MEMBER_ID|FENCED_MEMBER_EPOCH)$/

interface Grant {
  readonly memberId: string
  readonly memberEpoch: number
  readonly partition: number
}

interface Member {
  readonly memberId: string
  readonly instanceId: string | null
  memberEpoch: number
  owned: Grant[]
}

export class KafkaConsumers {
  readonly steps = ['a', 'b', 'static'].map((memberId) => {
    const member: Member = { memberId, instanceId: memberId === 'static' ? memberId : null, memberEpoch: 0, owned: [] }
    return async (client: WireClient) => {
      // A group without offsets can be deleted, after which its epochs start again.
      this.#hasOffset ||= await this.#commit(client, { memberId: '', memberEpoch: -1, partition: 0 })
      if (!this.#hasOffset) return
      await this.#beat(client, member)
      if (this.grants.length > 0) await this.#commit(client, this.#random.pick(this.grants.slice(-5)))
    }
  })
  /** Every partition that a member has received. */
  readonly grants: Grant[] = []
  readonly #topic: string
  readonly #random: SimRandom
  #topicId = ''
  #hasOffset = false

  constructor(topic: string, random: SimRandom) {
    this.#topic = topic
    this.#random = random
  }

  async #beat(client: WireClient, member: Member): Promise<void> {
    const random = this.#random
    const { memberId, instanceId } = member
    if (random.chance(0.04)) {
      Object.assign(member, { memberEpoch: 0, owned: [] })
      await client.send('ConsumerGroupHeartbeat', {
        groupId,
        memberId,
        instanceId,
        memberEpoch: instanceId === null ? -1 : random.pick([-1, -2]),
      })
      return
    }
    const taken = member.owned.find((grant) => this.#isSuperseded(grant))
    const partitions = member.owned.map(({ partition }) => partition)
    const response = await client.send('ConsumerGroupHeartbeat', {
      groupId,
      ...member,
      rebalanceTimeoutMs: 1_000,
      subscribedTopicNames: [this.#topic],
      topicPartitions: partitions.length === 0 ? [] : [{ topicId: this.#topicId, partitions }],
    })
    const error = errorOf(response)
    if (EXPELLED.test(error ?? '')) return void Object.assign(member, { memberEpoch: 0, owned: [] })
    if (error !== null) return assertGuarantee(error.includes('COORDINATOR'), `F3: a consumer got ${error}`)
    assertGuarantee(
      taken === undefined,
      `F12: member ${memberId} still had partition ${taken?.partition} when another got it`,
    )
    if (random.chance(0.1)) return

    const { memberEpoch } = response
    const [{ topicId, partitions: assigned } = { topicId: this.#topicId, partitions: [] as number[] }] =
      response.assignment!.topicPartitions
    const gained = assigned
      .filter((one) => !partitions.includes(one))
      .map((partition) => ({ memberId, memberEpoch, partition }))
    this.#topicId = topicId
    this.grants.push(...gained)
    member.memberEpoch = memberEpoch
    member.owned = [
      ...member.owned.filter(({ partition }) => assigned.includes(partition) || random.chance(0.5)),
      ...gained,
    ]
  }

  async #commit(client: WireClient, grant: Grant): Promise<boolean> {
    const { memberId, memberEpoch, partition } = grant
    const isStale = memberId !== '' && this.#isSuperseded(grant)
    const topics = [{ name: this.#topic, partitions: [{ partitionIndex: partition }] }]
    const { errorCode } = firstError(
      await client.send('OffsetCommit', { groupId, memberId, generationIdOrMemberEpoch: memberEpoch, topics }),
    )
    assertGuarantee(errorCode !== 0 || !isStale, `F13: member ${memberId} committed in the old epoch ${memberEpoch}`)
    return errorCode === 0
  }

  #isSuperseded({ memberId, memberEpoch, partition }: Grant): boolean {
    return this.grants.some(
      (one) => one.partition === partition && one.memberId !== memberId && one.memberEpoch > memberEpoch,
    )
  }
}
