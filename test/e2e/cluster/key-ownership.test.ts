// Tests that producer ids, transactions and receipts belong to the API key that obtained them. They work for that key
// on every broker, even after a broker fails, and are rejected for other keys over both HTTP and WebSocket.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 15_000
const IDS = [1, 2, 3]

interface JsonResponse {
  readonly status: number
  readonly json: Readonly<Record<string, unknown>>
}

class Client {
  readonly #cluster: ClusterProcesses
  readonly #key: string

  constructor(cluster: ClusterProcesses, key: string) {
    this.#cluster = cluster
    this.#key = key
  }

  async ask(
    at: number,
    method: string,
    path: string,
    body?: unknown,
    more: Record<string, string> = {},
  ): Promise<JsonResponse> {
    const headers = { authorization: `Bearer ${this.#key}`, 'content-type': 'application/json', ...more }
    const given = body === undefined ? {} : { body: JSON.stringify(body) }
    const response = await fetch(this.#cluster.urlOf(at) + path, { method, headers, ...given })
    return { status: response.status, json: (await response.json()) as JsonResponse['json'] }
  }

  /** Sends one operation over a new WebSocket and returns the response. */
  async say(at: number, op: object): Promise<string> {
    const shown = `bearer.${Buffer.from(this.#key).toString('base64url')}`
    const socket = new WebSocket(`${this.#cluster.urlOf(at).replace('http', 'ws')}/v1/ws`, ['naru.v1.json', shown])
    const answer = Promise.withResolvers<string>()
    socket.onopen = () => socket.send(JSON.stringify({ ...op, id: 'x' }))
    socket.onerror = () => answer.reject(new Error('the socket has failed'))
    socket.onmessage = ({ data }) => {
      if ((JSON.parse(String(data)) as { id?: string }).id === 'x') answer.resolve(String(data))
    }
    try {
      return await answer.promise
    } finally {
      socket.close()
    }
  }
}

test("an API key cannot use or fence another key's producer id, transaction or receipt, before or after failover", async () => {
  const { folder, remove } = createScratchFolder('held')
  const file = join(folder, 'admin.key')
  const adminKey = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  writeFileSync(file, adminKey, { mode: 0o600 })
  const cluster = await ClusterProcesses.start(3, ['--access', 'open', '--admin-key-file', file])
  try {
    const admin = new Client(cluster, adminKey)
    await admin.ask(1, 'PUT', '/v1/topics/held', { partitions: 3 })
    expect((await admin.ask(1, 'PUT', '/v1/access', { mode: 'required' })).status).toBe(200)
    const grants = [{ actions: ['read', 'write', 'consume'], topics: ['held'], groups: ['held'] }]
    const clientOf = async (name: string): Promise<Client> =>
      new Client(cluster, String((await admin.ask(1, 'POST', '/v1/keys', { name, grants })).json['key']))
    const [ann, ben] = [await clientOf('ann'), await clientOf('ben')]
    const { producerId, producerEpoch } = (await ann.ask(1, 'POST', '/v1/producers')).json
    let sequence = 0
    const write = (client: Client, at: number): Promise<JsonResponse> => {
      const named = { 'producer-id': String(producerId), 'producer-epoch': String(producerEpoch) }
      const path = '/v1/topics/held/partitions/0/records'
      return client.ask(at, 'POST', path, { value: sequence }, { ...named, 'producer-seq': String(sequence) })
    }
    const queue = '/v1/topics/held/queues/held'
    await ann.ask(1, 'PUT', queue, {})
    const membership = { topics: ['held'], sessionMs: 300_000 }
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await ann.ask(1, 'PUT', '/v1/groups/held/members/ann', membership)).status < 300,
    )
    const offsets = { group: 'held', member: 'ann', offsets: [{ topic: 'held', partition: 0, nextOffset: 0 }] }
    const asAnn = { records: [{ topic: 'held', value: 0 }], offsets }
    for (const at of IDS)
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => (await ben.ask(at, 'POST', '/v1/records', asAnn)).status === 403,
      )
    const tryAll = async (ids: readonly number[]): Promise<void> => {
      const begun = await ann.ask(ids[0], 'POST', '/v1/transactions', { name: 'desk' })
      const transaction = String(begun.json['transaction'])
      for (const at of ids) {
        expect([at, (await write(ben, at)).status]).toEqual([at, 403])
        await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await write(ann, at)).status === 200)
        sequence++
        expect((await ben.ask(at, 'POST', `/v1/transactions/${transaction}/abort`)).status).toBe(403)
        // The same transaction name under another key starts a separate transaction.
        expect((await ben.ask(at, 'POST', '/v1/transactions', { name: 'desk' })).status).toBe(201)
        const into = { op: 'produce', topic: 'held', transaction, records: [{ value: 'in' }] }
        expect(await ben.say(at, into)).toContain('"code":"not-allowed"')
        expect(await ann.say(at, into)).toContain('"op":"produced"')
      }
      expect((await ann.ask(ids.at(-1)!, 'POST', `/v1/transactions/${transaction}/commit`)).status).toBe(200)
      for (const at of ids) {
        const { records } = (await ann.ask(at, 'POST', `${queue}/receive?wait=10s`)).json as {
          records: { receipt: string }[]
        }
        const receipts = records.map(({ receipt }) => receipt)
        expect((await ben.ask(at, 'POST', `${queue}/ack`, { receipts })).status).toBe(403)
        expect((await ann.ask(ids[0], 'POST', `${queue}/ack`, { receipts })).json).toEqual({ count: 1 })
      }
    }
    await tryAll(IDS)
    const { partitions } = (await admin.ask(1, 'GET', '/v1/topics/held')).json as { partitions: { leader: number }[] }
    const lost = partitions[0].leader
    await cluster.kill(lost)
    const left = IDS.filter((id) => id !== lost)
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () =>
        (await ann.ask(left[0], 'POST', '/v1/topics/held/partitions/0/records', { value: 'up' })).status === 200,
    )
    await tryAll(left)
  } finally {
    await cluster.end()
    remove()
  }
})
