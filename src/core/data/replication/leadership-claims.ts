// Takes over a partition whose leader is alive but cannot commit, because the network separates it from its followers.
//
// The controller cannot see this fault, and the leader cannot know which follower would do better. The follower
// decides: it asks the controller for the leadership if it has every committed record, is cut off from the leader, and
// has just exchanged probes with enough other replicas to commit.

import { isBugInjected } from '../../foundation/base/index.ts'
import { type ClusterImage, isEligibleReplica, minInSyncReplicas } from '../../cluster/metadata/index.ts'
import type { ClusterMember } from '../../cluster/membership/index.ts'
import type { Clock, EventLogger } from '../../foundation/ports/index.ts'
import type { LocalPartition } from '../replicas/index.ts'
import type { PeerReachability } from './peer-reachability.ts'

export interface LeadershipClaimsDeps {
  readonly nodeId: number
  readonly clock: Pick<Clock, 'monotonic'>
  readonly events: EventLogger
  readonly forwarding: Pick<ClusterMember['forwarding'], 'submit'>
  hasLease(): boolean
  image(): ClusterImage
}

/** Time that a new leader gets to build its ISR before it can be replaced. */
const NEW_LEADER_GRACE_MS = 5_000
/**
 * A working leader removes a follower that is cut off from the ISR. If the follower is still a member after this long,
 * the leader is not receiving metadata either.
 */
const IN_SYNC_CLAIM_MS = 3_500
/**
 * Minimum time between two claims of one partition by this broker, unless the first led to a sufficient ISR. It stops
 * two replicas from taking turns if neither can commit.
 */
const CLAIM_BACKOFF_MS = 60_000
const CLAIMS_IN_FLIGHT_MAX = 256

export class LeadershipClaims {
  readonly #deps: LeadershipClaimsDeps
  readonly #peers: PeerReachability
  readonly #inFlight = new Set<LocalPartition>()
  readonly #claimedAtMs = new WeakMap<LocalPartition, number>()

  constructor(deps: LeadershipClaimsDeps, peers: PeerReachability) {
    this.#deps = deps
    this.#peers = peers
  }

  onRoleChanged(localPartition: LocalPartition): void {
    if (localPartition.live.inSync?.isBelowMin === false) this.#claimedAtMs.delete(localPartition)
  }

  /** Claims a partition that this broker follows, if the conditions hold. `epochMs` is the age of its leader epoch. */
  consider(localPartition: LocalPartition, epochMs: number): void {
    if (NARU_INJECT_BUGS && isBugInjected('keep-cut-off-leader')) return
    if (epochMs < NEW_LEADER_GRACE_MS || !this.#deps.hasLease()) return
    if (this.#inFlight.has(localPartition) || this.#inFlight.size >= CLAIMS_IN_FLIGHT_MAX) return
    const claimedAtMs = this.#claimedAtMs.get(localPartition) ?? -Infinity
    if (this.#deps.clock.monotonic() - claimedAtMs < CLAIM_BACKOFF_MS) return
    if (isKnownComplete(localPartition) && this.#canDoBetter(localPartition)) void this.#claim(localPartition)
  }

  #canDoBetter({ topic, image, leader }: LocalPartition): boolean {
    const { nodeId } = this.#deps
    if (image === null || leader === null || !isEligibleReplica(image, nodeId)) return false
    if (!this.#peers.isCutOff(leader)) return false
    if (image.isr.includes(nodeId) && this.#peers.unreachableMs(leader) < IN_SYNC_CLAIM_MS) return false
    const cluster = this.#deps.image()
    const followers = image.replicas.filter(
      (other) => other !== nodeId && cluster.broker(other)?.isFenced === false && this.#peers.hasEchoed(other),
    )
    return 1 + followers.length >= minInSyncReplicas(topic, image)
  }

  async #claim(localPartition: LocalPartition): Promise<void> {
    const { nodeId, forwarding, clock, events } = this.#deps
    const { topic, partition, leader } = localPartition
    const { leaderEpoch } = localPartition.image!
    this.#inFlight.add(localPartition)
    const reply = await forwarding.submit({ kind: 'move-leader', name: topic.name, partition, nodeId, leaderEpoch })
    this.#inFlight.delete(localPartition)
    if (reply.kind !== 'partition-set' || reply.partition.leader !== nodeId) return
    this.#claimedAtMs.set(localPartition, clock.monotonic())
    this.onRoleChanged(localPartition)
    events.warn('leader-unreachable', { topic: topic.name, partition, leader: leader! })
  }
}

/** Whether the replica could serve at once, without a repair or a comparison with the log of the absent leader. */
function isKnownComplete({ live, isRebuilding, isUnverified, mayLackTail }: LocalPartition): boolean {
  return live.damage === null && !isRebuilding && !isUnverified && !mayLackTail
}
