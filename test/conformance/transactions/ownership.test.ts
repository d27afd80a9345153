// Tests that ids and receipts issued to one principal cannot be used by another.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import type { Grant } from '../../../src/core/foundation/access/index.ts'
import { parseApiKey, generateApiKey } from '../../../src/edge/auth/index.ts'
import { type TestResponse, sendRequest, expectProblem } from '../client.ts'
import { startInProcessTarget } from '../target.ts'

const ADMIN_API_KEY = generateApiKey(randomFillSync)
const VALUE = { value: 'x' }
let target: Awaited<ReturnType<typeof startInProcessTarget>>

beforeAll(async () => {
  target = await startInProcessTarget(parseApiKey(ADMIN_API_KEY))
  expect((await as(ADMIN_API_KEY, 'PUT', '/v1/access', { mode: 'required' })).status).toBe(200)
})
afterAll(() => target.stop())

function as(key: string, method: string, path: string, body?: unknown): Promise<TestResponse> {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  return sendRequest(target, method, path, { headers, ...(body !== undefined && { body: JSON.stringify(body) }) })
}

async function keyFor(grants: readonly Grant[]): Promise<string> {
  return (await as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'test', grants })).json['key'] as string
}

test("a key cannot use another key's producer id, transaction or queue receipt", async () => {
  const grants: readonly Grant[] = [{ actions: ['read', 'write', 'consume'], topics: ['held'], groups: ['held'] }]
  const [ann, ben] = [await keyFor(grants), await keyFor(grants)]
  await as(ADMIN_API_KEY, 'PUT', '/v1/topics/held', { partitions: 1 })
  const numbered = (key: string, { producerId, producerEpoch }: Record<string, unknown>, sequence: number) => {
    const producer = {
      'producer-id': String(producerId),
      'producer-epoch': String(producerEpoch),
      'producer-seq': String(sequence),
    }
    const headers = { ...producer, authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    return sendRequest(target, 'POST', '/v1/topics/held/partitions/0/records', { headers, body: '{"value":1}' })
  }
  const own = (await as(ann, 'POST', '/v1/producers')).json
  const other = (await as(ben, 'POST', '/v1/producers')).json
  const { producerId, producerEpoch } = own
  expect((await numbered(ann, own, 0)).status).toBe(200)
  for (const epoch of [producerEpoch, 0, Number(producerEpoch) + 1, other['producerEpoch'], 0xffff_ffff]) {
    expectProblem(await numbered(ben, { producerId, producerEpoch: epoch }, 0), 403, 'not-allowed')
  }
  expect((await numbered(ann, own, 1)).status).toBe(200)
  // The producer id also works with the key's new secret during the rotation overlap.
  const { principal } = (await as(ann, 'GET', '/v1/whoami')).json
  const rotated = await as(ADMIN_API_KEY, 'POST', `/v1/keys/${String(principal).slice(4)}/rotate`, {
    overlapMs: 60_000,
  })
  expect((await numbered(String(rotated.json['key']), own, 2)).status).toBe(200)

  const { transaction } = (await as(ann, 'POST', '/v1/transactions', { name: 'desk' })).json
  const named = `/v1/transactions/${String(transaction)}`
  const offsets = { group: 'held', offsets: [{ topic: 'held', partition: 0, nextOffset: 0 }] }
  for (const shown of [
    named,
    named.replace(/-[a-z2-7]+$/, ''),
    named.replace(/[a-z2-7]$/, (end) => (end === 'a' ? 'b' : 'a')),
  ]) {
    for (const path of [shown, `${shown}/offsets`, `${shown}/commit`, `${shown}/abort`]) {
      const [method, body] =
        path === shown ? ['GET', undefined] : ['POST', path.endsWith('offsets') ? offsets : undefined]
      expectProblem(await as(ben, method!, path, body), 403, 'not-allowed')
    }
  }
  const into = `/v1/topics/held/records?transaction=${String(transaction)}`
  expectProblem(await as(ben, 'POST', into, VALUE), 403, 'not-allowed')
  // Another key that uses the same name starts its own transaction and does not fence the first.
  expect((await as(ben, 'POST', '/v1/transactions', { name: 'desk' })).status).toBe(201)
  expect((await as(ann, 'POST', into, VALUE)).status).toBe(200)
  expect((await as(ann, 'POST', `${named}/commit`)).json['state']).toBe('committed')

  const queue = '/v1/topics/held/queues/held'
  expect((await as(ann, 'PUT', queue, {})).status).toBe(201)
  const { records } = (await as(ann, 'POST', `${queue}/receive`)).json as { records: { receipt: string }[] }
  const receipts = records.map(({ receipt }) => receipt)
  for (const what of ['ack', 'nack', 'release', 'extend']) {
    const more = what === 'extend' ? { leaseMs: 5_000 } : {}
    expectProblem(await as(ben, 'POST', `${queue}/${what}`, { receipts, ...more }), 403, 'not-allowed')
  }
  expectProblem(await as(ben, 'DELETE', `${queue}/leases/${receipts[0]}`), 403, 'not-allowed')
  expect((await as(ann, 'POST', `${queue}/ack`, { receipts })).json).toEqual({ count: 1 })
})
