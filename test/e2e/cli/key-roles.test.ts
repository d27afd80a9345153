// Tests that each role of `naru key create` has the documented grants, and that they are sufficient and minimal.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { KEY_ROLES, type KeyRoleName, type Grant } from '../../../src/core/foundation/access/index.ts'
import { SecuredBrokers } from '../../client/contract/harness.ts'
import { createScratchFolder, runCli } from '../../support/broker-process.ts'
import { readMarkedDocSection } from '../../support/doc-examples.ts'

const { folder, remove } = createScratchFolder('key-roles')
const ROLES = Object.keys(KEY_ROLES) as KeyRoleName[]
let brokers: SecuredBrokers

beforeAll(async () => void (brokers = await SecuredBrokers.start('standalone', folder)))
afterAll(() => brokers.end().finally(remove))

function naru(line: string) {
  return runCli([...line.split(' '), '--server', brokers.urls[0], '--key-file', join(folder, 'admin.key')])
}

function callerWith(key: string) {
  return async (method: string, path: string, body?: object) => {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json' }
    const response = await fetch(`${brokers.urls[0]}/v1${path}`, { method, headers, body: JSON.stringify(body) })
    const answer = JSON.parse((await response.text()) || '{}')
    if (!response.ok) throw new Error(`${response.status} ${answer.detail}`)
    if (answer.warnings?.length > 0) throw new Error(`warning: ${answer.warnings}`)
    return answer
  }
}

/** The requests of each kind of program. The input topic and the group or queue are both called `name`. */
const PROGRAMS: Record<KeyRoleName, (call: ReturnType<typeof callerWith>, name: string) => Promise<void>> = {
  async producer(call, name) {
    await call('POST', `/topics/${name}/records`, { value: 1 })
    await call('POST', '/records', { records: [{ topic: name, value: 2 }] })
  },
  async consumer(call, name) {
    const member = `/groups/${name}/members/m`
    await call('PUT', member, { topics: [name] })
    const { cursor } = await call('POST', `${member}/poll?wait=30s`)
    await call('POST', `${member}/heartbeat`, {})
    await call('PUT', `/groups/${name}/offsets`, { member: 'm', cursor })
    await call('DELETE', member)
  },
  async worker(call, name) {
    const queue = `/topics/${name}/queues/${name}`
    expect((await call('PUT', queue, {})).deadLetter).toBe(`${name}.${name}.dead`)
    const receipts = [(await call('POST', `${queue}/receive?wait=30s`)).records[0].receipt]
    await call('POST', `${queue}/extend`, { receipts })
    await call('POST', `${queue}/nack`, { receipts, dead: true })
  },
  async transform(call, name) {
    await call('PUT', `/groups/${name}/members/m`, { topics: [name] })
    const { cursor, generation } = await call('POST', `/groups/${name}/members/m/poll?wait=30s`)
    const offsets = { group: name, member: 'm', generation, cursor }
    await call('POST', '/records', { records: [{ topic: 'output', value: 1 }], offsets })
  },
  async reader(call, name) {
    await call('GET', `/topics/${name}/records`)
    await call('POST', '/tickets', { topics: [name], unfiltered: true })
  },
  async requester(call, name) {
    await callerWith(brokers.adminKey)('PUT', '/topics/results', { config: { keyIndex: 'on', retentionMs: -1 } })
    await call('POST', `/topics/${name}/records`, { value: 1 })
    await call('GET', '/topics/results/keys')
  },
  async handler(call, name) {
    const queue = `/topics/${name}/queues/${name}`
    await callerWith(brokers.adminKey)('PUT', queue, {})
    const receipts = [(await call('POST', `${queue}/receive?wait=30s`)).records[0].receipt]
    await call('POST', `${queue}/extend`, { receipts })
    await call('POST', `${queue}/ack`, { receipts })
    expect(await call('PUT', queue, { attemptsMax: 1 }).catch(String)).toStartWith('Error: 403')
    expect(await call('PUT', `/groups/${name}/members/m`, { topics: [name] }).catch(String)).toStartWith('Error: 403')
  },
  async viewer(call, name) {
    const admin = callerWith(brokers.adminKey)
    await admin('PUT', `/topics/${name}/queues/${name}`, {})
    await admin('PUT', `/groups/${name}/members/m`, { topics: [name] })
    for (const path of [`/topics/${name}/queues/${name}/jobs`, `/groups/${name}`, '/health']) await call('GET', path)
    for (const path of ['/keys', '/changes', '/settings', '/events'])
      expect(await call('GET', path).catch(String)).toStartWith('Error: 403')
    expect(await call('POST', `/topics/${name}/queues/${name}/receive`).catch(String)).toStartWith('Error: 403')
  },
  async deployer(call, name) {
    await call('PUT', `/topics/${name}`, {})
    await call('PUT', `/topics/${name}/webhooks/w`, {})
    await call('PUT', `/topics/${name}/queues/${name}`, { push: null })
  },
  async backup(call, name) {
    const backup = '0'.repeat(32)
    await call('POST', '/backup/cut', { backup })
    await call('POST', '/backup/lease', { backup, release: true })
    expect(await call('POST', '/keys', { name: `${name}-other`, grants: [] }).catch(String)).toStartWith('Error: 403')
  },
}

