// Tests that a broker whose metadata lags never reports a topic or partition as missing after its creation was
// acknowledged. Clients do not retry such an error. The HTTP requests are generated from the OpenAPI document.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { generateRequests, OPERATIONS } from '../../conformance/admin/request-variants.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ChaosCluster } from '../chaos/chaos-cluster.ts'
import { HEALTHY_LINK } from '../chaos/network-proxy.ts'
import { repetitions } from '../../support/repetitions.ts'

const LAG_MS = 400
const PARTITIONS = 4
/** Each broker leads one of the partitions that are added to a topic. */
const ADDED = [1, 2, 3]
const partition = PARTITIONS - 1
const INDEXED = { keyIndex: 'on' }
/** With this many names, the lagging broker almost certainly coordinates a group, a queue and a schedule. */
const NAMES = Array.from({ length: 8 }, (_, i) => `n${i}`)
/** These operations would disturb the others, or do not end. */
const SKIPPED =
  /^((delete|resize)Topic|(retire|reassign|recover)Partition|movePartitionLeader|putAccess|stream.*)$|Backup|Archive/

const scratch = createScratchFolder('lagging-broker')
const cluster = new ChaosCluster(scratch.folder, ['--auto-create-topics', 'false', '--broker-session-ms', '15000'])
let controller: number
let lagging: number
/** A broker with current metadata, whose link to the lagging broker is fast. */
let other: number

beforeAll(async () => {
  await cluster.begin(3)
  // Create the internal topics, so that no request waits for one.
  await cluster.call('PUT', '/v1/topics/first', {})
  await cluster.call('PUT', '/v1/topics/first/queues/q', {})
  await cluster.call('PUT', '/v1/groups/first/members/m', { topics: ['first'] })
  await cluster.call('POST', '/v1/topics/first/records?delay=1d', { value: 1 })
  await cluster.call('POST', '/v1/transactions', {})
  ;({ controller } = await cluster.call('GET', '/v1/cluster'))
  ;[lagging, other] = cluster.ids.filter((id) => id !== controller)
  cluster.wires.set(controller, lagging, { ...HEALTHY_LINK, delayMs: LAG_MS })
})

afterAll(async () => {
  await cluster.end()
  scratch.remove()
})

/** Sends a request until it succeeds. */
async function insist(node, method, path, body) {
  let response
  const succeeds = async () => (response = await cluster.ask(node, method, path, body)).status < 300 && response.status
  await pollUntilTrue(Date.now() + 60_000, async () => Boolean(await succeeds()))
  return response.body
}

/**
 * Sends a request that gives the topic all its partitions, and resolves once another broker lists them. The response
 * itself comes later, because it includes the status of the partitions that the lagging broker leads.
 */
async function applyChange(topic, method, suffix, body) {
  void insist(controller, method, `/v1/topics/${topic}${suffix}`, body)
  const isListed = async () => {
    const { topics } = await insist(other, 'GET', `/v1/topics?prefix=${topic}`)
    return topics[0]?.partitions === PARTITIONS
  }
  await pollUntilTrue(Date.now() + 60_000, isListed, 5)
}

