// Tests when a request may skip the search for its idempotency keys. A wrong skip can store a record twice.

import { expect, test } from 'bun:test'
import {
  formatRouting,
  isPinned,
  isRoutingAhead,
  refusesSearch,
} from '../../../../src/core/data/produce/pinned-routing.ts'

const [ONLINE, OFFLINE] = [1, null].map((leader) => ({ state: 'active', leader }))
const CLOSED = { state: 'closed', leader: 1 }

function topicOf(partitions, more = {}) {
  return { id: 'a', nextPartition: partitions.length, partitions, ...more }
}

function tableOf(topic, openCount = topic.partitions.filter(({ state }) => state === 'active').length) {
  return { topic, active: Array.from({ length: openCount }) }
}

const KNOWN = topicOf([ONLINE, OFFLINE, ONLINE, CLOSED], { partitionerChanges: [{ changedAt: 3 }, { changedAt: 5 }] })
const LATER = {
  'a new partition': { ...KNOWN, nextPartition: 5, partitions: [...KNOWN.partitions, ONLINE] },
  'a closed partition': { ...KNOWN, partitions: [CLOSED, OFFLINE, ONLINE, CLOSED] },
  'a replaced partition': { ...KNOWN, nextPartition: 5, partitions: [CLOSED, OFFLINE, ONLINE, CLOSED, ONLINE] },
  'another partitioner': { ...KNOWN, partitionerChanges: [...KNOWN.partitionerChanges, { changedAt: 9 }] },
}

test('pins a request with the current routing only while a partition is offline and all are open', () => {
  const routing = formatRouting(KNOWN)
  expect(isPinned(routing, tableOf(KNOWN))).toBe(true)
  expect(isPinned(routing, tableOf(KNOWN, 2))).toBe(false)
  expect(isPinned(routing, tableOf({ ...KNOWN, partitions: [ONLINE, ONLINE, ONLINE, CLOSED] }))).toBe(false)
  for (const none of [undefined, '']) expect(isPinned(none, tableOf(KNOWN))).toBe(false)
})

test.each(Object.entries(LATER))('%s ends the pin, and a broker that does not know of it refuses', (_, later) => {
  expect(isPinned(formatRouting(KNOWN), tableOf(later))).toBe(false)
  expect(isRoutingAhead(formatRouting(later), KNOWN)).toBe(true)
  expect(isRoutingAhead(formatRouting(KNOWN), later)).toBe(false)
})

test('ignores the routing of another topic with the same name, and does not refuse its own', () => {
  const other = { ...LATER['a new partition'], id: 'b' }
  expect(isPinned(formatRouting({ ...KNOWN, id: 'b' }), tableOf(KNOWN))).toBe(false)
  for (const routing of [formatRouting(other), formatRouting(KNOWN), '', undefined])
    expect(isRoutingAhead(routing, KNOWN)).toBe(false)
})

test.each([
  [true, OFFLINE, true],
  [false, OFFLINE, false],
  [true, ONLINE, false],
])('refuses a search only if the client can continue without it (%#)', (failsIfOffline, one, expected) => {
  expect(refusesSearch({ failsIfOffline }, topicOf([ONLINE, one]))).toBe(expected)
})
