// Every public call of both clients meets each thing that a proxy can return instead of the broker's response. The caller
// overwrites its arguments after each call, and handlers overwrite what they get.
//
// The calls of `Admin` share their code, so each runs on one JavaScript runtime, and meets a third of the faults that
// do not depend on its route. NARU_CONTRACT=all runs every combination.

import { describe, expect } from 'bun:test'
import { requiredFieldOf, routeOf } from '../../../../src/client/broker-response.ts'
import * as client from '../../../../src/client/index.ts'
import openapi from '../../../../openapi/openapi.json'
import { readSnapshot } from '../../../compat/surface/surface.ts'
import { LATEST_RELEASE } from '../../../support/releases.ts'
import { suiteRequiring } from '../../../support/requirements.ts'
import { BrokerFixture } from '../../broker-fixture.ts'
import { Actor, type Result, type Runtime, RUNTIMES } from './actors.ts'
import {
  CALLS_WITHOUT_ROWS,
  createSharedObjects,
  INPUT,
  PYTHON_CALLS,
  type Row,
  TYPESCRIPT_CALLS,
} from './call-tables.ts'
import { type Fault, FAULTS, Gateway, type Lane } from './gateway.ts'

const JAVASCRIPT_RUNTIMES = ['bun', 'node', 'workerd']
const HIDDEN_HEADERS = 'only standard headers'
const CONDITIONS = [null, HIDDEN_HEADERS, ...(Object.keys(FAULTS) as Fault[])] as const
const IS_COMPLETE = process.env['NARU_CONTRACT'] === 'all'
const CONCURRENT_CALLS_MAX = 8
/** What the error shows of each fault, if it ends a call. */
const SHOWN: Partial<Record<Fault, RegExp>> = {
  page: /status 200 without .*Back soon/,
  'JSON page': /status 200.*Back soon/,
  'empty 200': /status 200/,
  'redirect to a sign-in page': /sign-in/,
  '413': /status 413/,
  '502': /status 502.*Back soon/,
}

const hooks = suiteRequiring()
let fixture: BrokerFixture
let gateway: Gateway
let receipt: string
let rowCount = 0

hooks.beforeAll(async () => {
  fixture = await BrokerFixture.start()
  gateway = await Gateway.start(fixture.url)
  await createSharedObjects(fixture.broker, `${gateway.url}/pushed`)
  const path = '/v1/topics/t/queues/q/receive?limit=3&lease=1h'
  receipt = (await fixture.broker.setUp<{ records: { receipt: string }[] }>('POST', path)).records[2].receipt
})
hooks.afterAll(async () => {
  gateway.end()
  await fixture.end()
})

/** Returns the error code with which the fault must end a call. Redirects and 413 depend on the request. */
function refusalOf({ fault, routes }: Lane): string | null {
  const requests = [...routes.values()]
  if (fault === '413' && requests.some(({ hasBody }) => hasBody)) return 'body-too-large'
  return fault === 'redirect with 301' && requests.some(({ method }) => method === 'POST') ? 'unreachable' : null
}

async function checkResult(id: string, row: Row, lane: Lane, { value, error }: Result): Promise<void> {
  const { fault, routes } = lane
  const isReplaced = fault !== null && !/30[17]/.test(fault)
  expect(lane.text).not.toMatch(/CHANGED|Q0hBTkdF/)
  expect(routes.size).toBeGreaterThan(0)
  if (error !== undefined && error.code === refusalOf(lane)) {
    expect(error).toMatchObject({ name: 'NaruError', message: expect.stringMatching(/too large|into a GET/) })
  } else if (row.isOnce && isReplaced) {
    expect(error).toMatchObject({ name: 'NaruError', code: 'unreachable', outcome: 'unknown' })
    expect(error!.message).toMatch(SHOWN[fault] ?? /./)
    expect([...routes.values()].map(({ count }) => count)).toEqual(row.readsFirst ? [2, 1] : [1])
  } else {
    expect(error).toBeUndefined()
    if (row.result !== undefined) expect([value]).toMatchObject([toMatcher(row.result)])
    if (row.leaves !== undefined) expect(await fixture.broker.setUp('GET', row.leaves[0])).toMatchObject(row.leaves[1])
    if (row.reads !== undefined) await checkProgress(id, row, lane, value)
    else if (isReplaced)
      for (const [name, { count }] of routes) expect(count > 1 || name.endsWith('true'), name).toBe(true)
  }
  if (!row.stores) return
  // The open transaction of another row would hide later records.
  const values = await fixture.broker.readValues<{ id: string }>(jobQueueOf(row) ?? 'out', 'isolation=uncommitted')
  expect(values.filter((stored) => stored.id === id)).toHaveLength(error === undefined ? 1 : 0)
}