async function runProgram(role: KeyRoleName, name: string, narrow: (grants: Grant[]) => Grant[]) {
  const admin = callerWith(brokers.adminKey)
  await admin('PUT', '/topics/output', {})
  await admin('POST', `/topics/${name}/records`, { value: 0 })
  const grants = narrow(
    KEY_ROLES[role].grants({ topics: [name], groups: [name], outputTopics: ['output'], resultsTopics: ['results'] }),
  )
  const unrelated = { actions: ['describe'], topics: ['unrelated'] }
  const { key } = await admin('POST', '/keys', { name, grants: [...grants, unrelated] })
  return PROGRAMS[role](callerWith(key), name).then(() => 'succeeded', String)
}

test.each(ROLES)('a %s succeeds with the grants of its role, and fails without any one action', async (role) => {
  expect(await runProgram(role, role, (grants) => grants)).toBe('succeeded')
  const eachAction = (grants: Grant[]) =>
    grants.flatMap((grant) => grant.actions.map((action) => ({ ...grant, actions: [action] })))
  const { length } = eachAction(
    KEY_ROLES[role].grants({ topics: ['t'], groups: ['g'], outputTopics: [], resultsTopics: [] }),
  )
  for (let at = 0; at < length; at++) {
    const result = await runProgram(role, `${role}-${at}`, (grants) => eachAction(grants).toSpliced(at, 1))
    expect(result).toMatch(/^Error: (403 |warning: The queue has no dead-letter topic)/)
  }
})

test('each role creates a key with the grants that the security page lists', async () => {
  const rows = [...readMarkedDocSection('key-roles').matchAll(/`(--role (\w+).*?)` \| `(.*?)`/g)]
  expect(rows.map((row) => row[2])).toEqual(ROLES)
  for (const [, options, role] of rows) expect((await naru(`key create listed-${role} ${options}`)).code).toBe(0)
  const { out } = await naru('key list -o wide')
  for (const [, , role, grants] of rows) expect(new RegExp(`listed-${role} +(.*)`).exec(out)?.[1]).toBe(grants)
})

test('a key with several roles runs naru work on one topic and writes only to another', async () => {
  await callerWith(brokers.adminKey)('PUT', '/topics/in/queues/q', {})
  for (const topic of ['in', 'out'])
    await callerWith(brokers.adminKey)('POST', `/topics/${topic}/records`, { value: 'job' })
  const key = (await naru('key create both --grant handler:in:q --grant producer:out')).out.trim()
  await callerWith(key)('POST', '/topics/out/records', { value: 1 })
  expect(await callerWith(key)('POST', '/topics/in/records', { value: 1 }).catch(String)).toStartWith('Error: 403')
  const file = join(folder, 'both.key')
  writeFileSync(file, key, { mode: 0o600 })
  const work = ['work', 'in', '--queue', 'q', '--server', brokers.urls[0], '--key-file', file]
  expect((await runCli([...work, '--', 'sh', '-c', 'cat; kill $PPID'])).out).toContain('job')
})

test.each([
  ['--grant handler:a', 'Expected handler:TOPICS:GROUPS'],
  ['--topics a', 'pass --role or --actions'],
  ['--role worker --topics a', 'requires --groups with the name of its consumer group or queue'],
  ['--role worker --topics a* --groups b', 'requires exact names in --topics'],
  ['--role producer --topics a --groups b', 'does not accept --groups'],
  ['--role producer --topics a --actions read', 'cannot be used with'],
  ['--actions read --topics a --output-topics b', 'requires --role transform'],
])('key create rejects %s', async (options, message) => {
  expect(await naru(`key create bad ${options}`)).toEqual({ code: 2, out: '', err: expect.stringContaining(message) })
})
