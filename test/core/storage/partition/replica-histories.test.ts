// Runs three replicas of one partition through random appends, idempotency keys, transactions, trims and leader
// changes, while replicas are disconnected, killed, lose power or are wiped. Committed records must survive, no retry
// may be stored twice, and the replicas must converge.

import { expect, test } from 'bun:test'
import {
  BatchAttribute,
  type IdempotencyEntry,
  NO_SEQUENCE,
  createTransactionMarker,
} from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { loseAllUnsynced } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeBatchRecords } from '../../../support/broker-rig.ts'
import { PartitionRig } from './partition-bench.ts'
import { createLeaderAssignment, fetchOnceFromLeader } from './replica-bench.ts'

const SEEDS = 100
const STEPS = 60
const NODES = [1, 2, 3]

interface KeyedAppend {
  readonly value: string
  readonly offset: number
  readonly idempotency: IdempotencyEntry
}

class ReplicaSimulation {
  readonly #random: SimRandom
  readonly #benches = new Map(NODES.map((nodeId) => [nodeId, this.#fresh(nodeId)]))
  readonly #cut = new Set<number>()
  /** The latest leader epoch that each replica has received. */
  readonly #heard = new Map<number, number>()
  /** The values that readers have received, by offset. */
  readonly #seen = new Map<number, string>()
  readonly #keyed: KeyedAppend[] = []
  /** Whether each transaction committed. Null means that it is still open. */
  readonly #transactions = new Map<number, boolean | null>()
  #leader = 1
  #epoch = 1
  #partitionEpoch = 1
  #isr = NODES
  #values = 0

  constructor(seed: number) {
    this.#random = new SimRandom(seed, 'replicas')
    this.#assign()
  }

  step(): void {
    const random = this.#random
    const nodeId = random.pick(NODES)
    const bench = this.#bench(nodeId)
    const roll = random.int(0, 99)
    if (roll < 20) this.#append()
    else if (roll < 35) this.#transact()
    else if (roll < 62) this.#fetch(nodeId)
    else if (roll < 70) bench.clock.pass(random.int(0, 10))
    else if (roll < 76) bench.settle()
    else if (roll < 84) this.#trim()
    else if (roll < 88 && this.#drop(nodeId)) this.#cut.add(nodeId)
    else if (roll < 93) this.#cut.delete(nodeId)
    else if (roll < 95) this.#elect(random.pick(this.#isr))
    else if (roll < 99) this.#restart(nodeId)
    else this.#wipe(nodeId)
    this.#read()
    if (random.chance(0.3)) this.#repeat()
  }

  /** Stops injecting failures, lets the replicas catch up and checks that they are identical. */
  settle(): void {
    this.#cut.clear()
    this.#bench(this.#leader).settle()
    for (const [producerId, isCommitted] of this.#transactions) this.#end(producerId, isCommitted ?? false)
    for (let round = 0; round < 60; round++) {
      for (const nodeId of NODES) {
        this.#fetch(nodeId)
        this.#bench(nodeId).settle()
      }
    }
    this.#read()
    const said = ({ partition }: PartitionRig): unknown => [
      [partition.startOffset, partition.lastStableOffset, partition.highWatermark, partition.endOffset],
      partition.stateChecksum(),
    ]
    const leader = this.#bench(this.#leader)
    expect(leader.partition.lastStableOffset).toBe(leader.partition.endOffset)
    for (const bench of this.#benches.values()) {
      expect(said(bench)).toEqual(said(leader))
      expect(bench.values()).toEqual(leader.values())
      bench.run(bench.partition.close())
    }
  }

  #bench(nodeId: number): PartitionRig {
    return this.#benches.get(nodeId)!
  }

  #fresh(nodeId: number): PartitionRig {
    return new PartitionRig({ segmentBytes: 1_000 }, { nodeId, isAlone: false }).open()
  }

  // Controller actions.

  #assign(): void {
    const bench = this.#bench(this.#leader)
    const given = createLeaderAssignment(this.#epoch, [...this.#isr], 1, ++this.#partitionEpoch)
    expect(bench.run(bench.partition.becomeLeader(given))).toBe('leads')
    this.#heard.set(this.#leader, this.#epoch)
  }

