// Tests tokens from a real OpenID Connect issuer on a two-broker cluster: role grants, forwarded requests, token
// refresh on a WebSocket, and an issuer that rotates its keys, becomes unreachable or is no longer trusted.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { TestOidcIssuer } from './oidc-issuer.ts'

const WAIT_TIMEOUT_MS = 15_000

test('every broker grants a JWT the permissions of its roles until the issuer is no longer trusted', async () => {
  const { folder, remove } = createScratchFolder('jwt')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  const adminFile = join(folder, 'admin.key')
  const jwtFile = join(folder, 'issuers.json')
  writeFileSync(adminFile, admin, { mode: 0o600 })
  const issuer = await TestOidcIssuer.start()
  const trusted = {
    corp: { issuer: issuer.url, audience: 'naru', jwks: `${issuer.url}/jwks`, roles: 'realm_access.roles' },
  }
  const roles = {
    shop: [{ actions: ['read', 'write', 'consume'], topics: ['orders'], groups: ['billing'] }],
    boss: [{ actions: ['access'], cluster: true }],
  }
  writeFileSync(jwtFile, JSON.stringify({ issuers: trusted, roles }))
  const cluster = await ClusterProcesses.start(2, [
    '--access',
    'open',
    '--admin-key-file',
    adminFile,
    '--jwt-file',
    jwtFile,
  ])
  const ask = async (id: number, key: string, method: string, path: string, body?: unknown) => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    const sent = body === undefined ? {} : { body: JSON.stringify(body) }
    const response = await fetch(cluster.urlOf(id) + path, { method, headers, ...sent })
    return { status: response.status, json: (await response.json()) as Record<string, unknown> }
  }
  const statuses = (key: string, method: string, path: string, body?: unknown) =>
    Promise.all([1, 2].map(async (id) => (await ask(id, key, method, path, body)).status))
  try {
    await ask(1, admin, 'PUT', '/v1/topics/orders', { partitions: 4 })
    expect((await ask(2, admin, 'PUT', '/v1/access', { mode: 'required' })).status).toBe(200)
    issuer.roles = ['shop', 'of another program']
    const token = await issuer.token()
    expect((await ask(1, token, 'GET', '/v1/whoami')).json).toMatchObject({
      principal: 'jwt:corp/shop-app',
      grants: roles.shop,
    })
    expect(await statuses(token, 'POST', '/v1/topics/orders/records', { value: 1 })).toEqual([200, 200])
    expect(await statuses(token, 'GET', '/v1/topics/orders/records')).toEqual([200, 200])
    // One broker forwards the request to the other, which verifies the token again.
    expect(await statuses(token, 'PUT', '/v1/groups/billing/members/m', { topics: ['orders'] })).toEqual([200, 200])
    expect(await statuses(token, 'GET', '/v1/topics/other/records')).toEqual([403, 403])
    expect(await statuses(token, 'POST', '/v1/keys', { name: 'x', grants: [] })).toEqual([403, 403])
    expect(await statuses(`${token.slice(0, -4)}AAAA`, 'GET', '/v1/whoami')).toEqual([401, 401])

    const { json: ticket } = await ask(1, token, 'POST', '/v1/tickets', { topics: ['orders'], unfiltered: true })
    for (const id of [1, 2]) {
      const read = await fetch(`${cluster.urlOf(id)}/v1/topics/orders/records?ticket=${ticket['ticket']}`)
      expect(read.status).toBe(200)
    }

    const protocols = ['naru.v1.json', `bearer.${Buffer.from(token).toString('base64url')}`]
    const socket = new WebSocket(`${cluster.urlOf(2).replace('http', 'ws')}/v1/ws`, protocols)
    const heard: Record<string, unknown>[] = []
    socket.onmessage = ({ data }) => void heard.push(JSON.parse(String(data)) as Record<string, unknown>)
    const hears = (about: object): Promise<void> =>
      pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => heard.some((message) => Bun.deepMatch(about, message)))
    await hears({ op: 'welcome' })
    socket.send(JSON.stringify({ op: 'subscribe', id: 's', topics: ['orders'], from: 'latest' }))
    await hears({ op: 'subscribed' })
    heard.length = 0
    socket.send(JSON.stringify({ op: 'hello', token: await issuer.token() }))
    await hears({ op: 'welcome' })
    const { expiresAt } = heard.find(({ op }) => op === 'welcome') as { expiresAt: number }
    expect((expiresAt - Date.now()) / 1_000).toBeWithin(300, 700)
    await ask(1, token, 'POST', '/v1/topics/orders/records', { value: 'after a newer token' })
    await hears({ op: 'records', sub: 's' })
    socket.send(JSON.stringify({ op: 'hello', id: 'other', token: admin }))
    await hears({ op: 'error', id: 'other' })

    // A token with the `access` permission can create API keys.
    issuer.roles = ['boss']
    const boss = await issuer.token()
    const made = await ask(2, boss, 'POST', '/v1/keys', { name: 'made', grants: roles.shop })
    expect([made.status, made.json['createdBy']]).toEqual([201, 'jwt:corp/shop-app'])

    // Rotate the issuer's keys. The broker fetches the key set again when a token names an unknown key.
    await issuer.stop()
    await issuer.startAgain()
    issuer.roles = ['shop']
    const newer = await issuer.token()
    await pollUntilTrue(
      Date.now() + 60_000,
      async () => Bun.deepEquals(await statuses(newer, 'GET', '/v1/whoami'), [200, 200]),
      1_000,
    )
    await issuer.stop()
    expect(await statuses(newer, 'GET', '/v1/topics/orders/records')).toEqual([200, 200])
    expect(await statuses(token, 'GET', '/v1/topics/orders/records')).not.toContain(200)
    const isClosed = (open: WebSocket) => async (): Promise<boolean> => open.readyState === WebSocket.CLOSED
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isClosed(socket))
    const newerProtocols = ['naru.v1.json', `bearer.${Buffer.from(newer).toString('base64url')}`]
    const newerSocket = new WebSocket(socket.url, newerProtocols)
    await new Promise((resolve) => newerSocket.addEventListener('open', resolve))

    writeFileSync(jwtFile, JSON.stringify({ issuers: {}, roles }))
    for (const id of [1, 2]) process.kill(cluster.broker(id).pid, 'SIGHUP')
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isClosed(newerSocket))
    // The brokers reload the file independently, so wait for both.
    const areShut = async (): Promise<boolean> =>
      Bun.deepEquals(await statuses(newer, 'GET', '/v1/topics/orders/records'), [401, 401])
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, areShut)
    const output = [1, 2].map((id) => cluster.broker(id).output).join('')
    for (const secret of [token, boss, newer, admin, String(ticket['ticket'])]) expect(output).not.toContain(secret)
  } finally {
    await issuer.stop()
    await cluster.end()
    remove()
  }
})
