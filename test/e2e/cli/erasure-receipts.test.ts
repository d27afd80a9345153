// Tests what `naru topic erasures --wait` prints and returns for each state of a receipt.

import { expect, test } from 'bun:test'
import type { ErasureView } from '../../../src/edge/wire/index.ts'
import { runCli } from '../../support/broker-process.ts'

test.each<[ErasureView['state'], number]>([
  ['complete', 0],
  ['incomplete', 3],
  ['pending', 5],
])('the wait for an erasure that is %s exits with code %d', async (state, code) => {
  const receipt: ErasureView = {
    id: 'e1',
    topic: 't',
    state,
    requestedBy: 'operator',
    requestedAt: 0,
    completedAt: state === 'pending' ? null : 1,
    keyCount: 1,
    partitions: [],
    counts: { records: 1, delayed: 0, copies: 0, jobs: 0, results: 0 },
    topics: ['t'],
    brokers: [],
    obstacles: [],
    remaining: ['Topic "r" has results.'],
    leftovers: [{ place: 'untraced-copies', goneBy: null, message: 'Topic "r" has results.' }],
    warnings: ['Nothing matched.'],
  }
  await using broker = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => Response.json({ erasures: [receipt] }),
  })
  const wait = state === 'pending' ? '10ms' : '1h'
  const run = await runCli(['topic', 'erasures', 't', 'e1', '--wait', wait, '--server', broker.url.origin])
  expect(run.code).toBe(code)
  expect(run.out).toContain(`is ${state}\n`)
  expect(run.out).toContain('Remaining:  Topic "r" has results.')
  expect(run.err).toContain('Nothing matched.')
  expect(run.out.includes('Completed:')).toBe(state === 'complete')
})
