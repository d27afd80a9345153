// Tests the client with the `fetch` that Next.js installs.

import { afterAll, beforeAll, expect, spyOn, test } from 'bun:test'
import { KeyStore } from '../../src/client/index.ts'
import { BrokerFixture } from './broker-fixture.ts'

let fixture: BrokerFixture

beforeAll(async () => {
  fixture = await BrokerFixture.start()
})

afterAll(() => fixture.end())

test('reads are current although fetch remembers the responses to GET requests', async () => {
  await fixture.broker.call('PUT', '/v1/topics/state', { config: { keyIndex: 'on' } })
  const [send, responses] = [fetch, new Map<string, Promise<Response>>()]
  // While Next.js renders a page, only a URL with a signal in its options bypasses that memory.
  using _ = spyOn(globalThis, 'fetch').mockImplementation(async (input, init) => {
    const request = new Request(input, init)
    if (request.method !== 'GET' || (typeof input === 'string' && init?.signal)) return send(request)
    return (await responses.getOrInsertComputed(request.url, () => send(request))).clone()
  })
  const store = new KeyStore({ brokers: fixture.broker.url, topic: 'state' })
  for (const value of [1, 2]) {
    await store.put('k', value)
    await store.put(`k${value}`, value)
    expect(await store.get('k')).toMatchObject({ value })
    expect(await Array.fromAsync(store.list())).toHaveLength(1 + value)
  }
})
