// Uses a secret on a broker whose metadata does not have it yet. A broker waits only a second for newer metadata, so this
// needs an otherwise idle machine.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import { ChaosCluster } from '../e2e/chaos/chaos-cluster.ts'
import { HEALTHY_LINK } from '../e2e/chaos/network-proxy.ts'
import { createScratchFolder } from '../support/broker-process.ts'
import { FRONT_ENDS, request, sqsOf } from '../support/front-ends.ts'

test('every front end of a lagging broker accepts a secret that was just created or rotated', async () => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('new-secrets'), ({ remove }) => remove())
  const [adminKey, keyFile] = [generateApiKey(randomFillSync), join(folder, 'admin.key')]
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  const flags = ['--access', 'open', '--admin-key-file', keyFile, '--kafka-port', '0', '--broker-session-ms', '15000']
  const cluster = cleanup.adopt(new ChaosCluster(folder, flags), (one) => one.end())
  await cluster.begin(3)
  const { controller } = await cluster.call('GET', '/v1/cluster')
  const lagging = cluster.ids.find((id) => id !== controller)
  const admin = { broker: cluster.stand(controller).process, key: adminKey }
  await sqsOf(admin).createQueue({ QueueName: 'jobs' })
  expect((await request(admin, 'PUT', '/v1/access', { mode: 'required' })).status).toBe(200)
  cluster.wires.set(controller, lagging, { ...HEALTHY_LINK, delayMs: 400 })

  const refusals = []
  const grants = [{ actions: ['write', 'alter'], topics: ['jobs'] }]
  for (const frontEnd of FRONT_ENDS.filter((one) => one.write !== undefined)) {
    // A Kafka client writes only to the leader, and a lagging broker does not stay one.
    const write = (key) => {
      const use = { broker: cluster.stand(lagging).process, key, topic: 'jobs' }
      return frontEnd.transport === 'kafka' ? frontEnd.setRetention(use, 86_400_000) : frontEnd.write(use, 'x')
    }
    const created = await (await request(admin, 'POST', '/v1/keys', { name: 'app', grants, sqs: true })).json()
    if (!(await write(created.key))) refusals.push(`${frontEnd.transport} after the creation`)
    const rotated = await (await request(admin, 'POST', `/v1/keys/${created.id}/rotate`, { overlapMs: 60_000 })).json()
    if (!(await write(rotated.key))) refusals.push(`${frontEnd.transport} after the rotation`)
  }
  expect(refusals).toEqual([])
})
