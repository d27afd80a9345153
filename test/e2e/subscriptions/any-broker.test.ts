// Connects WebSockets to brokers that do not coordinate their group or queue, as a load balancer does, and then removes
// the coordinator.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const BROKER_IDS = [1, 2, 3]
const WAIT_MS = 45_000

interface Message {
  readonly op: string
  readonly id?: string
  readonly cursor?: string
  readonly partitions?: readonly unknown[]
  readonly records?: readonly { readonly value: unknown; readonly receipt: string }[]
  readonly problem?: { readonly code: string; readonly replaced?: boolean }
}

class Client {
  readonly messages: Message[] = []
  readonly #socket: WebSocket
  #nextId = 0

  constructor(brokerId: number) {
    this.#socket = new WebSocket(`ws://127.0.0.1:${cluster.broker(brokerId).port}/v1/ws`, 'naru.v1.json')
    this.#socket.addEventListener('message', ({ data }) => void this.messages.push(JSON.parse(String(data)) as Message))
    clients.push(this)
  }

  get records(): NonNullable<Message['records']> {
    return this.messages.flatMap(({ records = [] }) => records)
  }

  get errors(): Message[] {
    return this.messages.filter(({ op }) => op === 'error')
  }

  /** Sends an operation and checks that it succeeds. */
  async request(op: object): Promise<void> {
    await this.until(() => this.messages.length > 0)
    const message = { id: `op${this.#nextId++}`, ...op }
    this.#socket.send(JSON.stringify(message))
    await this.until(() => this.messages.some(({ id }) => id === message.id))
    expect(this.errors).toEqual([])
  }

  commit(): Promise<void> {
    return this.request({
      op: 'commit',
      sub: 's',
      cursor: this.messages.findLast(({ op }) => op === 'records')!.cursor,
    })
  }

  async until(condition: () => boolean): Promise<void> {
    await pollUntilTrue(Date.now() + WAIT_MS, async () => condition() || this.errors.length > 0)
    if (!condition()) expect(this.errors).toEqual([])
  }

  close(): void {
    this.#socket.close()
  }
}

let cluster: ClusterProcesses
const clients: Client[] = []

beforeAll(async () => {
  cluster = await ClusterProcesses.start(3)
})

afterAll(async () => {
  for (const client of clients) client.close()
  await cluster.end()
})

/** Returns the id of the broker that coordinates the resource at `path`, followed by the ids of the other brokers. */
async function coordinatorFirst(path: string): Promise<number[]> {
  const leader = (await fetch(cluster.broker(1).url + path)).headers.get('naru-leader') ?? cluster.broker(1).url
  const id = BROKER_IDS.find((one) => cluster.broker(one).url === leader)!
  return [id, ...BROKER_IDS.filter((one) => one !== id)]
}

/** Produces each value exactly once, retrying during a failover. */
async function produce(brokerId: number, topic: string, values: readonly unknown[]): Promise<void> {
  const init = {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'idempotency-key': crypto.randomUUID() },
    body: JSON.stringify(values.map((value, i) => ({ key: `k${i}`, value }))),
  }
  const url = `${cluster.broker(brokerId).url}/v1/topics/${topic}/records`
  await pollUntilTrue(Date.now() + WAIT_MS, async () => (await fetch(url, init)).ok)
}

const range = (from: number, until: number): number[] => Array.from({ length: until - from }, (_, i) => from + i)
const sortedValues = ({ records }: Client): number[] => records.map(({ value }) => Number(value)).sort((a, b) => a - b)

test('members on different brokers share partitions, and a member that joins under an existing member name fences the previous member', async () => {
  await cluster.broker(1).setUp('PUT', '/v1/topics/shared', { partitions: 3 })
  const join = { op: 'subscribe', id: 's', topics: ['shared'], group: 'sharing', delivery: 'at-most-once' }
  const members = BROKER_IDS.map((id) => new Client(id))
  for (const [i, member] of members.entries()) await member.request({ ...join, member: `m${i}` })
  const count = ({ messages }: Client, op: string): number =>
    messages.flatMap((message) => (message.op === op ? message.partitions! : [])).length
  for (const member of members) await member.until(() => count(member, 'assigned') - count(member, 'revoked') === 1)
  await produce(1, 'shared', range(0, 30))
  await members[0].until(() => members.flatMap(sortedValues).length >= 30)
  expect(members.flatMap(sortedValues).sort((a, b) => a - b)).toEqual(range(0, 30))

  const [, first, second] = await coordinatorFirst('/v1/groups/sharing')
  await new Client(second).request({ ...join, member: `m${first - 1}` })
  const replaced = members[first - 1]
  await replaced.until(() => replaced.errors.length > 0)
  expect(replaced.errors[0].problem).toMatchObject({ code: 'fenced', replaced: true })
})

