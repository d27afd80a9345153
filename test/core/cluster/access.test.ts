import { expect, test } from 'bun:test'
import { ACTIONS, type Grant } from '../../../src/core/access/index.ts'
import { ADMIN_PRINCIPAL, ANONYMOUS, type AccessCommand } from '../../../src/core/cluster/index.ts'
import { ClusterBench, describe } from './cluster-bench.ts'

const ADMIN: readonly Grant[] = [{ actions: ACTIONS, topics: ['*'], groups: ['*'], cluster: true }]
const READER: readonly Grant[] = [{ actions: ['read'], topics: ['orders'] }]
const hash = (letter: string): string => letter.repeat(64)
const id = (letter: string): string => letter.repeat(12)

function atLevel3(): ClusterBench {
  const bench = new ClusterBench()
  bench.put({ kind: 'feature-level-raised', level: 3, raisedAt: 0 })
  return bench
}

const create = (letter: string, grants: readonly Grant[], by: string): AccessCommand => ({
  kind: 'create-key',
  by,
  id: id(letter),
  hash: hash(letter),
  name: letter,
  grants,
  expiresAt: null,
})

test('rejects create-key and writes nothing below the required feature level', () => {
  const bench = new ClusterBench()
  expect(bench.submit(create('a', ADMIN, ANONYMOUS))).toEqual({ kind: 'access-refused', why: 'level-too-low' })
  expect(bench.writes).toBe(0)
})

test('only a key with the access permission can make authentication required', () => {
  const bench = atLevel3()
  expect(bench.submit(create('a', ADMIN, ANONYMOUS))).toMatchObject({ kind: 'key', key: { createdBy: ANONYMOUS } })
  expect(bench.submit(create('b', READER, ANONYMOUS))).toMatchObject({ kind: 'key' })
  const close = { kind: 'set-access', mode: 'required' } as const
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ ...close, by: ANONYMOUS })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('b')}` })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('a')}` })).toMatchObject({ kind: 'access', mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
  // From now on, only a key with the `access` permission can change access.
  for (const by of [ANONYMOUS, `key:${id('b')}`, `key:${id('x')}`]) {
    expect(bench.submit(create('c', READER, by))).toEqual({ kind: 'access-refused', why: 'not-allowed' })
  }
})

test('only the key file administrator can remove, downgrade or expire the last key with the access permission', () => {
  const bench = atLevel3()
  bench.submit(create('a', ADMIN, ADMIN_PRINCIPAL))
  bench.submit({ kind: 'set-access', mode: 'required', by: ADMIN_PRINCIPAL })
  const by = `key:${id('a')}`
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), grants: READER, by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), expiresAt: bench.nowMs, by })).toEqual(lockOut)
  // An expired key does not count as a remaining key.
  bench.submit({ ...create('b', ADMIN, by), expiresAt: bench.nowMs + 1_000 } as AccessCommand)
  bench.nowMs += 1_000
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'key-gone',
    id: id('a'),
  })
  expect(bench.submit(create('c', ADMIN, by))).toEqual({ kind: 'access-refused', why: 'not-allowed' })
})

test('rotate-key keeps the previous secret valid for overlapMs', () => {
  const bench = atLevel3()
  bench.submit(create('a', READER, ANONYMOUS))
  const rotate = { kind: 'rotate-key', id: id('a'), by: ANONYMOUS } as const
  bench.submit({ ...rotate, hash: hash('b'), overlapMs: 5_000 })
  const { nowMs } = bench
  expect(bench.image.access.keys.get(id('a'))?.secrets).toEqual([
    { hash: hash('b'), until: null },
    { hash: hash('a'), until: nowMs + 5_000 },
  ])
  bench.submit({ ...rotate, hash: hash('c'), overlapMs: 0 })
  expect(bench.image.access.keys.get(id('a'))?.secrets).toEqual([{ hash: hash('c'), until: null }])
})

test('a snapshot restores the keys, the access mode and the anonymous grants', () => {
  const bench = atLevel3()
  bench.submit(create('a', ADMIN, ANONYMOUS))
  bench.submit(create('b', READER, ANONYMOUS))
  bench.submit({ kind: 'remove-key', id: id('b'), by: ANONYMOUS })
  bench.submit({ kind: 'set-access', mode: 'required', anonymous: READER, by: `key:${id('a')}` })
  expect(describe(bench.replayed(bench.machine.snapshot()).view())).toBe(describe(bench.image))
  expect(describe(bench.replayed().view())).toContain('"mode":"required"')
})

test('set-access with isFirst has no effect once the access mode has been set', () => {
  const bench = atLevel3()
  const first = { kind: 'set-access', isFirst: true, by: ADMIN_PRINCIPAL } as const
  expect(bench.submit({ ...first, mode: 'required' })).toMatchObject({ mode: 'required' })
  expect(bench.submit({ ...first, mode: 'open' })).toMatchObject({ mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
})

test('rejects granting the access permission to anonymous clients', () => {
  const anonymous = [{ actions: ['access'], cluster: true }] as const
  expect(atLevel3().submit({ kind: 'set-access', anonymous, by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'access-refused',
    why: 'bad-grants',
  })
})
