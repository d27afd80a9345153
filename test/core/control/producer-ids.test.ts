import { expect, test } from 'bun:test'
import type { ClusterImage } from '../../../src/core/cluster/index.ts'
import { ProducerIds } from '../../../src/core/control/index.ts'

type Looked = { kind: 'done' } | { kind: 'no-controller' }

/**
 * Creates `ProducerIds` whose metadata contains the `granted` ids. A refresh from the controller returns `reply` and
 * adds the ids in `news`.
 */
function idsWith(granted: readonly number[], reply: Looked, news: readonly number[] = []): ProducerIds {
  const known = new Set(granted)
  const image = { isProducerId: (id: number) => known.has(id) } as unknown as ClusterImage
  const submit = async (): Promise<Looked> => {
    for (const id of news) known.add(id)
    return reply
  }
  return new ProducerIds({ metadata: { image }, forwarding: { submit } as never, isAlone: false })
}

test('refreshes metadata from the controller before deciding whether an unknown producer id was granted', async () => {
  expect(idsWith([5], { kind: 'done' }).grantOf(5)).toBe('granted')
  expect(await idsWith([], { kind: 'done' }, [5]).grantOf(5)).toBe('granted')
  expect(await idsWith([], { kind: 'done' }).grantOf(5)).toBe('not-granted')
})

test('returns not-known instead of not-granted for an unknown producer id if there is no controller', async () => {
  expect(await idsWith([], { kind: 'no-controller' }).grantOf(5)).toBe('not-known')
  expect(idsWith([5], { kind: 'no-controller' }).grantOf(5)).toBe('granted')
})
