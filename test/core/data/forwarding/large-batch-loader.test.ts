// Tests which responses the loader of large batches accepts, and what its cache keeps.

import { drainMicrotasks } from 'bun:jsc'
import { expect, test } from 'bun:test'
import { LargeBatchLoader, type LargeBatchName } from '../../../../src/core/data/forwarding/large-batch-loader.ts'
import type { PeerDataTransport, PeerResponseItem } from '../../../../src/core/data/forwarding/index.ts'
import { concatBytes, type TopicId } from '../../../../src/core/foundation/base/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import { BATCH_HEADER_BYTES } from '../../../../src/core/storage/record/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { buildValueBatch } from './remote-partition-rig.ts'

const BATCHES = ['a', 'b', 'c'].map((value) => buildValueBatch([value]).slice())
const [A, B] = BATCHES

function nameOf(batch: Uint8Array): LargeBatchName {
  return { topicId: 't' as TopicId, partition: 0, header: batch.subarray(0, BATCH_HEADER_BYTES) }
}

function createLoader() {
  const clock = new SimClock()
  const requests: Parameters<PeerDataTransport['registerRequest']>[1][] = []
  const peers: Partial<PeerDataTransport> = {
    isUp: () => true,
    registerRequest: (_, listener) => requests.push(listener),
    send() {},
    forget() {},
  }
  const loader = new LargeBatchLoader(peers as PeerDataTransport, new Timers(clock), 2 * A.length)
  const results: boolean[] = []
  const load = (batch: Uint8Array) => loader.load(1, nameOf(batch), (isLoaded) => results.push(isLoaded))
  const respond = (bytes: Uint8Array): void => {
    requests.at(-1)!.onResponse({ kind: 'batches' } as PeerResponseItem, bytes)
    drainMicrotasks()
    clock.pass(100)
    drainMicrotasks()
  }
  return { clock, requests, results, load, respond, cached: () => BATCHES.map((batch) => loader.find(nameOf(batch))) }
}

test.each([
  ['the named batch and the next', true, concatBytes([A, B])],
  ['another batch at the same offset', false, B],
  ['a truncated batch', false, A.subarray(0, -1)],
])('a response with %s completes the load: %p', (_, isLoaded, bytes) => {
  const { load, respond, results, cached } = createLoader()
  load(A)
  respond(bytes)
  expect(results).toEqual([isLoaded])
  expect(cached()).toEqual([isLoaded ? A : null, null, null])
})

test('readers share one load, and a load that has lost its readers does not start', () => {
  const { load, respond, results, requests } = createLoader()
  load(A)
  load(A)
  const cancel = load(B)
  cancel()
  respond(A)
  expect([results, requests.length]).toEqual([[true, true], 1])
})

test('the cache evicts its oldest batch when it is full, and the others when they expire', () => {
  const { clock, load, respond, cached } = createLoader()
  for (const batch of BATCHES) {
    load(batch)
    respond(batch)
  }
  expect(cached()).toEqual([null, ...BATCHES.slice(1)])
  clock.pass(10_000)
  expect(cached()).toEqual([null, null, null])
})
