import { describe, expect, test } from 'bun:test'
import { FollowerProgress } from '../../../../src/core/cluster/raft/replica/progress.ts'

const window = { inflightMax: 3, inflightBytesMax: 1000 }

function replicating(match: number): FollowerProgress {
  const progress = new FollowerProgress(match + 1, 0, window)
  progress.acknowledged(match)
  progress.becomeReplicate()
  return progress
}

describe('follower Progress', () => {
  test('a Raft leader sends only one append at a time to a follower in the probe state', () => {
    const progress = new FollowerProgress(5, 0, window)
    expect(progress.paused).toBe(false)
    progress.sent(6, 100)
    expect(progress.paused).toBe(true)
    expect(progress.next).toBe(5)
    progress.unpause()
    expect(progress.paused).toBe(false)
  })

  test('pipelines appends in the replicate state until the in-flight window is full', () => {
    const progress = replicating(4)
    for (const last of [5, 6, 7]) progress.sent(last, 10)
    expect([progress.next, progress.inflight, progress.paused]).toEqual([8, 3, true])
    expect(progress.acknowledged(6)).toBe(true)
    expect([progress.match, progress.inflight, progress.paused]).toEqual([6, 1, false])
  })

  test('pauses when the in-flight byte limit is reached', () => {
    const progress = replicating(4)
    progress.sent(5, 1000)
    expect(progress.paused).toBe(true)
  })

  test('unpause() lets the leader send one more append when the in-flight window is full, so that lost appends do not stall replication', () => {
    const progress = replicating(4)
    for (const last of [5, 6, 7]) progress.sent(last, 10)
    progress.unpause()
    expect(progress.inflight).toBe(2)
  })

  test('does not count an empty append as in flight', () => {
    const progress = replicating(4)
    progress.sent(4, 0)
    expect([progress.inflight, progress.next]).toEqual([0, 5])
  })

  test('a Raft leader ignores an acknowledgement below the match index of the follower', () => {
    const progress = replicating(9)
    expect(progress.acknowledged(7)).toBe(false)
    expect([progress.match, progress.next]).toEqual([9, 10])
  })

  test('if a follower rejects an append, the Raft leader returns to the probe state and resends from the entry after the match index', () => {
    const progress = replicating(4)
    progress.sent(9, 10)
    expect(progress.refused(9, 8)).toBe(true)
    expect([progress.state, progress.next, progress.inflight]).toEqual(['probe', 5, 0])
  })

  test('ignores a stale append rejection', () => {
    const progress = replicating(4)
    expect(progress.refused(3, 1)).toBe(false)
    const probing = new FollowerProgress(9, 0, window)
    expect(probing.refused(5, 2)).toBe(false)
    expect(probing.next).toBe(9)
  })

  test('does not probe below the match index, even if the rejection hint is lower', () => {
    const progress = new FollowerProgress(20, 0, window)
    progress.acknowledged(6)
    progress.becomeProbe(20)
    expect(progress.refused(19, 3)).toBe(true)
    expect(progress.next).toBe(7)
  })

  test('pauses appends while a snapshot is in flight', () => {
    const progress = replicating(4)
    progress.becomeSnapshot(30, 7)
    expect([progress.paused, progress.next, progress.snapshotAt]).toEqual([true, 31, 7])
    expect(progress.refused(4, 1)).toBe(false)
  })

  test('resets the match index and probes again for a follower that lost entries', () => {
    const progress = replicating(40)
    progress.restart(12)
    expect([progress.state, progress.match, progress.next]).toEqual(['probe', 0, 12])
  })
})