const jobQueueOf = ({ options }: Row): string | undefined => options?.['name'] as string | undefined

async function checkProgress(id: string, row: Row, lane: Lane, value: unknown): Promise<void> {
  const { reads, args } = row
  if (args.length > 0) expect((value as string[]).toSorted()).toEqual(INPUT)
  // A refused commit is a warning.
  if (reads === 'group' && refusalOf(lane) === null)
    expect(await fixture.broker.setUp('GET', `/v1/groups/${id}/offsets`)).toMatchObject({
      offsets: [{ nextOffset: 3 }],
    })
  if (reads === 'queue')
    expect(await fixture.broker.setUp('GET', `/v1/topics/${jobQueueOf(row) ?? 'in'}/queues/${id}`)).toMatchObject({
      completed: 3,
    })
}

/** A constructor in an expected result stands for any value of its type. */
function toMatcher(expected: unknown): unknown {
  if (typeof expected === 'function') return expect.any(expected)
  if (typeof expected !== 'object' || Array.isArray(expected)) return expected
  return Object.fromEntries(Object.entries(expected!).map(([name, part]) => [name, toMatcher(part)]))
}

/** Runs one call under every condition, and returns the failures. */
async function runCall(actor: Actor, title: string, build: (id: string) => Row): Promise<string[]> {
  const isShared = title.startsWith('Admin.') && actor.runtime !== 'python' && !IS_COMPLETE
  const conditions = CONDITIONS.filter(
    (fault, at) =>
      !isShared || fault === null || fault === HIDDEN_HEADERS || fault === 'JSON page' || (at + title.length) % 3 === 0,
  )
  const failures = conditions.map(async (fault) => {
    const id = `row-${rowCount++}`
    const row = build(id)
    const lane = gateway.openLane(fault === HIDDEN_HEADERS ? { passesOnlyStandardHeaders: true } : { fault })
    for (const request of row.setup ?? []) await fixture.broker.setUp(...request)
    await row.prepare?.(fixture.broker)
    const args = JSON.parse(JSON.stringify(row.args).replace('$receipt', receipt)) as unknown[]
    const call = { name: title.split(' ')[0], args, kwargs: row.kwargs ?? {} }
    const isBlocking = (CONDITIONS.indexOf(fault) + title.length) % 2 === 0
    const result = await actor.call({ brokers: lane.url, ...row.options }, call, { isBlocking })
    return checkResult(id, row, lane, result).then(
      () => [],
      (error: unknown) => [`${fault ?? 'no fault'}: ${String(error)}\n${result.error?.message ?? ''}`],
    )
  })
  return (await Promise.all(failures)).flat()
}

