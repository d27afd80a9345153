// Tests the client with a global `fetch` that Next.js or the application has replaced.

import { afterAll, afterEach, beforeAll, expect, test } from 'bun:test'
import { KeyStore } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'

const NEXT_PATCH = Symbol.for('next-patch')
const send = fetch
let fixture: BrokerFixture

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

afterEach(() => {
  globalThis.fetch = send
  Reflect.deleteProperty(globalThis, NEXT_PATCH)
})

test.each([
  ['14', () => Object.assign(fetch, { __nextPatched: true })],
  // From version 15, Next.js does not patch `fetch` again after a wrapper has hidden the mark on the function.
  ['15', () => Object.assign(globalThis, { [NEXT_PATCH]: true })],
])('reads are current although Next.js %s remembers the responses to GET requests', async (version, mark) => {
  const store = await createStore(`next-${version}`)
  const responses = new Map<string, Promise<Response>>()
  // Next.js merges the options into a `Request` before it looks for a signal in them, so the signal needs a URL.
  globalThis.fetch = (async (input, init) => {
    const request = new Request(input, init)
    if (request.method !== 'GET' || (typeof input === 'string' && init?.signal)) return send(request)
    return (await responses.getOrInsertComputed(request.url, () => send(request))).clone()
  }) as typeof fetch
  mark()
  await expectCurrentReads(store)
})

test('passes only a Request to a wrapper of fetch outside Next.js', async () => {
  const store = await createStore('wrapped')
  const calls: Parameters<typeof fetch>[] = []
  globalThis.fetch = ((...call) => {
    // The probe of a slow broker passes a URL.
    if (call[0] !== `${fixture.broker.url}/healthz`) calls.push(call)
    return send(...call)
  }) as typeof fetch
  await expectCurrentReads(store)
  expect(calls).not.toBeEmpty()
  for (const call of calls) expect(call).toEqual([expect.any(Request)])
})

async function createStore(topic: string): Promise<KeyStore> {
  await fixture.broker.call('PUT', `/v1/topics/${topic}`, { config: { keyIndex: 'on' } })
  return new KeyStore({ brokers: fixture.broker.url, topic })
}

async function expectCurrentReads(store: KeyStore): Promise<void> {
  for (const value of [1, 2]) {
    await store.put('k', value)
    await store.put(`k${value}`, value)
    expect(await store.get('k')).toMatchObject({ value })
    expect(await Array.fromAsync(store.list())).toHaveLength(1 + value)
  }
}
