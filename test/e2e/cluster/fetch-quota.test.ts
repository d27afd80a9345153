// Tests that the fetch quota applies through every broker, also if the request is forwarded to a coordinator.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const NODES = [1, 2, 3]
const TOPIC = '/v1/topics/jobs'
const GRANTS = [{ actions: ['read', 'consume'], topics: ['*'], groups: ['*'] }]
const scratch = createScratchFolder('fetch-quota')
const adminKey = generateApiKey(randomFillSync)
let cluster: ClusterProcesses

/** Sends a request, and repeats it while a leader or coordinator is unavailable. */
async function ask(node, key, method, path, body) {
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
  for (; ; await Bun.sleep(50)) {
    const response = await fetch(cluster.urlOf(node) + path, { method, headers, body: JSON.stringify(body) })
    const answer = await response.json()
    if (response.status < 500) return answer
  }
}

beforeAll(async () => {
  const adminFile = join(scratch.folder, 'admin.key')
  writeFileSync(adminFile, adminKey, { mode: 0o600 })
  cluster = await ClusterProcesses.start(NODES.length, ['--access', 'open', '--admin-key-file', adminFile])
  await ask(1, adminKey, 'PUT', TOPIC, { partitions: 1 })
  await ask(1, adminKey, 'PUT', `${TOPIC}/queues/q`, { leaseMs: 3_600_000 })
  const records = Array.from({ length: 20 }, () => ({ value: 'x'.repeat(1_000) }))
  await ask(1, adminKey, 'POST', `${TOPIC}/records`, { records })
  await ask(1, adminKey, 'POST', `${TOPIC}/records?delay=1h`, { records })
})

afterAll(async () => {
  await cluster?.end()
  scratch.remove()
})

/** Each entry prepares a reader, and returns its request. */
const READERS = {
  fetch: async () => ['GET', `${TOPIC}/records?limit=1`],
  jobs: async () => ['GET', `${TOPIC}/queues/q/jobs?state=waiting&limit=1`],
  scheduled: async () => ['GET', `${TOPIC}/scheduled?limit=1`],
  receive: async () => ['POST', `${TOPIC}/queues/q/receive?limit=1&wait=10s`],
  async poll(node, key) {
    // The same group has the same coordinator, so at least two of the requests are forwarded.
    const member = '/v1/groups/g/members/m'
    await ask(node, key, 'PUT', member, { topics: ['jobs'] })
    return ['POST', `${member}/poll?limit=1&wait=10s`]
  },
}

test.each(Object.keys(READERS))('a %s request uses up the fetch quota through every broker', async (kind) => {
  const answers = []
  for (const node of NODES) {
    const request = { name: 'reader', grants: GRANTS, quota: { fetchBytesPerS: 1 } }
    const { key } = await ask(node, adminKey, 'POST', '/v1/keys', request)
    const read = await READERS[kind](node, key)
    const [first, second] = [await ask(node, key, ...read), await ask(node, key, ...read)]
    answers.push([(first.records ?? first.jobs ?? first.scheduled)?.length ?? first, second.quota])
    if (kind === 'poll')
      await fetch(`${cluster.urlOf(node)}/v1/groups/g/members/m`, {
        method: 'DELETE',
        headers: { authorization: `Bearer ${key}` },
      })
  }
  expect(answers).toEqual(NODES.map(() => [1, 'fetchBytes']))
})
