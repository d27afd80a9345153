// Tests the transfer of producer and key state at an offset, derived from a later state and sent in parts. A replica
// that replays the log from that offset must reach the same state as one that replayed the entire log.

import { expect, test } from 'bun:test'
import { fc } from '../../../fast-check.ts'
import { IdempotencyKeyBudget } from '../../../../src/core/storage/partition/index.ts'
import {
  captureProducerStateBelow,
  captureProducerState,
  restoreSnapshot,
  producerSnapshotChecksum,
} from '../../../../src/core/storage/partition/producers/producer-snapshot.ts'
import { ProducerState } from '../../../../src/core/storage/partition/producers/producer-state.ts'
import { ProducerSnapshotStream } from '../../../../src/core/storage/partition/producers/producer-snapshot-stream.ts'
import { bunCodec } from '../../../../src/edge/host/codec.ts'
import { createIdempotencyEntry } from './partition-bench.ts'

const EXPIRY_MS = 100

interface Step {
  readonly producer: number
  readonly key: number
  readonly epoch: number
  readonly afterMs: number
}

function applySteps(state: ProducerState, steps: readonly Step[], from: number): void {
  let appendedAt = steps.slice(0, from).reduce((sum, { afterMs }) => sum + afterMs, 0)
  for (const [offset, { producer, key, epoch, afterMs }] of steps.entries()) {
    if (offset < from) continue
    appendedAt += afterMs
    state.nextOffset = offset + 1
    state.expire(appendedAt - EXPIRY_MS)
    const batch = { baseSequence: offset, count: 1, baseOffset: offset, appendedAt }
    if (producer > 0) state.producers.apply(producer, epoch, batch, EXPIRY_MS)
    if (key > 0) state.keys.apply(createIdempotencyEntry(key, 0, BigInt(offset)), 1, offset, appendedAt, EXPIRY_MS)
  }
}

function transferParts(parts: ProducerSnapshotStream): Uint8Array {
  const chunks: Uint8Array[] = []
  for (let part = parts.at(0); part !== null; part = parts.at(part.position + part.bytes.length)) {
    // If a response is lost, requesting the same position returns the same part.
    expect(parts.at(part.position)).toEqual(part)
    chunks.push(part.bytes)
    if (part.position + part.bytes.length === part.stateBytes) break
  }
  return Buffer.concat(chunks)
}

test('a replica that receives a producer state snapshot in chunks and replays later records ends with the same state as a full replay', async () => {
  const step = fc.record({
    producer: fc.integer({ min: 0, max: 4 }),
    key: fc.integer({ min: 0, max: 5 }),
    epoch: fc.integer({ min: 0, max: 2 }),
    afterMs: fc.integer({ min: 0, max: 40 }),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), fc.nat(), (steps, seed) => {
      const start = seed % (steps.length + 1)
      const whole = new ProducerState(0, new IdempotencyKeyBudget())
      applySteps(whole, steps, 0)
      whole.nextOffset = steps.length
      const bytes = transferParts(new ProducerSnapshotStream(captureProducerStateBelow(whole, start, 1), bunCodec))
      const restoring = restoreSnapshot(bytes, new IdempotencyKeyBudget())
      let restored = restoring.next()
      while (restored.done !== true) restored = restoring.next()
      const begun = restored.value
      expect(begun.nextOffset).toBe(start)
      applySteps(begun, steps, start)
      expect(producerSnapshotChecksum(captureProducerState(begun, 1), bunCodec)).toBe(
        producerSnapshotChecksum(captureProducerState(whole, 1), bunCodec),
      )
    }),
    { numRuns: 400 },
  )
})
