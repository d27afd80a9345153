// Sends every operation with each kind of narrow credential to this build and to version 0.6.0, and compares the answers
// and the audit entries.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CLUSTER_ACTIONS, GROUP_ACTIONS, TOPIC_ACTIONS } from '../../src/core/foundation/access/grant.ts'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import type { ApiName } from '../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { FRONT_ENDS, kafkaOf, request, sqsOf } from '../support/front-ends.ts'
import { releasedBinary } from '../support/released.ts'

const READ = { actions: ['read'], topics: ['*'] }
const GRANTS = [
  [],
  ...TOPIC_ACTIONS.map((action) => [{ actions: [action], topics: ['*'] }]),
  ...GROUP_ACTIONS.flatMap((action) => [[], [READ]].map((more) => [{ actions: [action], groups: ['*'] }, ...more])),
  ...CLUSTER_ACTIONS.map((action) => [{ actions: [action], cluster: true }]),
]
const BODIES: Record<string, object> = {
  cancelJob: { partition: 0, offset: 0 },
  setQueueOrder: { order: 'none' },
  resetGroupOffsets: { to: 'earliest' },
}

/** Has the fields with which any Kafka request names its topic, group or transaction. */
function kafkaBodyOf(name: string, api: string): object {
  const topics = [
    {
      name,
      topic: name,
      partitions: api.startsWith('AddPart') || api === 'DescribeLogDirs' ? [0] : [{}],
      partitionIndexes: [0],
    },
  ]
  const groups = [api === 'DescribeGroups' ? name : { groupId: name, topics }]
  const ids = Object.fromEntries(
    ['groupIds', 'groupsNames', 'coordinatorKeys', 'transactionalIds'].map((field) => [field, [name]]),
  )
  return {
    topics,
    groups,
    ...ids,
    groupId: name,
    transactionalId: name,
    acks: 1,
    resources: [{ resourceType: 2, resourceName: name }],
  }
}

async function collect(
  binary: string,
  paths: Record<string, Record<string, { operationId?: string }>>,
): Promise<string[]> {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('access'), ({ remove }) => remove())
  const [keyFile, auditFile, key] = [join(folder, 'key'), join(folder, 'audit'), generateApiKey(randomFillSync)]
  writeFileSync(keyFile, key, { mode: 0o600 })
  const flags = ['--admin-key-file', keyFile, '--audit-file', auditFile, '--kafka-port', '0']
  const broker = cleanup.adopt(await BrokerProcess.start({ binary, data: join(folder, 'data'), flags }), (one) =>
    one.kill(),
  )
  const call = async (method: string, path: string, body?: object) =>
    JSON.parse(await (await request({ broker, key }, method, path, body)).text())
  // The release comes first, and lists the operations for both.
  if (Object.keys(paths).length === 0) Object.assign(paths, (await call('GET', '/openapi.json')).paths)
  const lines: string[] = []
  for (const [i, given] of [...GRANTS, {}, { actions: ['read', 'write'], keys: ['k'] }].entries()) {
    const topic = `t${i}`
    await sqsOf({ broker, key }).createQueue({ QueueName: topic })
    await call('POST', `/v1/topics/${topic}/records`, Array(9).fill({ value: 1 }))
    await call('PUT', `/v1/groups/${topic}/offsets`, { offsets: [{ topic, partition: 0, nextOffset: 1 }] })
    const made = await (Array.isArray(given)
      ? call('POST', '/v1/keys', { name: topic, grants: given, sqs: true })
      : call('POST', '/v1/tickets', { topics: [topic], ...given }))
    const note = (...parts: unknown[]): number => lines.push(JSON.stringify([given, ...parts]))
    const use = { broker, key: made.key, topic }
    for (const one of made.key ? FRONT_ENDS : [])
      note(one.transport, await one.write?.(use, 'x'), await one.read?.(use), await one.setRetention?.(use, 3_600_000))
    for (const method of ['GET', 'PUT', 'PATCH', 'POST', 'DELETE'])
      for (const [path, item] of Object.entries(paths).reverse()) {
        const id = item[method.toLowerCase()]?.operationId
        if (id === undefined) continue
        const target = path
          .replaceAll(/\{(partition|offset)\}/g, '0')
          .replace('{broker}', '9')
          .replaceAll(/\{\w+\}/g, topic)
        const response = await (made.key
          ? request(use, method, target, BODIES[id])
          : fetch(`${broker.url}${target}?ticket=${made.ticket}`, { method }))
        note(id, response.status, response.ok ? await response.body?.cancel() : JSON.parse(await response.text()).code)
      }
    for (const api of made.key ? Object.keys(APIS).filter((name) => !name.startsWith('Sasl')) : []) {
      using client = await kafkaOf(use)
      note(
        api,
        JSON.stringify(await client.send(api as ApiName, kafkaBodyOf(topic, api))).match(/"errorCode":[^0]\d*/g),
      )
    }
  }
  // The number of logged rejections depends on the speed of the machine.
  const changes = (Bun.JSONL.parse(readFileSync(auditFile)) as { status: number; action: string }[]).filter(
    ({ status }) => status < 400,
  )
  const fieldsOf = (entry: object): string[] =>
    Object.entries(entry).map(([name, value]) =>
      typeof value === 'object' ? `${name}(${Object.keys(value).join()})` : name,
    )
  return [...lines, ...changes.map((entry) => `${entry.action}: ${fieldsOf(entry).sort().join()}`)]
}

test('narrow credentials get the answers and the audit entries of version 0.6.0', async () => {
  const paths = {}
  const released = await collect(await releasedBinary('c4ad3c0a'), paths)
  expect(released.length).toBeGreaterThan(3_000)
  expect(await collect(binaryPath(), paths)).toEqual(released)
})