  #elect(nodeId: number): void {
    this.#leader = nodeId
    this.#epoch++
    this.#assign()
  }

  /** Removes a replica from the ISR. Returns false if it is the only member. */
  #drop(nodeId: number): boolean {
    const left = this.#isr.filter((one) => one !== nodeId)
    if (left.length === 0) return false
    this.#isr = left
    if (nodeId === this.#leader) this.#elect(this.#random.pick(left))
    else this.#assign()
    return true
  }

  #restart(nodeId: number): void {
    const bench = this.#bench(nodeId)
    const isOther = this.#drop(nodeId)
    bench.leaderEpoch = this.#epoch
    bench.crash(this.#random.chance(0.5) ? loseAllUnsynced : null)
    this.#heard.delete(nodeId)
    this.#epoch = bench.leaderEpoch
    this.#elect(isOther ? this.#leader : nodeId)
  }

  /**
   * Replaces a replica with an empty one. It has a new registration, so the leader must discard its state for that
   * follower.
   */
  #wipe(nodeId: number): void {
    if (!this.#drop(nodeId)) return
    this.#benches.set(nodeId, this.#fresh(nodeId))
    this.#heard.delete(nodeId)
    this.#elect(this.#leader)
  }

  // Broker actions.

  #fetch(nodeId: number): void {
    if (nodeId === this.#leader || this.#cut.has(nodeId)) return
    const follower = this.#bench(nodeId)
    if (this.#heard.get(nodeId) !== this.#epoch) {
      expect(follower.partition.becomeFollower(this.#epoch)).toBe('follows')
      this.#heard.set(nodeId, this.#epoch)
    }
    const leader = this.#bench(this.#leader)
    fetchOnceFromLeader(leader, follower)
    const { partition, clock } = leader
    const bounds = { lagMsMax: Infinity, lagMessagesMax: -1 }
    const proposal = partition.inSync!.propose(partition, bounds, clock.monotonic(), (one) => !this.#cut.has(one))
    if (proposal === null) return
    this.#isr = [...proposal.isr]
    this.#assign()
  }

  #append(): void {
    const value = `${this.#values++}`
    const keyHash = new Uint8Array(16)
    new TextEncoder().encodeInto(value, keyHash)
    const idempotency = { keyHash, firstOrdinal: 0, partitionCount: 1, digest: 1n }
    const isKeyed = this.#random.chance(0.3)
    const appended = this.#bench(this.#leader).append([value], isKeyed ? { idempotency } : {})
    if (isKeyed && appended.kind === 'appended') this.#keyed.push({ value, offset: appended.baseOffset, idempotency })
  }

  #transact(): void {
    const open = [...this.#transactions].filter(([, end]) => end === null).map(([producerId]) => producerId)
    const producerId =
      open.length === 0 || this.#random.chance(0.3) ? this.#transactions.size + 1 : this.#random.pick(open)
    if (open.includes(producerId) && this.#random.chance(0.5)) return this.#end(producerId, this.#random.chance(0.5))
    this.#transactions.set(producerId, null)
    const joined = { attributes: BatchAttribute.transactional, producerEpoch: 1, baseSequence: NO_SEQUENCE }
    this.#bench(this.#leader).append([`of ${producerId}`], { ...joined, producerId })
  }

  #end(producerId: number, isCommitted: boolean): void {
    this.#transactions.set(producerId, isCommitted)
    const end = { producerId, producerEpoch: 1, isCommitted, atMs: 0 }
    this.#bench(this.#leader).partition.append(createTransactionMarker(bunCodec, end), {})
  }

  #trim(): void {
    const { partition, clock } = this.#bench(this.#leader)
    void partition.trim(this.#random.int(partition.startOffset, partition.highWatermark))
    clock.pass(5)
  }

  // Client checks.

  #read(): void {
    const bench = this.#bench(this.#leader)
    const { partition } = bench
    for (let offset = partition.startOffset; offset < partition.lastStableOffset;) {
      const read = bench.run(Promise.resolve(partition.read(offset, 1 << 20)))
      // A trim completed during the read.
      if (read.kind !== 'batches') return
      for (const { offset: at, value } of decodeBatchRecords(read.bytes, offset)) {
        expect(this.#seen.get(at) ?? value).toBe(value)
        if (value.startsWith('of ')) expect(this.#transactions.get(Number(value.slice(3)))).toBe(true)
        this.#seen.set(at, value)
      }
      offset = read.nextOffset
    }
    expect(partition.endOffset).toBeGreaterThan(Math.max(-1, ...this.#seen.keys()))
  }

  /** Retries a keyed append that is known to be committed, and expects a duplicate. */
  #repeat(): void {
    const bench = this.#bench(this.#leader)
    const known = this.#keyed.filter(({ offset, value }) => this.#seen.get(offset) === value)
    if (known.length === 0 || bench.partition.isLoading) return
    const { value, offset, idempotency } = this.#random.pick(known)
    expect(bench.append([value], { idempotency })).toMatchObject({ kind: 'duplicate', baseOffset: offset })
  }
}

test('three replicas converge after random failures, and no committed record is lost or duplicated', () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    try {
      const history = new ReplicaSimulation(seed)
      for (let i = 0; i < STEPS; i++) history.step()
      history.settle()
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error })
    }
  }
})
