// The default, sticky assignor. It balances partitions as evenly as the subscriptions allow while moving as few as
// possible.
//
// Members first keep their previous partitions, and unowned partitions go to the least loaded members. Then partitions
// are moved while any member has at least two more than another member that it can reach, directly or through a chain
// of members with shared topics. The result is optimally balanced. If all members subscribe to the same topics, the
// number of moves is minimal too.

import type { TopicId } from '../../../../foundation/base/index.ts'
import type { Assignment } from '../view.ts'
import type { ConsumableTopic } from '../state/topics.ts'

export interface AssignorMember {
  readonly member: string
  /** The subscribed topics that exist, without duplicates. */
  readonly topics: readonly ConsumableTopic[]
  /** The member's previous target. If two members claim one partition, the earlier member in the list keeps it. */
  readonly previous: Assignment
}

const UNASSIGNED = -1

interface SharedTopic {
  readonly id: TopicId
  readonly partitions: readonly number[]
  readonly subscribers: number[]
  /** The index of the owning member for each entry of `partitions`. */
  readonly owners: Int32Array
  readonly previous: Int32Array
}

export function stickyAssignment(members: readonly AssignorMember[]): Map<string, Assignment> {
  const assignor = new StickyAssignor(members)
  assignor.retainPreviousAssignments()
  assignor.assignUnowned()
  assignor.balance()
  return assignor.assignments()
}

class StickyAssignor {
  readonly #members: readonly AssignorMember[]
  readonly #topics: SharedTopic[] = []
  readonly #loads: number[]
  /** Partition counts per member and topic, indexed by `member * topicCount + topic`. */
  readonly #counts: Int32Array

