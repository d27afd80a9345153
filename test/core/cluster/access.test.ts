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

test('below its feature level nothing is written', () => {
  const bench = new ClusterBench()
  expect(bench.submit(create('a', ADMIN, ANONYMOUS))).toEqual({ kind: 'access-refused', why: 'level-too-low' })
  expect(bench.writes).toBe(0)
})

test('only a key that may change access closes the door behind it', () => {
  const bench = atLevel3()
  expect(bench.submit(create('a', ADMIN, ANONYMOUS))).toMatchObject({ kind: 'key', key: { createdBy: ANONYMOUS } })
  expect(bench.submit(create('b', READER, ANONYMOUS))).toMatchObject({ kind: 'key' })
  const close = { kind: 'set-access', mode: 'required' } as const
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ ...close, by: ANONYMOUS })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('b')}` })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('a')}` })).toMatchObject({ kind: 'access', mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
  // From here on nobody else changes anything.
  for (const by of [ANONYMOUS, `key:${id('b')}`, `key:${id('x')}`]) {
    expect(bench.submit(create('c', READER, by))).toEqual({ kind: 'access-refused', why: 'not-allowed' })
  }
})

test('the last key that may change access stays one, unless the administrator of the key file says otherwise', () => {
  const bench = atLevel3()
  bench.submit(create('a', ADMIN, ADMIN_PRINCIPAL))
  bench.submit({ kind: 'set-access', mode: 'required', by: ADMIN_PRINCIPAL })
  const by = `key:${id('a')}`
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), grants: READER, by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), expiresAt: bench.nowMs, by })).toEqual(lockOut)
  // One that has expired does not count.
  bench.submit({ ...create('b', ADMIN, by), expiresAt: bench.nowMs + 1_000 } as AccessCommand)
  bench.nowMs += 1_000
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'key-gone',
    id: id('a'),
  })
  expect(bench.submit(create('c', ADMIN, by))).toEqual({ kind: 'access-refused', why: 'not-allowed' })
})

test('a secret that was replaced is good for as long as was said', () => {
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

test('a snapshot holds all of it', () => {
  const bench = atLevel3()
  bench.submit(create('a', ADMIN, ANONYMOUS))
  bench.submit(create('b', READER, ANONYMOUS))
  bench.submit({ kind: 'remove-key', id: id('b'), by: ANONYMOUS })
  bench.submit({ kind: 'set-access', mode: 'required', anonymous: READER, by: `key:${id('a')}` })
  expect(describe(bench.replayed(bench.machine.snapshot()).view())).toBe(describe(bench.image))
  expect(describe(bench.replayed().view())).toContain('"mode":"required"')
})

test('the first decision is made once', () => {
  const bench = atLevel3()
  const first = { kind: 'set-access', isFirst: true, by: ADMIN_PRINCIPAL } as const
  expect(bench.submit({ ...first, mode: 'required' })).toMatchObject({ mode: 'required' })
  expect(bench.submit({ ...first, mode: 'open' })).toMatchObject({ mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
})

test('nobody without a key may change access, whatever is granted to them', () => {
  const anonymous = [{ actions: ['access'], cluster: true }] as const
  expect(atLevel3().submit({ kind: 'set-access', anonymous, by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'access-refused',
    why: 'bad-grants',
  })
})