async function createSmall(topic) {
  await insist(controller, 'PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await insist(lagging, 'GET', `/v1/topics/${topic}`)
}

/** Each change leaves a topic with `PARTITIONS` partitions. It has a key index, unless it has grown. */
const CHANGES = {
  created: (topic) => applyChange(topic, 'PUT', '', { partitions: PARTITIONS, config: INDEXED }),
  async grown(topic) {
    await createSmall(topic)
    await applyChange(topic, 'POST', '/partitions', { count: PARTITIONS })
  },
  async recreated(topic) {
    await createSmall(topic)
    await insist(controller, 'DELETE', `/v1/topics/${topic}`)
    await CHANGES.created(topic)
  },
}

/** Returns, for each operation, the requests that name the topic in different ways. */
function generateHttpRequests(topic) {
  return OPERATIONS.filter(({ operationId }) => !SKIPPED.test(operationId)).flatMap((operation) => {
    const names = NAMES.map((name) => `${topic}-${operation.operationId}-${name}`)
    const known = { topic: [topic], topics: [topic], partition: ADDED.map(String), group: names, schedule: names }
    const byShape = new Map()
    for (const { url, body } of generateRequests(operation, known)) {
      const text = JSON.stringify({ url, body }).replaceAll(/"partition":\d+/g, `"partition":${partition}`)
      if (/"(own|other)|=(own|other)/.test(text) || !new RegExp(`[/="]${topic}[/?&"]`).test(text)) continue
      const shape = [url.split('?')[0], /[?&"]partition[="]/.test(text)].join()
      if (!byShape.has(shape)) byShape.set(shape, { ...operation, ...JSON.parse(text) })
    }
    return [...byShape.values()].flatMap((request) =>
      request.path.includes('{group}') || request.body?.partition === undefined
        ? request
        : ADDED.map((added) => ({ ...request, body: { ...request.body, partition: added } })),
    )
  })
}

async function openSocket(node) {
  const socket = new WebSocket(`${cluster.urlOf(node).replace('http', 'ws')}/v1/ws`, 'naru.v1.json')
  const next = () => new Promise((resolve) => (socket.onmessage = ({ data }) => resolve(JSON.parse(data))))
  await next()
  return async (op) => {
    socket.send(JSON.stringify({ id: 'a', ...op }))
    const reply = await next()
    socket.close()
    return reply
  }
}

/** Each transport prepares its requests. A request resolves to its name and its response. */
const TRANSPORTS = {
  HTTP: async (node, topic) =>
    generateHttpRequests(topic).map(({ operationId, method, url, body, requestBody }) => async () => [
      operationId,
      (await cluster.ask(node, method, url, body ?? (requestBody && { value: 1 }))).body,
    ]),
  'HTTP in a transaction': (node, topic) =>
    Promise.all(
      NAMES.map(async (name) => {
        const { transaction } = await insist(controller, 'POST', '/v1/transactions', {})
        const body = { group: `${topic}-${name}`, offsets: [{ topic, partition, nextOffset: 0 }] }
        const path = `/v1/transactions/${transaction}/offsets`
        // Adding the group to the transaction would take longer than the lag.
        await insist(node, 'POST', path, { ...body, offsets: [{ topic: 'first', partition: 0, nextOffset: 0 }] })
        return async () => ['putTransactionOffsets', (await cluster.ask(node, 'POST', path, body)).body]
      }),
    ),
  WebSocket: (node, topic) =>
    Promise.all(
      [
        { op: 'subscribe', topics: [topic] },
        { op: 'subscribe', topics: [topic], partition },
        { op: 'subscribe', topics: [topic], cursor: `${partition}.0` },
        { op: 'produce', topic, records: [{ value: 1 }] },
        { op: 'produce', topic, partition, records: [{ value: 1 }] },
        { op: 'produce', topic, records: [{ value: 1, delayMs: 86_400_000 }] },
        { op: 'subscribe', topics: [topic], from: 'state' },
      ].map(async (op) => {
        const send = await openSocket(node)
        return async () => [JSON.stringify(op), await send(op)]
      }),
    ),
}

const CASES = Object.keys(TRANSPORTS).flatMap((transport, i) => {
  // Each transport starts with another change, so that every transport and every change runs without the repetitions.
  const changes = Object.keys(CHANGES)
  return repetitions([...changes.slice(i), ...changes.slice(0, i)]).map((change) => [transport, change])
})

test.each(CASES)('no request over %s misses a topic that was just %s', async (transport, change) => {
  const errors = new Set()
  // Through the other broker, a request meets a lagging leader or coordinator.
  for (const [role, node] of Object.entries({ lagging, other })) {
    const topic = `${transport}-${change}-${role}`.replaceAll(' ', '-')
    const requests = await TRANSPORTS[transport](node, topic)
    expect(requests.length).toBeGreaterThan(5)
    await CHANGES[change](topic)
    for (const [name, body] of await Promise.all(requests.map((send) => send()))) {
      const { code, topic: named = topic } = body?.problem ?? body ?? {}
      const isMissed = /^unknown-(topic|partition)$/.test(code) || (code === 'key-index-off' && change !== 'grown')
      if (isMissed && named === topic) errors.add(`${name} through the ${role} broker: ${code}`)
    }
  }
  expect([...errors]).toEqual([])
})

test.each(Object.keys(CHANGES))('a cursor covers every partition of a topic that was just %s', async (change) => {
  const topic = `cursor-${change}`
  const path = `/v1/topics/${topic}/records`
  await CHANGES[change](topic)
  const { topics } = await insist(other, 'GET', `/v1/topics?prefix=${topic}`)
  const cursor = `${topics[0].topicId}_0.0_${partition}.0`
  const pages = await Promise.all(
    [`cursor=${cursor}`, `until=${cursor}`].map((query) => cluster.ask(lagging, 'GET', `${path}?${query}`)),
  )
  for (const { body } of pages) if (body.retryable !== true) expect(body.partitions?.length ?? body).toBe(PARTITIONS)
})

test.each(['created', 'recreated'])('a member sees and commits a topic that was just %s', async (change) => {
  const topic = `member-${change}`
  await CHANGES[change](topic)
  const results = NAMES.map(async (name) => {
    const group = `/v1/groups/${topic}-${name}`
    const { assignment } = await insist(other, 'PUT', `${group}/members/m`, { topics: [topic] })
    // The lagging broker coordinates this group, and has yet to assign the topic.
    if (assignment[0]?.partitions.length !== PARTITIONS) return false
    const [heartbeat, commit] = await Promise.all([
      cluster.ask(lagging, 'POST', `${group}/members/m/heartbeat`, { owned: assignment }),
      cluster.ask(lagging, 'PUT', `${group}/offsets`, { member: 'm', offsets: [{ topic, partition, nextOffset: 0 }] }),
    ])
    if (heartbeat.body.retryable !== true) expect(heartbeat.body).toMatchObject({ assignment })
    if (commit.body.retryable !== true) expect(commit.body).toMatchObject({ count: 1 })
    return true
  })
  expect(await Promise.all(results)).toContain(true)
})
