// Checks that a follower's state machine reaches a received snapshot, whatever happens during its installation.

import { expect, test } from 'bun:test'
import { RaftStateLog } from '../../../../src/core/cluster/raft-store/index.ts'
import { encodeRecordsBatch } from '../../../../src/core/cluster/raft-store/raft-records.ts'
import { encodeControlBatch, encodeRaftMessage, replicaIdOf } from '../../../../src/core/cluster/raft/index.ts'
import { writeU64 } from '../../../../src/core/foundation/base/index.ts'
import { StateMachineRuntime } from '../../../../src/core/foundation/machine/index.ts'
import { NO_PEER_NETWORK } from '../../../../src/core/foundation/ports/index.ts'
import { BatchBuilder } from '../../../../src/core/storage/record/index.ts'
import { GroupCommit } from '../../../../src/core/storage/volume/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'

const LEADER = { nodeId: 2, directoryId: 'b' }
const [self, leader] = [replicaIdOf(1, 'a'), replicaIdOf(2, 'b')]
const HEAD = { index: 50, term: 1, voters: [self, leader] }
const SYNC_MS = 2

function batchOf(index, text) {
  const record = { key: null, value: new TextEncoder().encode(text) }
  return encodeRecordsBatch([record], new BatchBuilder(bunCodec), { index, term: 1, nowMs: 1 })
}

/** The message that carries a whole snapshot file. */
function snapshotChunk(text) {
  const file = Buffer.concat([
    encodeControlBatch({ kind: 'snapshot', ...HEAD }, HEAD.index, 1, bunCodec),
    batchOf(HEAD.index, text),
    encodeControlBatch({ kind: 'end' }, HEAD.index, 1, bunCodec),
  ])
  const header = new Uint8Array(33).fill(2, 0, 1)
  for (const [at, value] of [HEAD.index, HEAD.term, 0, file.length].entries()) writeU64(header, 1 + 8 * at, value)
  return Buffer.concat([header, file])
}

/** Opens a follower whose state is the value of its last record. */
function openFollower() {
  const clock = new SimClock()
  const disk = new SimDisk(clock, { syncMs: () => SYNC_MS })
  const failures = []
  const listeners = {}
  const meter = { counter: () => ({ add() {} }), gauge() {}, histogram: () => ({ observe() {} }) }
  const commits = new GroupCommit(disk, clock, meter, () => disk.die())
  const journal = clock.run(
    RaftStateLog.open({
      folder: 'metadata',
      replica: self,
      joins: true,
      isUsed: false,
      context: { disk, codec: bunCodec, clock, commits, events: { info() {}, warn() {}, error() {} } },
      random: new SimRandom(1, 'raft'),
      peers: { ...NO_PEER_NETWORK, send: () => true, listen: (subject, one) => (listeners[subject] = one) },
      halt: (why) => failures.push(why),
    }),
  )
  const create = () => {
    let state = null
    return { apply: (text) => ((state = text), []), view: () => state }
  }
  const runtime = clock.run(
    StateMachineRuntime.open({
      create,
      records: { decode: ({ value }) => new TextDecoder().decode(value) },
      journal,
      clock,
      snapshotBytes: Infinity,
      onFailed: (error) => failures.push(String(error)),
    }),
  )
  const receive = (body) =>
    listeners.raft.onMessage(LEADER, encodeRaftMessage({ from: leader, to: self, term: 1, ...body }, bunCodec))
  return { clock, journal, runtime, failures, listeners, receive }
}

const DISTURBANCES = {
  'reloads its state': ({ runtime }) => runtime.onLost(Infinity, 'none'),
  'finds its disk full': ({ journal }) => journal.driver.onRefused(),
}

test.each(Object.entries(DISTURBANCES))('a follower that %s at any step of an installation recovers', (_, disturb) => {
  for (let delayMs = 0.5; delayMs < 10 * SYNC_MS; delayMs++) {
    const follower = openFollower()
    const { clock, journal, runtime, failures, listeners, receive } = follower
    const entries = [
      { index: 1, count: 1, term: 1, body: { kind: 'voters', voters: HEAD.voters } },
      { index: 2, count: 1, term: 1, body: { kind: 'records', bytes: batchOf(2, 'entry') } },
    ]
    receive({ kind: 'append', prevIndex: 0, prevTerm: 0, entries, commit: 2 })
    clock.pass(100)
    expect(runtime.committedView).toBe('entry')

    receive({ kind: 'install', head: HEAD })
    listeners.snapshot.onMessage(LEADER, snapshotChunk('snapshot'))
    clock.pass(delayMs)
    disturb(follower)
    clock.pass(100)
    // A full disk can abandon the installation, which the leader then offers again.
    const expected = journal.committedEnd > HEAD.index ? 'snapshot' : 'entry'
    expect([delayMs, failures, runtime.phase, runtime.committedView]).toEqual([delayMs, [], 'following', expected])
    if (delayMs > SYNC_MS) expect(expected).toBe('snapshot')
  }
})
