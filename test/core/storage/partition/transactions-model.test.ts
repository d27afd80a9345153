// Compares three replicas of a partition with reference models of plain lists, over random transactional workloads.
// From any offset, a reader must see exactly the committed records in order: none from an open or aborted transaction,
// and never only part of a transaction.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { BatchAttribute, NO_SEQUENCE, createTransactionMarker } from '../../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { keepAllUnsynced, loseAllUnsynced, randomPowerLossPolicy } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import type { PartitionRig } from './partition-bench.ts'
import { createLeaderAssignment, catchUpFollower, assignLeadership, openThreeReplicas } from './replica-bench.ts'

interface ReferenceEntry {
  readonly offset: number
  readonly transaction: string | null
  /** Null for a transaction marker. */
  readonly value: string | null
  readonly isCommitted: boolean
}

class ReferenceLog {
  log: ReferenceEntry[] = []

  get end(): number {
    return (this.log.at(-1)?.offset ?? -1) + 1
  }

  /** Returns the values that a reader sees if all offsets below `committedEnd` are committed. */
  seen(from: number, committedEnd: number, markersEnd = committedEnd): string[] {
    const outcomes = new Map<string, boolean>()
    for (const { offset, transaction, value, isCommitted } of this.log) {
      if (value === null && offset < markersEnd) outcomes.set(transaction!, isCommitted)
    }
    const values: string[] = []
    for (const { offset, transaction, value } of this.log) {
      if (offset >= committedEnd || (transaction !== null && value !== null && !outcomes.has(transaction))) break
      const isSeen = transaction === null || outcomes.get(transaction) === true
      if (offset >= from && value !== null && isSeen) values.push(value)
    }
    return values
  }
}

const replica = fc.nat({ max: 2 })
const producer = fc.nat({ max: 3 })
const stepArbitrary = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('append' as const), producer: fc.option(producer) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('end' as const), producer, isCommitted: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('copy' as const), replica }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'sync' as const }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('lead' as const), replica }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('trim' as const), share: fc.nat({ max: 100 }) }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'maintain' as const }) },
  {
    weight: 1,
    arbitrary: fc.record({
      kind: fc.constant('restart' as const),
      replica,
      seed: fc.nat(),
      how: fc.constantFrom('stop', 'kill', 'kept', 'torn', 'no-snapshots'),
    }),
  },
)

/** Syncs and restarts a replica, so that none of its records is lost. */
function restart(bench: PartitionRig, how: string, seed: number): void {
  bench.settle()
  if (how === 'stop') bench.reopen()
  else if (how === 'kill') bench.crash()
  else if (how === 'kept') bench.crash(keepAllUnsynced)
  else if (how === 'torn') bench.crash(randomPowerLossPolicy(new SimRandom(seed, 'power')))
  else {
    bench.loseSnapshots()
    bench.crash(loseAllUnsynced)
  }
}

