// Tests that revoking an API key on one broker ends its long-lived requests on all brokers: WebSockets, event streams,
// followed reads and long polls, including those forwarded to another broker.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { cryptoRandom } from '../../../src/edge/host/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 15_000
const IDS = [1, 2, 3]

test('revoking an API key ends its WebSockets, streams and long polls on every broker', async () => {
  const { folder, remove } = createScratchFolder('revoked')
  const file = join(folder, 'admin.key')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  writeFileSync(file, admin, { mode: 0o600 })
  const cluster = await FailoverCluster.start(3, ['--access', 'open', '--admin-key-file', file])
  const ask = async (id: number, key: string, method: string, path: string, body?: unknown): Promise<Response> => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    return fetch(cluster.urlOf(id) + path, { method, headers, ...(body ? { body: JSON.stringify(body) } : {}) })
  }
  /** Maps each long-lived request to the reason that it ended, or to null while it is in progress. */
  const ends = new Map<string, string | null>()
  const lasts = (name: string, end: Promise<string>): void => {
    ends.set(name, null)
    void end.then((how) => ends.set(name, how))
  }
  try {
    await ask(1, admin, 'PUT', '/v1/topics/quiet', { partitions: 3 })
    await ask(1, admin, 'PUT', '/v1/access', { mode: 'required' })
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await ask(1, admin, 'PUT', '/v1/topics/quiet/queues/q', {})).ok,
    )
    const grants = [{ actions: ['read', 'write', 'consume'], topics: ['quiet'], groups: ['*'] }]
    const made = await ask(2, admin, 'POST', '/v1/keys', { name: 'x', grants })
    const { key, id: keyId } = (await made.json()) as { key: string; id: string }
    const records = '/v1/topics/quiet/records'
    for (const id of IDS) {
      const socket = new WebSocket(`${cluster.urlOf(id).replace('http', 'ws')}/v1/ws`, [
        'naru.v1.json',
        `bearer.${Buffer.from(key).toString('base64url')}`,
      ])
      const closed = Promise.withResolvers<string>()
      socket.onclose = ({ reason }) => closed.resolve(reason)
      await new Promise((resolve) => (socket.onmessage = resolve))
      lasts(`socket ${id}`, closed.promise)
      // These requests return their headers immediately and then stream the body.
      for (const path of [`${records}/stream`, `${records}?follow=true&from=latest`]) {
        const headers = { authorization: `Bearer ${key}`, accept: 'application/x-ndjson, text/event-stream' }
        const answer = await fetch(cluster.urlOf(id) + path, { headers })
        expect([path, answer.status]).toEqual([path, 200])
        const text = answer.text().then((all) => /token-invalid/.exec(all)?.[0] ?? all)
        lasts(
          `${path} ${id}`,
          text.catch(() => 'token-invalid'),
        )
      }
      const waiting: readonly [method: string, path: string][] = [
        ['GET', `${records}?wait=50s`],
        ['GET', `/v1/topics/quiet/partitions/${id - 1}/batches?wait=50s`],
        ['POST', '/v1/topics/quiet/queues/q/receive?wait=50s'],
      ]
      for (const [method, path] of waiting) {
        const answer = ask(id, key, method, path).then((it) => it.json() as Promise<{ code: string }>)
        lasts(
          `${path} ${id}`,
          answer.then(({ code }) => code),
        )
      }
    }
    expect([...ends.values()].every((how) => how === null)).toBe(true)
    expect((await ask(3, admin, 'DELETE', `/v1/keys/${keyId}`)).status).toBe(200)
    // Without the revocation, each request would last at least 50 seconds.
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, () =>
      Promise.resolve([...ends.values()].every((how) => how !== null)),
    )
    expect(Object.fromEntries(ends)).toEqual(
      Object.fromEntries([...ends.keys()].map((name) => [name, 'token-invalid'])),
    )
    // An isolated broker cannot learn of revocations, so it ends long-lived requests when its lease expires.
    const other = (await (await ask(2, admin, 'POST', '/v1/keys', { name: 'y', grants })).json()) as { key: string }
    const poll = ask(1, other.key, 'GET', `${records}?from=latest&wait=50s`)
    await ask(1, other.key, 'GET', records)
    for (const id of [2, 3]) process.kill(cluster.broker(id).pid, 'SIGSTOP')
    expect(await (await poll).json()).toMatchObject({ code: 'no-leader', retryable: true })
  } finally {
    await cluster.end()
    remove()
  }
})

test('revoking an API key ends requests that are still waiting for a partition leader to open', async () => {
  const { folder, remove } = createScratchFolder('revoked-opening')
  const file = join(folder, 'admin.key')
  const admin = generateApiKey((bytes) => cryptoRandom.fill(bytes))
  writeFileSync(file, admin, { mode: 0o600 })
  const cluster = await FailoverCluster.start(3, ['--access', 'open', '--admin-key-file', file])
  try {
    const controller = await cluster.controller()
    const send = (key: string, method: string, path: string, body?: unknown, accept = '*/*'): Promise<Response> =>
      fetch(cluster.urlOf(controller) + path, {
        method,
        headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept },
        body: body === undefined ? null : JSON.stringify(body),
        signal: AbortSignal.timeout(WAIT_TIMEOUT_MS),
      })
    const records = '/v1/topics/quiet/records'
    await send(admin, 'PUT', '/v1/topics/quiet', { partitions: 3, replicationFactor: 1 })
    await send(admin, 'PUT', '/v1/access', { mode: 'required' })
    const grants = [{ actions: ['read'], topics: ['quiet'] }]
    const created = await send(admin, 'POST', '/v1/keys', { name: 'reader', grants })
    const { key, id } = (await created.json()) as { key: string; id: string }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await send(key, 'GET', records)).ok)

    // The requests pass authorization and then wait for the end offset of the paused broker's partition.
    const paused = cluster.broker(IDS.find((other) => other !== controller)!).pid
    process.kill(paused, 'SIGSTOP')
    const paths = [`${records}?from=latest&wait=50s`, `${records}?from=latest&follow=true`, `${records}/stream`]
    const codes = Promise.all(
      paths.map((path) =>
        send(key, 'GET', path, undefined, 'application/x-ndjson, text/event-stream')
          .then((response) => response.text())
          .then((text) => /token-invalid/.exec(text)?.[0] ?? text, String),
      ),
    )
    await send(admin, 'GET', '/v1/keys')
    const revoked = send(admin, 'DELETE', `/v1/keys/${id}`)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await send(key, 'GET', '/v1/topics')).status === 401)
    process.kill(paused, 'SIGCONT')
    expect((await revoked).status).toBe(200)
    expect(await codes).toEqual(paths.map(() => 'token-invalid'))
  } finally {
    await cluster.end()
    remove()
  }
})