test('a queue receiver gets several large records in a row, regardless of which broker leads their partition', async () => {
  const values = range(0, 3).map((i) => String(i).repeat(900_000))
  for (const entry of BROKER_IDS) {
    const topic = `large${entry}`
    await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, { partitions: 1 })
    await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}/queues/work`, { leaseMs: 600_000 })
    const receiver = new Client(entry)
    await receiver.request({ op: 'receive', id: 's', topic, queue: 'work', credit: 10 })
    await produce(entry, topic, values)
    await receiver.until(() => receiver.records.length >= 3)
    expect(
      Bun.deepEquals(
        receiver.records.map(({ value }) => value),
        values,
      ),
    ).toBe(true)
    await receiver.request({ op: 'unsubscribe', sub: 's' })
  }
})

test('a queue receiver keeps its leases and its credit limit when the coordinator stops', async () => {
  const path = '/v1/topics/jobs/queues/work'
  await cluster.broker(1).setUp('PUT', '/v1/topics/jobs', { partitions: 1 })
  await cluster.broker(1).call('PUT', path, { leaseMs: 600_000 })
  const [coordinator, entry] = await coordinatorFirst(path)
  const receiver = new Client(entry)
  await receiver.request({ op: 'receive', id: 's', topic: 'jobs', queue: 'work', credit: 2 })
  await produce(entry, 'jobs', range(0, 6))
  await receiver.until(() => receiver.records.length === 2)
  await cluster.stop(coordinator)
  for (const acknowledged of [0, 2]) {
    expect(sortedValues(receiver)).toEqual(range(0, acknowledged + 2))
    const receipts = receiver.records.slice(acknowledged).map(({ receipt }) => receipt)
    await receiver.request({ op: 'ack', sub: 's', receipts })
    await receiver.until(() => receiver.records.length >= acknowledged + 4)
  }
  await receiver.request({ op: 'unsubscribe', sub: 's' })
  const next = new Client(entry)
  await next.request({ op: 'receive', id: 's', topic: 'jobs', queue: 'work', credit: 10 })
  await next.until(() => next.records.length >= 2)
  expect(sortedValues(next)).toEqual([4, 5])
  await cluster.startBroker(coordinator)
  await pollUntilTrue(Date.now() + WAIT_MS, async () => {
    const pages = await Promise.all(
      BROKER_IDS.map(async (id) => (await fetch(`${cluster.broker(id).url}/metrics`)).text()),
    )
    return pages.every((page) => /^naru_partitions_under_replicated 0$/m.test(page))
  })
})

test('a group member and a waiting queue receiver continue without errors or duplicates if a coordinator is killed', async () => {
  await cluster.broker(1).setUp('PUT', '/v1/topics/events', { partitions: 3 })
  await cluster.broker(1).call('PUT', '/v1/groups/readers/offsets', { offsets: [] })
  const [coordinator, entry] = await coordinatorFirst('/v1/groups/readers')
  const member = new Client(entry)
  await member.request({ op: 'subscribe', id: 's', topics: ['events'], group: 'readers', member: 'm' })
  // Several queues are used, so that the killed broker is likely to coordinate some of them.
  const receivers = range(0, 6).map(() => new Client(entry))
  for (const [i, receiver] of receivers.entries()) {
    await cluster.broker(1).setUp('PUT', `/v1/topics/events/queues/q${i}`, { leaseMs: 600_000 })
    await receiver.request({ op: 'receive', id: 's', topic: 'events', queue: `q${i}`, credit: 100 })
  }
  const readers = [member, ...receivers]
  await produce(entry, 'events', range(0, 10))
  for (const reader of readers) await reader.until(() => reader.records.length >= 10)
  await cluster.kill(coordinator)
  await member.commit()
  await produce(entry, 'events', range(10, 20))
  for (const reader of readers) {
    await reader.until(() => reader.records.length >= 20)
    expect(sortedValues(reader)).toEqual(range(0, 20))
  }
  await member.commit()
  expect(await cluster.broker(entry).call('GET', '/v1/groups/readers')).toMatchObject({
    members: [{ member: 'm', generation: 1 }],
    partitions: [{ lag: 0 }, { lag: 0 }, { lag: 0 }],
  })
  expect(member.messages.filter(({ op }) => op === 'revoked')).toEqual([])
})