test('readers on every replica see only committed records, in order, across failovers, trims and restarts', async () => {
  await fc.assert(
    fc.property(fc.array(stepArbitrary, { maxLength: 70, size: 'max' }), (steps) => {
      const all = openThreeReplicas({ segmentBytes: 600, retentionBytes: 1_800 })
      const twins = new Map(all.map((bench) => [bench, new ReferenceLog()]))
      const epochs = [0, 0, 0, 0]
      let leaderEpoch = 1
      let leader = all[0]
      let isTrimmed = false
      const assigned = (): ReturnType<typeof createLeaderAssignment> =>
        createLeaderAssignment(leaderEpoch, [1, 2, 3], 1)
      /** Makes `bench` the leader in a new epoch and the other replicas its followers. */
      const elect = (bench: PartitionRig): void => {
        leaderEpoch++
        leader = bench
        assignLeadership(leader, assigned())
        for (const one of all) if (one !== leader) one.partition.becomeFollower(leaderEpoch)
      }
      const copy = (bench: PartitionRig): void => {
        leader.settle()
        if (bench === leader) return
        catchUpFollower(leader, bench)
        twins.get(bench)!.log = [...twins.get(leader)!.log]
      }
      const copyAll = (): void => {
        for (const bench of [...all, ...all]) copy(bench)
      }
      let committedEnd = 0
      const check = (): void => {
        committedEnd = Math.max(committedEnd, ...all.map(({ partition }) => partition.highWatermark))
        for (const { partition } of all) {
          const { startOffset, highWatermark, lastStableOffset } = partition
          expect(lastStableOffset).toBeLessThanOrEqual(highWatermark)
          expect(lastStableOffset).toBeGreaterThanOrEqual(startOffset)
        }
        for (const bench of all) {
          const { partition } = bench
          let from = -1
          let values: string[] = []
          // Reading advances the clock, so a trim may complete meanwhile.
          while (partition.startOffset !== from) {
            from = partition.startOffset
            values = bench.values()
          }
          // After a restart, a snapshot may include committed markers that the high watermark has not reached again.
          const twin = twins.get(bench)!
          const least = twin.seen(from, partition.highWatermark)
          const most = twin.seen(from, partition.highWatermark, committedEnd)
          expect(values.slice(0, least.length)).toEqual(least)
          expect(most.slice(0, values.length)).toEqual(values)
        }
      }
      elect(leader)
      let serial = 0
      for (const s of steps) {
        const { partition } = leader
        const { log } = twins.get(leader)!
        if (s.kind === 'append') {
          const value = `value ${serial++}`
          const named =
            s.producer === null
              ? {}
              : {
                  attributes: BatchAttribute.transactional,
                  producerId: s.producer,
                  producerEpoch: epochs[s.producer],
                  baseSequence: NO_SEQUENCE,
                }
          const offset = partition.endOffset
          expect(leader.append([value], named)).toMatchObject({ kind: 'appended', baseOffset: offset })
          const transaction = s.producer === null ? null : `${s.producer} ${epochs[s.producer]}`
          log.push({ offset, transaction, value, isCommitted: false })
        } else if (s.kind === 'end') {
          const producerEpoch = epochs[s.producer]++
          const end = { producerId: s.producer, producerEpoch, isCommitted: s.isCommitted }
          const offset = partition.endOffset
          const marker = (): Uint8Array => createTransactionMarker(bunCodec, { ...end, atMs: leader.nowMs })
          expect(partition.append(marker(), {})).toMatchObject({ kind: 'appended', baseOffset: offset })
          expect(partition.append(marker(), {})).toMatchObject({ kind: 'duplicate', baseOffset: offset })
          const transaction = `${s.producer} ${producerEpoch}`
          log.push({ offset, transaction, value: null, isCommitted: s.isCommitted })
        } else if (s.kind === 'copy') {
          copy(all[s.replica])
        } else if (s.kind === 'sync') {
          copyAll()
          const sums = all.map((bench) => bench.partition.stateChecksum())
          expect(sums).toEqual([sums[0], sums[0], sums[0]])
        } else if (s.kind === 'trim') {
          // A trim first saves the producer state, which requires all appended records to be committed.
          copyAll()
          const { startOffset, highWatermark } = partition
          leader.run(partition.trim(startOffset + Math.round(((highWatermark - startOffset) * s.share) / 100)))
          isTrimmed = true
        } else if (s.kind === 'maintain') {
          copyAll()
          for (const bench of all) bench.run(bench.partition.maintain())
          isTrimmed ||= partition.startOffset > 0
        } else if (s.kind === 'lead') {
          // Only a replica with all committed records can be in the ISR.
          const next = all[s.replica]
          if (next.partition.endOffset >= partition.highWatermark) elect(next)
        } else {
          const next = all[s.replica]
          if (s.how === 'no-snapshots' && isTrimmed) continue
          next.leaderEpoch = leaderEpoch
          restart(next, s.how, s.seed)
          expect(next.partition.endOffset).toBe(twins.get(next)!.end)
          if (next === leader) elect(next)
          else next.partition.becomeFollower(leaderEpoch)
        }
        check()
      }
      copyAll()
      check()
      expect(leader.partition.highWatermark).toBe(leader.partition.endOffset)
    }),
    { numRuns: 50 },
  )
})