  constructor(members: readonly AssignorMember[]) {
    this.#members = members
    const byId = new Map<TopicId, SharedTopic>()
    members.forEach(({ topics }, member) => {
      for (const { id, partitions } of topics) {
        let topic = byId.get(id)
        if (topic === undefined) {
          const owners = new Int32Array(partitions.length).fill(UNASSIGNED)
          topic = { id, partitions, subscribers: [], owners, previous: owners.slice() }
          byId.set(id, topic)
        }
        topic.subscribers.push(member)
      }
    })
    // Assign topics with few subscribers first, while those subscribers are still lightly loaded.
    this.#topics = [...byId.values()].sort(
      (a, b) => a.subscribers.length - b.subscribers.length || (a.id < b.id ? -1 : 1),
    )
    this.#loads = members.map(() => 0)
    this.#counts = new Int32Array(members.length * this.#topics.length)
  }

  retainPreviousAssignments(): void {
    const slots = new Map<TopicId, Map<number, number>>()
    for (const { id, partitions } of this.#topics)
      slots.set(id, new Map(partitions.map((partition, i) => [partition, i])))
    const indexes = new Map(this.#topics.map(({ id }, t) => [id, t]))
    this.#members.forEach(({ topics, previous }, member) => {
      const subscribed = new Set(topics.map(({ id }) => id))
      for (const { topicId, partitions } of previous) {
        if (!subscribed.has(topicId)) continue
        const t = indexes.get(topicId)!
        for (const partition of partitions) {
          const slot = slots.get(topicId)!.get(partition)
          if (slot === undefined || this.#topics[t].owners[slot] !== UNASSIGNED) continue
          this.#assign(t, slot, member)
          this.#topics[t].previous[slot] = member
        }
      }
    })
  }

  assignUnowned(): void {
    this.#topics.forEach(({ owners, subscribers }, t) => {
      const order = [...subscribers].sort((a, b) => this.#loads[a] - this.#loads[b])
      // Give each unowned partition to a least loaded subscriber. `level` is the lowest load, and the members with that
      // load are at the front of `order`.
      let next = 0
      let level = this.#loads[order[0]]
      for (let slot = 0; slot < owners.length; slot++) {
        if (owners[slot] !== UNASSIGNED) continue
        if (next === order.length || this.#loads[order[next]] > level) {
          next = 0
          level++
        }
        this.#assign(t, slot, order[next++])
      }
    })
  }

  balance(): void {
    for (;;) {
      const byLoad = this.#members.map((_, member) => member).sort((a, b) => this.#loads[b] - this.#loads[a])
      const least = this.#loads[byLoad.at(-1)!] ?? 0
      const visited = new Uint8Array(this.#members.length)
      // Try to move partitions away from each member, starting with the most loaded. If a search fails, skip the
      // members that it visited. Their load is no higher and they can reach no additional members, so a search from
      // them would fail too.
      if (!byLoad.some((member) => visited[member] === 0 && this.#relieve(member, least, visited))) return
    }
  }

  assignments(): Map<string, Assignment> {
    const lists = this.#members.map((): { topicId: TopicId; partitions: number[] }[] => [])
    for (const { id, partitions, owners } of [...this.#topics].sort((a, b) => (a.id < b.id ? -1 : 1))) {
      owners.forEach((owner, slot) => {
        if (owner === UNASSIGNED) return
        const list = lists[owner]
        const last = list.at(-1)
        if (last?.topicId === id) last.partitions.push(partitions[slot])
        else list.push({ topicId: id, partitions: [partitions[slot]] })
      })
    }
    return new Map(this.#members.map(({ member }, i) => [member, lists[i]]))
  }

  #assign(t: number, slot: number, member: number): void {
    const { owners } = this.#topics[t]
    const before = owners[slot]
    if (before !== UNASSIGNED) {
      this.#loads[before]--
      this.#counts[before * this.#topics.length + t]--
    }
    owners[slot] = member
    this.#loads[member]++
    this.#counts[member * this.#topics.length + t]++
  }

  /**
   * Moves partitions from the member `from` to the least loaded member that is reachable from it. A partition can move
   * between any two subscribers of its topic. A member is reachable if a chain of such moves leads to it, and the
   * shortest chain is used. Returns false if no move improves the balance.
   */
  #relieve(from: number, least: number, visited: Uint8Array): boolean {
    const topicCount = this.#topics.length
    const seen = new Uint8Array(topicCount)
    const parents = new Map<number, { member: number; t: number }>()
    const queue = [from]
    visited[from] = 1
    let best = from
    search: for (const member of queue) {
      for (let t = 0; t < topicCount; t++) {
        if (seen[t] === 1 || this.#counts[member * topicCount + t] === 0) continue
        seen[t] = 1
        for (const other of this.#topics[t].subscribers) {
          if (other === from || parents.has(other)) continue
          parents.set(other, { member, t })
          visited[other] = 1
          queue.push(other)
          if (this.#loads[other] < this.#loads[best]) best = other
          if (this.#loads[best] === least) break search
        }
      }
    }
    const surplus = this.#loads[from] - this.#loads[best]
    if (surplus < 2) return false
    const isDirect = parents.get(best)!.member === from
    // Move as many partitions as possible, without taking the source below the mean load or the destination above it.
    const count = isDirect ? Math.max(1, Math.floor(surplus / (2 * this.#members.length))) : 1
    for (let to = best; to !== from;) {
      const { member, t } = parents.get(to)!
      this.#move(t, member, to, count)
      to = member
    }
    return true
  }

  /**
   * Moves up to `count` partitions of the topic with index `t` from member `from` to member `to`, highest partition
   * number first. To preserve earlier assignments, it first picks partitions that `to` owned before the rebalance, and
   * then partitions that `from` did not own before.
   */
  #move(t: number, from: number, to: number, count: number): void {
    const { owners, previous } = this.#topics[t]
    let left = count
    for (let preference = 0; preference < 3; preference++) {
      for (let slot = owners.length - 1; slot >= 0 && left > 0; slot--) {
        if (owners[slot] !== from) continue
        if (preference === 0 && previous[slot] !== to) continue
        if (preference === 1 && previous[slot] === from) continue
        this.#assign(t, slot, to)
        left--
      }
    }
  }
}
