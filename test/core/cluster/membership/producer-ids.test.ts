import { expect, test } from 'bun:test'
import type { ClusterImage } from '../../../../src/core/cluster/metadata/index.ts'
import { ProducerIdAllocator } from '../../../../src/core/cluster/membership/index.ts'

type RefreshReply = { kind: 'done' } | { kind: 'no-controller' }

/**
 * Creates `ProducerIdAllocator` whose metadata contains the `granted` ids. A refresh from the controller returns `reply` and
 * adds the ids in `news`.
 */
function createProducerIds(
  granted: readonly number[],
  reply: RefreshReply,
  news: readonly number[] = [],
): ProducerIdAllocator {
  const known = new Set(granted)
  const image = { isProducerId: (id: number) => known.has(id) } as unknown as ClusterImage
  const pass = async () => {
    for (const id of news) known.add(id)
    return reply.kind === 'done' ? null : reply
  }
  return new ProducerIdAllocator({ metadata: { image }, forwarding: {} as never, barrier: { pass }, isAlone: false })
}

test('a broker refreshes its metadata from the controller before it rejects a producer id as never allocated', async () => {
  expect(createProducerIds([5], { kind: 'done' }).checkIssued(5)).toBe('granted')
  expect(await createProducerIds([], { kind: 'done' }, [5]).checkIssued(5)).toBe('granted')
  expect(await createProducerIds([], { kind: 'done' }).checkIssued(5)).toBe('not-granted')
})

test('if there is no controller, checking an unknown producer id returns an inconclusive result instead of a rejection', async () => {
  expect(await createProducerIds([], { kind: 'no-controller' }).checkIssued(5)).toBe('not-known')
  expect(createProducerIds([5], { kind: 'no-controller' }).checkIssued(5)).toBe('granted')
})
