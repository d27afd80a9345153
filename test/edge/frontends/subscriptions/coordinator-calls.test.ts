// Tests the calls between the broker that holds a WebSocket and a coordinator, over an in-memory link.

import { expect, test } from 'bun:test'
import {
  InvalidPeerMessageError,
  NO_PEER_NETWORK,
  type PeerListener,
  type PeerNetwork,
} from '../../../../src/core/foundation/ports/index.ts'
import { systemClock } from '../../../../src/edge/host/index.ts'
import {
  type CoordinatorCallHandler,
  CoordinatorCallChannel,
} from '../../../../src/edge/operations/coordinator/call-channel.ts'
import {
  decodeCoordinatorCall,
  decodeCoordinatorCallReply,
  encodeCoordinatorCallReply,
} from '../../../../src/edge/operations/coordinator/call-codec.ts'

const CALL = {
  to: 2,
  body: Uint8Array.of(1),
  deadlineMs: Number.POSITIVE_INFINITY,
  isTargetCurrent: (): boolean => true,
}
const peer = (nodeId: number) => ({ nodeId, directoryId: 'd' })

/** Connects a caller on broker 1 to `handle` on broker 2. */
function connect(handle: CoordinatorCallHandler): {
  caller: CoordinatorCallChannel
  coordinator: CoordinatorCallChannel
} {
  const listeners = new Map<number, PeerListener>()
  const network = (nodeId: number): PeerNetwork => ({
    ...NO_PEER_NETWORK,
    listen: (_, listener) => void listeners.set(nodeId, listener),
    send(to, _channel, _subject, parts) {
      const message = Buffer.concat(parts)
      queueMicrotask(() => void listeners.get(to)?.onMessage(peer(nodeId), message))
      return listeners.has(to)
    },
  })
  const [caller, coordinator] = [1, 2].map(
    (id) => new CoordinatorCallChannel(network(id), systemClock, { decodeCall() {}, decodeReply: () => ({}) }, handle),
  )
  return { caller, coordinator }
}

const waitUntilCancelled: CoordinatorCallHandler = (_, onPark) =>
  new Promise((resolve) => onPark(() => resolve(Uint8Array.of(7))))

test('a queue delivery that is larger than a peer message arrives intact', async () => {
  const batches = [3_000_000, 2_500_000].map((length, i) => Buffer.alloc(length, `batch ${i}`))
  const delivery = {
    kind: 'delivery',
    full: [1],
    parts: [{ partition: 0, lease: 'a', leasedUntil: 5, attempts: new Map([[3, 1]]), batches }],
  }
  const body = await connect(async () => encodeCoordinatorCallReply(delivery)).caller.call(CALL)
  expect(Bun.deepEquals(decodeCoordinatorCallReply(body as Uint8Array), delivery)).toBe(true)
  expect(decodeCoordinatorCallReply((body as Uint8Array).subarray(0, -1))).toBeNull()
})

test('a cancelled coordinator call still receives its reply', async () => {
  const { caller } = connect(waitUntilCancelled)
  expect(await caller.call({ ...CALL, onPark: (cancel) => cancel() })).toEqual(Buffer.of(7))
})

test('a call is abandoned if its coordinator changes, its deadline passes or the link is lost', async () => {
  const { caller } = connect(waitUntilCancelled)
  const calls = [caller.call({ ...CALL, isTargetCurrent: () => false }), caller.call({ ...CALL, deadlineMs: 0 })]
  expect(await Promise.all(calls)).toEqual(['lost', 'lost'])
  const pending = caller.call(CALL)
  caller.onDown(peer(2))
  expect([await pending, await caller.call({ ...CALL, to: 3 })]).toEqual(['lost', 'unsent'])
})

test('malformed messages and calls from a peer are rejected', () => {
  const { coordinator } = connect(waitUntilCancelled)
  expect(() => coordinator.onMessage(peer(1), Uint8Array.of(9, 0, 0, 0, 0))).toThrow(InvalidPeerMessageError)
  for (const text of ['', '[]', '{"kind":"delete-group"}', '{"kind":"leave","group":1}'])
    expect(() => decodeCoordinatorCall(Buffer.from(text))).toThrow(InvalidPeerMessageError)
})

test('a coordinator asks the caller only for memory above the allowance that it has not yet reserved', async () => {
  const sizes = [1_000, 200_000, 100_000, 900_000, 0, 0, 100_000]
  const { caller } = connect(async (_body, _onPark, reserve) => {
    const answers = []
    for (const bytes of sizes) answers.push(Number(await reserve(bytes)))
    return Uint8Array.from(answers)
  })
  const asked: number[] = []
  const reply = await caller.call({ ...CALL, reserve: (bytes) => asked.push(bytes) > 0 && bytes < 500_000 })
  expect([asked, [...(reply as Uint8Array)]]).toEqual([
    [200_000, 900_000, 0, 100_000],
    [1, 1, 1, 0, 1, 1, 1],
  ])
})
