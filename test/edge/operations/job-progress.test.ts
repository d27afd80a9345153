// Tests progress reports through the HTTP API. `test/sim/cluster/job-feature-clients.ts` has the oracle.

import { expect, spyOn, test } from 'bun:test'
import { AuthenticatedCaller } from '../../../src/edge/auth/index.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { declare, FrontEndRig } from './front-end-rig.ts'

const QUEUE = 'topics/t/queues/q'

class ProgressRig extends FrontEndRig {
  static with(settings: object = { progress: 'p' }): ProgressRig {
    const rig = new ProgressRig().start()
    expect(rig.http('PUT', QUEUE, { backoffMs: [0], ...settings }).ok).toBe(true)
    rig.http('POST', 'topics/t/records', { value: 1, tags: ['user-7'], headers: { 'job-id': 'a' } })
    return rig
  }

  take(): string[] {
    return this.http('POST', `${QUEUE}/receive?wait=5s`).records.map(({ receipt }: { receipt: string }) => receipt)
  }

  report(receipts: string[], ...progress: unknown[]) {
    return this.http('POST', `${QUEUE}/extend`, { receipts, progress })
  }

  get shown() {
    return this.http('GET', `${QUEUE}/job?id=a`).progress
  }
}

test("stores a report under the job's key and tags, in a topic that it creates", () => {
  const rig = ProgressRig.with()
  const { records, storesProgress } = rig.http('POST', `${QUEUE}/receive`)
  expect([storesProgress, rig.shown]).toEqual([true, undefined])
  const value = JSON.rawJSON('12345678901234567890')
  expect(rig.report([records[0].receipt], value)).toEqual({ count: 1, ok: true })
  expect(rig.report([records[0].receipt], null)).toEqual({ count: 1, ok: true })
  expect(rig.values('p')).toEqual(['{"value":12345678901234567890,"attempt":1}'])
  expect(rig.http('GET', 'topics/p/records?from=state').records).toMatchObject([{ key: 't:q:a', tags: ['user-7'] }])
  expect(rig.http('GET', 'topics/p').config).toMatchObject({
    keyIndex: { value: 'on' },
    cleanup: { value: 'both' },
    retentionMs: { value: 86_400_000 },
  })
  expect(rig.shown).toMatchObject({ attempt: 1, at: expect.closeTo(rig.clock.now(), -4) })
})

test.each(['nack', 'release', 'ack'])('a lookup omits the progress of a delivery after its %s', (ending) => {
  const rig = ProgressRig.with()
  const stale = rig.take()
  rig.report(stale, 'old')
  rig.http('POST', `${QUEUE}/${ending}`, { receipts: stale })
  expect(rig.shown).toBeUndefined()
  const current = rig.take()
  expect(rig.shown).toBeUndefined()
  for (const receipt of current) rig.report([receipt], 'new')
  expect(rig.report(stale, 'stale')).toMatchObject({ code: 'lease-lost' })
  expect(rig.shown?.value).toBe(ending === 'ack' ? undefined : 'new')
  expect(rig.values('p').join()).not.toContain('stale')
})

test('a lookup shows progress only to a key that may read its topic', () => {
  const rig = ProgressRig.with()
  const grants = [{ actions: ['read', 'consume'], topics: ['t'], groups: ['*'] }] as const
  const receipts = rig.serve(grants as never).take()
  expect([rig.report(receipts, 1), rig.shown]).toEqual([{ count: 1, ok: true }, undefined])
  expect(rig.serve().shown).toMatchObject({ value: 1 })
})

test.each<[string, object | undefined, unknown, (rig: ProgressRig) => unknown]>([
  ['does not have the setting', {}, 1, () => {}],
  ['has 1025 bytes', undefined, 'é'.repeat(511) + 'x', () => {}],
  ['the progress topic does not exist', undefined, 1, (rig) => rig.http('DELETE', 'topics/p')],
  ['is not progress', undefined, 1, (rig) => rig.http('PUT', 'topics/p/keys/t:q:a', { mine: true })],
  [
    'quota',
    undefined,
    1,
    () => spyOn(AuthenticatedCaller.prototype, 'chargeWrite').mockReturnValueOnce(new Problem('internal', '')),
  ],
])('extends the lease, and warns with "%s"', (warning, settings, value, prepare) => {
  const rig = ProgressRig.with(settings)
  const receipts = rig.take()
  prepare(rig)
  rig.pass(20_000)
  expect(rig.report(receipts, value)).toEqual({ count: 1, ok: true, warnings: [expect.stringContaining(warning)] })
  rig.pass(20_000)
  expect([rig.http('GET', QUEUE).leased, rig.shown]).toEqual([1, undefined])
})

test('accepts a value of the maximum size, and rejects a list of the wrong length', () => {
  const rig = ProgressRig.with()
  const receipts = rig.take()
  expect(rig.report(receipts, 'x'.repeat(1_022))).toEqual({ count: 1, ok: true })
  expect([rig.report(receipts).code, rig.report(receipts, 1, 2).code]).toEqual(['invalid', 'invalid'])
})

test('refuses a progress topic that has another purpose or no key index', () => {
  const rig = ProgressRig.with({ results: 'r', progress: 'p' }).create('plain')
  const changes = [...['t', 'r', 't.q.dead', 'plain'].map((progress) => ({ progress })), { results: 'p' }]
  for (const change of changes) expect(rig.http('PUT', QUEUE, change)).toMatchObject({ code: 'invalid' })
})

test('a result replaces the report of a topic that was used for progress', () => {
  const rig = ProgressRig.with()
  const receipts = rig.take()
  rig.report(receipts, 1)
  rig.http('PUT', QUEUE, { progress: null, results: 'p' })
  rig.http('POST', `${QUEUE}/ack`, { receipts, values: [2] })
  expect(rig.http('GET', 'topics/p/keys/t:q:a')).toMatchObject({ status: 'completed', value: 2 })
})

test('a manifest keeps the setting, and reports its removal', () => {
  const rig = ProgressRig.with()
  expect(rig.planManifest('t', (resources) => resources).isChange).toBe(false)
  expect(rig.planManifest('t', declare('queue', 'q', { progress: null })).effects).toMatchObject([
    { code: 'progress-moved' },
  ])
})
