// Tests peer discovery, messaging and reconnection between brokers over real sockets.

import { describe, expect, test } from 'bun:test'
import { PEER_MESSAGE_BYTES_MAX } from '../../../src/core/foundation/ports/index.ts'
import { PeerNode, waitForCondition, withPeerNodes } from './peer-rig.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'

const waitUntilConnected = (a: PeerNode, b: PeerNode) =>
  waitForCondition(() => a.transport.upCount === 1 && b.transport.upCount === 1)

describe('peer discovery', () => {
  test.each([
    ['the seed has the lower id', 1, 2],
    ['the seed has the higher id', 2, 1],
  ])('two brokers connect and exchange messages on the control and bulk channels if %s', (_, seedId, joinerId) =>
    withPeerNodes(async (make) => {
      const seed = make(seedId).start()
      const joiner = make(joinerId, { seeds: [seed.address] }).start()
      await waitUntilConnected(seed, joiner)
      for (const lane of ['control', 'bulk'] as const) {
        expect(joiner.text(seedId, lane, `${lane} in`)).toBe(true)
        expect(seed.text(joinerId, lane, `${lane} out`)).toBe(true)
      }
      await waitForCondition(() => seed.received.length === 2 && joiner.received.length === 2)
      expect(seed.texts.toSorted()).toEqual([`${joinerId}: bulk in`, `${joinerId}: control in`])
      expect(joiner.texts.toSorted()).toEqual([`${seedId}: bulk out`, `${seedId}: control out`])
      expect(seed.received[0].from).toEqual({ nodeId: joinerId, directoryId: `folder-${joinerId}` })
      expect(seed.news).toEqual([`up ${joinerId}`])
    }),
  )

  test('five brokers form a full mesh through one shared seed', () =>
    withPeerNodes(async (make) => {
      const first = make(1)
      const seeds = [first.address]
      const nodes = [first, make(2, { seeds }), make(3, { seeds }), make(4, { seeds })]
      nodes.push(new PeerNode(5, { seeds }))
      for (const node of nodes) node.start()
      try {
        await waitForCondition(() => nodes.every(({ transport }) => transport.upCount === 4))
      } finally {
        await nodes[4].end()
      }
      expect(first.complaints.filter((line) => line.includes('itself'))).toEqual([])
    }))

  test('a listener that registers late is notified of peers that are already connected', () =>
    withPeerNodes(async (make) => {
      const seed = make(1).start()
      const other = make(2, { seeds: [seed.address] }).start()
      await waitUntilConnected(seed, other)
      const told: number[] = []
      seed.transport.listen('heartbeat', { onMessage() {}, onUp: ({ nodeId }) => void told.push(nodeId) })
      expect(told).toEqual([2])
    }))
})

describe('peer messages', () => {
  test('the peer transport delivers messages intact and in order at every size up to the limit', () =>
    withPeerNodes(async (make) => {
      const seed = make(1).start()
      const other = make(2, { seeds: [seed.address] }).start()
      await waitUntilConnected(seed, other)
      const sizes = [0, 1, 262_141, 262_142, 262_143, 524_284, 1_000_000, PEER_MESSAGE_BYTES_MAX]
      for (const [i, size] of sizes.entries()) {
        const bytes = new Uint8Array(size).fill(i + 1)
        await waitForCondition(() => other.transport.send(1, 'bulk', 'replication', [bytes]))
      }
      await waitForCondition(() => seed.received.length === sizes.length)
      expect(seed.received.map(({ bytes }) => bytes.length)).toEqual(sizes)
      for (const [i, { bytes }] of seed.received.entries()) expect(bytes.every((byte) => byte === i + 1)).toBe(true)
    }))

  test('send returns false if the peer has not connected yet or has disconnected', () =>
    withPeerNodes(async (make) => {
      const seed = make(1).start()
      const other = make(2, { seeds: [seed.address] }).start()
      expect(seed.text(2, 'control', 'x')).toBe(false)
      await waitUntilConnected(seed, other)
      other.transport.close()
      await waitForCondition(() => !seed.text(2, 'control', 'x'))
      expect(seed.news).toEqual(['up 2', 'down 2'])
    }))

  test('the peer transport delivers control messages promptly while the bulk channel is saturated', () =>
    withPeerNodes(async (make) => {
      const seed = make(1).start()
      const other = make(2, { seeds: [seed.address] }).start()
      await waitUntilConnected(seed, other)
      seed.onMessage = (from, bytes) => void seed.transport.send(from.nodeId, 'control', 'raft', [bytes])
      const block = new Uint8Array(1 << 20)
      let refused = 0
      let slowestMs = 0
      const rounds = 30
      for (let round = 0; round < rounds; round++) {
        while (other.transport.send(1, 'bulk', 'replication', [block])) continue
        refused++
        const sentAt = performance.now()
        expect(other.text(1, 'control', `beat ${round}`)).toBe(true)
        await waitForCondition(() => other.received.length === round + 1)
        slowestMs = Math.max(slowestMs, performance.now() - sentAt)
      }
      expect(refused).toBe(rounds)
      expectWithinTimeLimit(slowestMs, 1_000)
      expect([seed.news, other.news]).toEqual([['up 2'], ['up 1']])
    }))
})

describe('peer reconnection', () => {
  test('the peer transport reconnects to a broker that restarts at a different address', () =>
    withPeerNodes(async (make) => {
      const first = make(1).start()
      const second = make(2, { seeds: [first.address] }).start()
      await waitUntilConnected(first, second)
      await second.end()
      await waitForCondition(() => first.transport.upCount === 0)
      const again = make(2, { seeds: [first.address] }).start()
      await waitUntilConnected(first, again)
      expect(first.news).toEqual(['up 2', 'down 2', 'up 2'])
      expect(again.text(1, 'bulk', 'back')).toBe(true)
      await waitForCondition(() => first.texts.includes('2: back'))
    }))

  test.each([0, 1])(
    'the peer transport reconnects both channels to a broker if one of them closes (closed channel: %i)',
    (lane) =>
      withPeerNodes(async (make) => {
        const two = make(2).start()
        const one = make(1, { seeds: [two.address] }).start()
        await waitForCondition(() => one.news.length === 1 && two.news.length === 1)
        // The message in flight on the other channel is dropped too, because its sender has already treated it as lost.
        expect(one.text(2, 'control', 'late') && one.text(2, 'bulk', 'late')).toBe(true)
        two.raws.at(-1 - lane)!.close(1012, 'lost')
        await waitForCondition(() => one.news.length === 3 && two.news.length === 3)
        expect(one.news).toEqual(['up 2', 'down 2', 'up 2'])
        expect(one.text(2, 'control', 'a') && one.text(2, 'bulk', 'b')).toBe(true)
        await waitForCondition(() => two.texts.length === 2)
        expect(two.texts.toSorted()).toEqual(['1: a', '1: b'])
      }),
  )

  test('a restarted broker reconnects without seeds, using the peer addresses stored in its data folder', () =>
    withPeerNodes(async (make) => {
      const first = make(1).start()
      const second = make(2, { seeds: [first.address] }).start()
      await waitUntilConnected(first, second)
      second.transport.close()
      const again = make(2, { folder: second.folder }).start()
      await waitForCondition(() => again.transport.upCount === 1)
    }))
})