for (const runtime of Object.keys(RUNTIMES) as Runtime[]) {
  describe(runtime, () => {
    const { afterAll, beforeAll, test } = suiteRequiring(...RUNTIMES[runtime])
    const rows = Object.entries(runtime === 'python' ? PYTHON_CALLS : TYPESCRIPT_CALLS).filter(
      ([title], index) =>
        !title.startsWith('Admin.') ||
        runtime === 'python' ||
        IS_COMPLETE ||
        JAVASCRIPT_RUNTIMES[index % JAVASCRIPT_RUNTIMES.length] === runtime,
    )
    const runs: Promise<string[]>[] = []
    let actor: Actor
    beforeAll(async () => void (actor = await Actor.start(runtime)))
    afterAll(() => actor.disposeAsync())

    for (const [index, [title]] of rows.entries()) {
      test(`${title} succeeds only on the broker's own response`, async () => {
        // The rows mostly wait for retries, so later ones start early.
        for (let at = index; at < Math.min(index + CONCURRENT_CALLS_MAX, rows.length); at++)
          runs[at] ??= runCall(actor, ...rows[at]).catch((error: unknown) => [String(error)])
        expect((await runs[index]).join('\n\n')).toBe('')
      })
    }

    test('no response has ended the process', () => expect(actor.isRunning).toBe(true))

    if (runtime !== 'python') return
    test('every public call has a row, and the required fields are those of the TypeScript client', async () => {
      const routes = Object.entries(openapi.paths).flatMap(([path, operations]) =>
        Object.keys(operations).map((method) => routeOf({ method: method.toUpperCase(), url: path }, '')),
      )
      const response = await fetch(`${actor.url}/describe`, { method: 'POST', body: JSON.stringify(routes) })
      const { calls, fields } = (await response.json()) as { calls: string[]; fields: unknown[] }
      const names = calls.map((name) => name.replace(/^Async/, ''))
      expect(names.length).toBeGreaterThan(40)
      expect(names.filter((name) => !(name in PYTHON_CALLS || name in CALLS_WITHOUT_ROWS))).toEqual([])
      expect(fields).toEqual(routes.map((route) => requiredFieldOf(route) ?? null))
    })
  })
}

hooks.test('every public call of the TypeScript client has a row', () => {
  const names = Object.entries(client).flatMap(([name, { prototype }]: [string, { prototype?: object }]) => {
    if (/^[a-z]/.test(name)) return [name]
    const methods = prototype instanceof Error ? [] : Object.getOwnPropertyNames(prototype)
    return methods.filter((method) => method !== 'constructor').map((method) => `${name}.${method}`)
  })
  expect(names.length).toBeGreaterThan(70)
  expect(names.filter((name) => !(name in TYPESCRIPT_CALLS || name in CALLS_WITHOUT_ROWS))).toEqual([])
})

hooks.test('the responses of the latest release have every field that the clients require', async () => {
  const { operations, schemas } = await readSnapshot(LATEST_RELEASE.commit)
  const missing: string[] = []
  for (const [name, { responses }] of Object.entries(operations)) {
    const [method, url] = name.split(' ')
    const field = requiredFieldOf(routeOf({ method, url }, ''))
    for (const [status, { body }] of Object.entries(responses)) {
      const schema = body['application/json']
      const resolved = (schema?.$ref === undefined ? schema : schemas[schema.$ref]) ?? {}
      const hasField = (resolved.anyOf ?? [resolved]).every(({ required = [] }) =>
        field?.split('|').some((one) => required.includes(one)),
      )
      if (field !== undefined && status.startsWith('2') && !hasField) missing.push(`${name} ${field}`)
    }
  }
  expect(missing).toEqual([])
})

hooks.test.each([
  ['JSON page', /without the JSON field "count"/],
  ['redirect to a sign-in page', /status 302.*into a GET/],
] as const)('the first response of the kind "%s" logs a warning, and the call is retried', async (fault, reason) => {
  const warnings: string[] = []
  const onWarning = ({ message }: Error) => warnings.push(message)
  await client.send({ brokers: gateway.openLane({ fault }).url, onWarning }, 't', { value: 1, idempotencyKey: fault })
  expect(warnings).toEqual([expect.stringMatching(reason)])
})

hooks.test('a key has its offset behind a proxy that passes only standard headers', async () => {
  const open = (brokers: string) => new client.KeyStore({ brokers, topic: 'state' })
  await open(fixture.url).put('hidden', 1)
  const proxied = open(gateway.openLane({ passesOnlyStandardHeaders: true }).url)
  expect(await proxied.get('hidden')).toEqual(await open(fixture.url).get('hidden'))
})
