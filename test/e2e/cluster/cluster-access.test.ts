// Tests API keys in a cluster. Every broker requires a key, including for requests that it forwards, and rejects
// revoked keys.

import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 10_000
const IDS = [1, 2, 3]

test('every broker enforces API keys and rejects a key after it is revoked', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'naru-keys-'))
  const file = join(folder, 'admin.key')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  writeFileSync(file, admin, { mode: 0o600 })
  const cluster = await FailoverCluster.start(3, ['--access', 'open', '--admin-key-file', file])
  const ask = async (id: number, key: string | null, method: string, path: string, body?: unknown) => {
    const headers = { ...(key && { authorization: `Bearer ${key}` }), 'content-type': 'application/json' }
    const response = await fetch(cluster.urlOf(id) + path, {
      method,
      headers,
      ...(body ? { body: JSON.stringify(body) } : {}),
    })
    return { status: response.status, json: (await response.json()) as Record<string, unknown> }
  }
  try {
    await ask(2, admin, 'PUT', '/v1/topics/orders', { partitions: 3 })
    expect((await ask(2, admin, 'PUT', '/v1/access', { mode: 'required' })).status).toBe(200)
    const grants = [{ actions: ['read', 'write', 'consume'], topics: ['orders'], groups: ['billing'] }]
    const made = await ask(3, admin, 'POST', '/v1/keys', { name: 'shop', grants })
    const { key, id: keyId } = made.json as { key: string; id: string }
    // A key change acknowledged by one broker is already in effect on all others.
    for (let turn = 0; turn < 12; turn++) {
      const [at, ...others] = [...IDS.slice(turn % 3), ...IDS.slice(0, turn % 3)]
      const atOthers = (text: unknown, path: string) =>
        Promise.all(others.map(async (id) => (await ask(id, String(text), 'GET', path)).status))
      const one = (await ask(at, admin, 'POST', '/v1/keys', { name: `turn ${turn}`, grants })).json
      expect(await atOthers(one['key'], '/v1/whoami')).toEqual([200, 200])
      const { json } = await ask(at, admin, 'POST', `/v1/keys/${one['id']}/rotate`)
      expect(await atOthers(json['key'], '/v1/whoami')).toEqual([200, 200])
      const wider = [...grants, { actions: ['monitor'], cluster: true }]
      await ask(at, admin, 'PATCH', `/v1/keys/${one['id']}`, { grants: wider })
      expect(await atOthers(json['key'], '/v1/cluster')).toEqual([200, 200])
    }
    for (const id of IDS) {
      // Forwarded requests (metadata, groups, cluster-wide lists) are authorized in the same way as local ones.
      const member = `/v1/groups/billing/members/m${id}`
      const allowed = [
        ask(id, key, 'POST', '/v1/topics/orders/records', { value: id }),
        ask(id, key, 'GET', '/v1/topics/orders'),
        ask(id, key, 'GET', '/v1/topics/orders/partitions/0'),
        ask(id, key, 'GET', '/v1/topics/orders/partitions/1'),
        ask(id, key, 'GET', '/v1/topics/orders/records'),
        ask(id, key, 'PUT', member, { topics: ['orders'] }),
        ask(id, key, 'GET', '/v1/groups'),
      ]
      expect((await Promise.all(allowed)).map(({ status }) => status)).toEqual(allowed.map(() => 200))
      const refused = [
        ask(id, key, 'DELETE', '/v1/topics/orders'),
        ask(id, key, 'GET', '/v1/groups/other'),
        ask(id, key, 'PUT', '/v1/groups/other/members/m', { topics: ['orders'] }),
        ask(id, key, 'GET', '/v1/cluster'),
      ]
      expect((await Promise.all(refused)).map(({ status }) => status)).toEqual(refused.map(() => 403))
      expect((await ask(id, null, 'GET', '/v1/topics/orders')).status).toBe(401)
    }
    // A ticket reveals no schedule, which holds a record that is not due, regardless of which broker coordinates it.
    await ask(1, admin, 'PUT', '/v1/topics/secret', {})
    const schedule = (topic: string) => ({ cron: '0 0 29 2 *', topic, record: { value: 'later' } })
    for (const topic of ['secret', 'orders']) await ask(1, admin, 'PUT', `/v1/schedules/${topic}`, schedule(topic))
    await ask(1, admin, 'PATCH', '/v1/topics/orders', { config: { tickets: 'any' } })
    const { ticket } = (await ask(1, admin, 'POST', '/v1/tickets', { topics: ['orders'] })).json
    for (const id of IDS) {
      const shown = (path: string) => ask(id, null, 'GET', `${path}?ticket=${String(ticket)}`)
      for (const path of ['/v1/schedules/secret', '/v1/schedules/orders', '/v1/schedules'])
        expect([id, path, (await shown(path)).status]).toEqual([id, path, 403])
      expect((await shown('/v1/topics/orders/queues')).json).toEqual({ queues: [] })
    }
    // A name in place of the key's id is reported as unknown, also by brokers that forward to the controller.
    for (const id of IDS) {
      const responses = [
        await ask(id, admin, 'DELETE', '/v1/keys/shop'),
        await ask(id, admin, 'PATCH', '/v1/keys/shop', { name: 'store' }),
      ]
      expect(responses.map(({ json }) => json['code'])).toEqual(['unknown-key', 'unknown-key'])
    }
    // A revocation is in effect on all brokers once it is acknowledged.
    for (let turn = 0; turn < 9; turn++) {
      const one = (await ask(1, admin, 'POST', '/v1/keys', { name: `turn ${turn}`, grants })).json
      const seen = () =>
        Promise.all(IDS.map(async (id) => (await ask(id, String(one['key']), 'GET', '/v1/whoami')).status))
      expect(await seen()).toEqual([200, 200, 200])
      expect((await ask((turn % 3) + 1, admin, 'DELETE', `/v1/keys/${one['id']}`)).status).toBe(200)
      expect(await seen()).toEqual([401, 401, 401])
    }
    const { controller } = (await ask(1, admin, 'GET', '/v1/cluster')).json
    const stopped = IDS.find((id) => id !== controller)!
    const asked = IDS.find((id) => id !== stopped)!
    process.kill(cluster.broker(stopped).pid, 'SIGSTOP')
    const told = await ask(asked, admin, 'DELETE', `/v1/keys/${keyId}`)
    expect([told.status, told.json['outcome'], told.json['brokers']]).toEqual([504, 'partial', [stopped]])
    process.kill(cluster.broker(stopped).pid, 'SIGCONT')
    for (const id of IDS) {
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => (await ask(id, key, 'GET', '/v1/whoami')).status === 401,
      )
    }
  } finally {
    await cluster.end()
    rmSync(folder, { recursive: true })
  }
})
