// Inbound webhooks, scoped tickets and the writer header on three brokers.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Webhook } from 'standardwebhooks'
import { Admin, Producer } from '../../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { backupJson, readTopic } from '../backup/support.ts'

const SECRET = `whsec_${btoa('a signing secret for tests')}`
const scratch = createScratchFolder('webhooks')
const auditFile = join(scratch.folder, 'audit.jsonl')
let cluster: ClusterProcesses
let admin: Admin

beforeAll(async () => {
  cluster = await ClusterProcesses.start(3, ['--access-log', 'all', '--audit-file', auditFile])
  admin = new Admin({ brokers: cluster.urlOf(2) })
})

afterAll(async () => {
  await cluster?.end()
  scratch.remove()
})

async function deliver(url: string, id: string, secret = SECRET): Promise<number> {
  const [body, time] = [JSON.stringify({ id }), new Date()]
  const headers = {
    'content-type': 'application/json',
    'webhook-id': id,
    'webhook-timestamp': String(Math.floor(time.getTime() / 1_000)),
    'webhook-signature': new Webhook(secret).sign(id, time, body),
  }
  return (await fetch(url, { method: 'POST', headers, body, proxy: '' })).status
}

const deliverToAll = (path: string | undefined, id: string): Promise<number[]> =>
  Promise.all([1, 2, 3].map((broker) => deliver(cluster.urlOf(broker) + path, id)))

test('creating, rotating or deleting a webhook URL takes effect on every broker at once, logs contain no secret, and a backup restores the URL', async () => {
  await admin.createTopic('events', { partitions: 3 })
  const verify = { scheme: 'standard-webhooks', secret: SECRET } as const
  const first = await admin.putWebhook('events', 'shop', { verify, keyPointer: '/id' })
  expect(await deliverToAll(first.url, 'a')).toEqual([200, 200, 200])
  const { url } = await admin.rotateWebhook('events', 'shop')
  expect(await deliverToAll(first.url, 'b')).toEqual([404, 404, 404])
  expect(await deliverToAll(url, 'c')).toEqual([200, 200, 200])
  expect(await deliver(cluster.urlOf(1) + url, 'd', btoa('wrong'))).toBe(401)
  expect(await deliver(`${cluster.urlOf(1)}${url}/`, 'd')).toBe(404)
  expect(await admin.listWebhooks('events')).toEqual([await admin.getWebhook('events', 'shop')])
  const location = join(scratch.folder, 'backup')
  await backupJson('create', location, '--server', cluster.urlOf(3))
  await admin.deleteWebhook('events', 'shop')
  expect(await deliverToAll(url, 'e')).toEqual([404, 404, 404])

  const metrics = await (await fetch(`${cluster.urlOf(1)}/metrics`, { proxy: '' })).text()
  const written = [1, 2, 3].map((id) => cluster.broker(id).output).join() + readFileSync(auditFile, 'utf8') + metrics
  for (const expected of [
    '/hooks/{secret}',
    '"principal":"webhook:shop"',
    '"action":"rotateWebhook"',
    'outcome="unverified"} 1',
  ])
    expect(written).toContain(expected)
  expect(written).not.toMatch(/naruhook_|whsec_/)

  const restored = await BrokerProcess.start({ data: join(scratch.folder, 'restored') })
  try {
    await backupJson('restore', location, '--server', restored.url)
    expect(await deliver(restored.url + url, 'f', btoa('wrong'))).toBe(401)
    for (const id of ['c', 'f']) expect(await deliver(restored.url + url, id)).toBe(200)
    expect((await readTopic(restored, 'events')).map(({ key }) => key!).sort()).toEqual(['a', 'c', 'f'])
  } finally {
    await restored.kill()
  }
})

test("a WebSocket with a ticket can read and write only the ticket's record keys, and every leader adds the writer header to the records", async () => {
  await admin.createTopic('chat', { partitions: 3, config: { writerHeader: 'on' } })
  const headers = { 'naru-writer': 'forged' }
  const producer = new Producer({ brokers: cluster.urlOf(1) })
  const keys = ['a', 'b', 'c', 'd', 'e', 'f']
  await Promise.all([...keys, 'other'].map((key) => producer.send('chat', { key, value: 'old', headers })))
  await producer.close()
  const { ticket } = await admin.createTicket({ topics: ['chat'], actions: ['read', 'write'], keys, subject: 'ann' })
  const socket = new WebSocket(`${cluster.urlOf(3).replace('http', 'ws')}/v1/ws?ticket=${ticket}`, 'naru.v1.json')
  // A record at the header limit must pass between brokers with the additional header.
  const most = Object.fromEntries(Array.from({ length: 64 }, (_, i) => [`h${i}`, '']))
  const operations = [
    { op: 'subscribe', id: 'foreign key', topics: ['chat'], keys: ['other'] },
    { op: 'subscribe', id: 'group', topics: ['chat'], group: 'g', member: 'm' },
    { op: 'receive', id: 'queue', topic: 'chat', queue: 'q' },
    { op: 'produce', id: 'foreign record', topic: 'chat', records: [{ key: 'other', value: 'new' }] },
    { op: 'subscribe', id: 'own', topics: ['chat'] },
    { op: 'produce', id: 'own records', topic: 'chat', records: keys.map((key) => ({ key, value: 'new', headers })) },
    {
      op: 'produce',
      id: 'most headers',
      topic: 'chat',
      records: keys.map((key) => ({ key, value: 'full', headers: most })),
    },
  ]
  const errors: string[] = []
  const received: string[] = []
  await new Promise<void>((resolve) => {
    socket.onopen = () => operations.forEach((operation) => socket.send(JSON.stringify(operation)))
    socket.onclose = () => resolve()
    socket.onmessage = ({ data }) => {
      const { op, id, problem, records = [] } = JSON.parse(data as string)
      if (op === 'error') errors.push(`${id}: ${problem.code}`)
      for (const record of records) received.push(`${record.key} ${record.value} ${record.headers['naru-writer']}`)
      if (received.length >= 3 * keys.length || errors.length > 4) socket.close()
    }
  })
  // An anonymous caller created the ticket, so a missing permission is reported as a missing credential.
  expect(errors.sort()).toEqual([
    'foreign key: not-allowed',
    'foreign record: not-allowed',
    'group: token-missing',
    'queue: token-missing',
  ])
  expect(received.sort()).toEqual(
    keys.flatMap((key) => [`${key} full anonymous#ann`, `${key} new anonymous#ann`, `${key} old anonymous`]),
  )
})
