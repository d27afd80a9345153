import { expect, test } from 'bun:test'
import { ACTIONS, type Grant } from '../../../../src/core/foundation/access/index.ts'
import {
  ADMIN_PRINCIPAL,
  ANONYMOUS_PRINCIPAL,
  type AccessCommand,
} from '../../../../src/core/cluster/metadata/index.ts'
import { ClusterMachineRig, serializeClusterImage } from './cluster-bench.ts'

const LEVEL_3_ACTIONS = ACTIONS.filter((action) => !['push', 'work', 'backup'].includes(action))
const ADMIN_GRANTS: readonly Grant[] = [{ actions: LEVEL_3_ACTIONS, topics: ['*'], groups: ['*'], cluster: true }]
const READER_GRANTS: readonly Grant[] = [{ actions: ['read'], topics: ['orders'] }]
const hash = (letter: string): string => letter.repeat(64)
const id = (letter: string): string => letter.repeat(12)

const createKeyCommand = (letter: string, grants: readonly Grant[], by: string): AccessCommand => ({
  kind: 'create-key',
  by,
  id: id(letter),
  hash: hash(letter),
  name: letter,
  grants,
  expiresAt: null,
})

test('only a key with the access permission can make authentication required', () => {
  const bench = new ClusterMachineRig()
  expect(bench.submit(createKeyCommand('a', ADMIN_GRANTS, ANONYMOUS_PRINCIPAL))).toMatchObject({
    kind: 'key',
    key: { createdBy: ANONYMOUS_PRINCIPAL },
  })
  expect(bench.submit(createKeyCommand('b', READER_GRANTS, ANONYMOUS_PRINCIPAL))).toMatchObject({ kind: 'key' })
  const close = { kind: 'set-access', mode: 'required' } as const
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ ...close, by: ANONYMOUS_PRINCIPAL })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('b')}` })).toEqual(lockOut)
  expect(bench.submit({ ...close, by: `key:${id('a')}` })).toMatchObject({ kind: 'access', mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
  // From now on, only a key with the `access` permission can change access.
  for (const by of [ANONYMOUS_PRINCIPAL, `key:${id('b')}`, `key:${id('x')}`]) {
    expect(bench.submit(createKeyCommand('c', READER_GRANTS, by))).toEqual({
      kind: 'access-refused',
      why: 'not-allowed',
    })
  }
})

test('only the admin key from the key file can remove, downgrade or expire the last API key that has the "access" permission', () => {
  const bench = new ClusterMachineRig()
  bench.submit(createKeyCommand('a', ADMIN_GRANTS, ADMIN_PRINCIPAL))
  bench.submit({ kind: 'set-access', mode: 'required', by: ADMIN_PRINCIPAL })
  const by = `key:${id('a')}`
  const lockOut = { kind: 'access-refused', why: 'would-lock-out' } as const
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), grants: READER_GRANTS, by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'alter-key', id: id('a'), expiresAt: bench.nowMs, by })).toEqual(lockOut)
  // An expired key does not count as a remaining key.
  bench.submit({ ...createKeyCommand('b', ADMIN_GRANTS, by), expiresAt: bench.nowMs + 1_000 } as AccessCommand)
  bench.nowMs += 1_000
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by })).toEqual(lockOut)
  expect(bench.submit({ kind: 'remove-key', id: id('a'), by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'key-gone',
    id: id('a'),
  })
  expect(bench.submit(createKeyCommand('c', ADMIN_GRANTS, by))).toEqual({ kind: 'access-refused', why: 'not-allowed' })
})

test('rotate-key keeps the previous secret valid for overlapMs', () => {
  const bench = new ClusterMachineRig()
  bench.submit(createKeyCommand('a', READER_GRANTS, ANONYMOUS_PRINCIPAL))
  const rotate = { kind: 'rotate-key', id: id('a'), by: ANONYMOUS_PRINCIPAL } as const
  bench.submit({ ...rotate, hash: hash('b'), overlapMs: 5_000 })
  const { nowMs } = bench
  expect(bench.image.access.keys.get(id('a'))?.secrets).toEqual([
    { hash: hash('b'), until: null },
    { hash: hash('a'), until: nowMs + 5_000 },
  ])
  bench.submit({ ...rotate, hash: hash('c'), overlapMs: 0 })
  expect(bench.image.access.keys.get(id('a'))?.secrets).toEqual([{ hash: hash('c'), until: null }])
})

test('each secret keeps its own proofKey across rotations', () => {
  const bench = new ClusterMachineRig()
  bench.submit(createKeyCommand('a', READER_GRANTS, ANONYMOUS_PRINCIPAL))
  const rotate = (letter: string, proofKey: string) =>
    bench.submit({
      kind: 'rotate-key',
      id: id('a'),
      by: ANONYMOUS_PRINCIPAL,
      hash: hash(letter),
      proofKey,
      overlapMs: 5_000,
    })
  const proofKeys = () => bench.image.access.keys.get(id('a'))?.secrets.map(({ proofKey }) => proofKey)
  rotate('b', hash('1'))
  expect(proofKeys()).toEqual([hash('1'), undefined])
  rotate('c', hash('2'))
  expect(proofKeys()).toEqual([hash('2'), hash('1')])
})

test('a snapshot restores the keys, the access mode and the anonymous grants', () => {
  const bench = new ClusterMachineRig()
  bench.submit(createKeyCommand('a', ADMIN_GRANTS, ANONYMOUS_PRINCIPAL))
  bench.submit(createKeyCommand('b', READER_GRANTS, ANONYMOUS_PRINCIPAL))
  bench.submit({ kind: 'remove-key', id: id('b'), by: ANONYMOUS_PRINCIPAL })
  bench.submit({ kind: 'set-access', mode: 'required', anonymous: READER_GRANTS, by: `key:${id('a')}` })
  expect(serializeClusterImage(bench.replayed(bench.machine.snapshot()).view())).toBe(
    serializeClusterImage(bench.image),
  )
  expect(serializeClusterImage(bench.replayed().view())).toContain('"mode":"required"')
})

test('a command that sets the initial authentication mode has no effect if the mode is already set', () => {
  const bench = new ClusterMachineRig()
  const first = { kind: 'set-access', isFirst: true, by: ADMIN_PRINCIPAL } as const
  expect(bench.submit({ ...first, mode: 'required' })).toMatchObject({ mode: 'required' })
  expect(bench.submit({ ...first, mode: 'open' })).toMatchObject({ mode: 'required' })
  expect(bench.image.access.mode).toBe('required')
})

test('rejects granting the access permission to anonymous clients', () => {
  const anonymous = [{ actions: ['access'], cluster: true }] as const
  expect(new ClusterMachineRig().submit({ kind: 'set-access', anonymous, by: ADMIN_PRINCIPAL })).toEqual({
    kind: 'access-refused',
    why: 'bad-grants',
  })
})

test('a second rotate-key keeps the overlap of the first', () => {
  const bench = new ClusterMachineRig()
  bench.submit(createKeyCommand('a', READER_GRANTS, ANONYMOUS_PRINCIPAL))
  for (const letter of 'bc')
    bench.submit({ kind: 'rotate-key', id: id('a'), by: ANONYMOUS_PRINCIPAL, hash: hash(letter), overlapMs: 5_000 })
  const { secrets } = bench.replayed(bench.machine.snapshot()).view().access.keys.get(id('a'))!
  expect(secrets.map((secret) => secret.hash[0])).toEqual(['c', 'b', 'a'])
})
