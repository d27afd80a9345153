// Revokes tickets on real brokers: beside a frozen one, across restarts and a restore, and with the clients.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Admin, Consumer, StopConsumerError, type Transport } from '../../../src/client/index.ts'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { BrokerProcess, createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { callAs, PageSocket } from '../../support/pages.ts'

const { folder, remove } = createScratchFolder('tickets')
const key = generateApiKey(randomFillSync)
const keyFile = join(folder, 'admin.key')
let cluster: FailoverCluster
let admin: Admin

beforeAll(async () => {
  writeFileSync(keyFile, key, { mode: 0o600 })
  cluster = await FailoverCluster.start(3)
  admin = new Admin({ brokers: cluster.urlOf(1) })
  await admin.createTopic('rooms', { partitions: 1, config: { tickets: 'filtered' } })
})
afterAll(async () => {
  await cluster.end()
  remove()
})

const createTicket = async (subject: string, tags = ['deck']): Promise<string> =>
  (await admin.createTicket({ topics: ['rooms'], subject, tags })).ticket
const say = (value: string, tag = 'deck', id = 1) =>
  cluster.broker(id).setUp('POST', '/v1/topics/rooms/records', { value, tags: [tag] })
const statusAt = async (url: string, ticket: string): Promise<number> =>
  (await callAs(null, 'GET', `${url}/v1/topics/rooms/records?ticket=${ticket}`)).status

test.each<Transport>(['websocket', 'events', 'poll'])(
  'a consumer over %s follows its rooms, and ends at a sign-out',
  async (transport) => {
    let rooms: string[] | null = ['deck']
    const [values, events]: unknown[][] = [[], []]
    const consumer = new Consumer({
      brokers: cluster.urlOf(2),
      topics: 'rooms',
      from: 'latest',
      transports: [transport],
      ticket() {
        if (rooms === null) throw new StopConsumerError('signed out')
        return createTicket(transport, rooms)
      },
      onConnected: () => void events.push('connected'),
      onInterrupted: () => {
        if (events.at(-1) !== 'interrupted') events.push('interrupted')
      },
    })
    const ended = consumer
      .run(({ records }) => void values.push(...records.map(({ value }) => value)))
      .catch((error: unknown) => error)
    await consumer.opened
    await say('first')
    rooms = ['deck', 'galley']
    await consumer.renewTicket()
    await say('joined', 'galley')
    await waitUntil(async () => values.includes('joined'))
    expect(events).toEqual(['connected'])

    rooms = ['galley']
    await admin.revokeTickets(transport)
    await say('hidden')
    await say('shown', 'galley')
    await waitUntil(async () => values.includes('shown'))
    expect(events).toEqual(['connected', 'interrupted', 'connected'])
    expect(values).toEqual(['first', 'joined', 'shown'])
    rooms = null
    await admin.revokeTickets(transport)
    expect(await ended).toBeInstanceOf(StopConsumerError)
  },
)

test.each<Transport>(['websocket', 'events', 'poll'])(
  'a consumer over %s keeps reading with its ticket while renewals fail',
  async (transport) => {
    let [isDown, failures] = [false, 0]
    const [values, events]: unknown[][] = [[], []]
    await using consumer = new Consumer({
      brokers: cluster.urlOf(2),
      topics: 'rooms',
      from: 'latest',
      transports: [transport],
      ticket() {
        if (isDown) throw new Error(`failure ${++failures}`)
        return createTicket('gus', failures === 0 ? ['deck'] : ['galley'])
      },
      onInterrupted: (error) => void events.push(error),
    })
    void consumer.run(({ records }) => void values.push(...records.map(({ value }) => value)))
    await consumer.opened
    isDown = true
    const renewed = consumer.renewTicket().then(() => events.push('renewed'))
    await waitUntil(async () => failures >= 2)
    await say('old ticket')
    await waitUntil(async () => values.length === 1)
    expect(events).toEqual([])
    isDown = false
    await renewed
    await say('new ticket', 'galley')
    await waitUntil(async () => values.length === 2)
    expect([values, events]).toEqual([['old ticket', 'new ticket'], ['renewed']])
  },
)

test('a consumer survives the revocation of a ticket that it has not used yet, and names a failing ticket function', async () => {
  const warnings: string[] = []
  let calls = 0
  await using consumer = new Consumer({
    brokers: cluster.urlOf(2),
    topics: 'rooms',
    onWarning: ({ message }) => warnings.push(message),
    async ticket() {
      if (warnings.length === 0) throw new Error('status 500')
      const ticket = await createTicket('hasty')
      if (calls++ === 0) await admin.revokeTickets('hasty')
      return ticket
    },
  })
  await consumer.open()
  expect(warnings).toEqual([
    expect.stringMatching(/^No ticket .*the ticket function failed: status 500.*StopConsumerError/),
  ])
})

test('a frozen broker sends no later record, and a revocation survives a kill of every broker', async () => {
  const ticket = await createTicket('ann')
  const { partitions } = await admin.getTopic('rooms')
  const frozen = [2, 3].find((id) => id !== partitions[0].leader)!
  using page = await PageSocket.open(cluster.urlOf(frozen), ticket, 'rooms')
  process.kill(cluster.broker(frozen).pid, 'SIGSTOP')
  expect(await runCli(['ticket', 'revoke', 'ann', '--server', cluster.urlOf(1)])).toMatchObject({
    code: 0,
    out: 'revoked the tickets of ann that anyone has created\n',
  })
  await say('secret')
  process.kill(cluster.broker(frozen).pid, 'SIGCONT')
  await waitUntil(async () => page.closeCode !== null)
  expect(page.values).toEqual([])

  await Promise.all([1, 2, 3].map((id) => cluster.kill(id)))
  await Promise.all([1, 2, 3].map((id) => cluster.startBroker(id)))
  for (const id of [1, 2, 3]) await waitUntil(async () => (await statusAt(cluster.urlOf(id), ticket)) === 401)
})

test('a restore keeps the setting tickets, and ends the tickets that were revoked after the backup. Health names a full quota', async () => {
  await using stack = new AsyncDisposableStack()
  const start = async (name: string, ...more: string[]): Promise<BrokerProcess> => {
    const flags = ['--admin-key-file', keyFile, '--quota-waiting', '1', ...more]
    return stack.adopt(await BrokerProcess.start({ data: join(folder, name), flags }), (broker) => broker.kill())
  }
  const [source, target] = [await start('source'), await start('target', '--topic-defaults', 'tickets=any')]
  const run = async ({ url }: BrokerProcess, ...command: string[]): Promise<string> => {
    const { code, out, err } = await runCli([...command, '--server', url, '--key-file', keyFile])
    expect(code, err).toBe(0)
    return out.trim()
  }
  await run(source, 'topic', 'create', 'rooms')
  await run(source, 'topic', 'create', 'news', '--config', 'tickets=any')
  const appKey = await run(source, 'key', 'create', 'chat', '--actions', 'read', '--topics', 'rooms')
  const ticketAt = async ({ url }: BrokerProcess, fields: object = { tags: ['deck'] }): Promise<string> =>
    (await callAs(appKey, 'POST', `${url}/v1/tickets`, { topics: ['rooms'], subject: 'ann', ...fields })).json.ticket
  await run(source, 'ticket', 'revoke', 'bob')
  await run(source, 'backup', 'create', join(folder, 'backup'))
  const ticket = await ticketAt(source)
  await run(source, 'ticket', 'revoke', 'ann')
  await run(target, 'backup', 'restore', join(folder, 'backup'))
  expect(await statusAt(target.url, ticket)).toBe(401)
  const create = async (topic: string) =>
    (await callAs(key, 'POST', `${target.url}/v1/tickets`, { topics: [topic] })).status
  await run(target, 'topic', 'create', 'later')
  expect([await create('rooms'), await create('news'), await create('later')]).toEqual([422, 201, 201])

  using _ = await PageSocket.open(target.url, await ticketAt(target), 'rooms')
  const notice = /1 of at most 1 WebSockets.* for key:\w+ \(quotaWaiting\).*--quota-waiting/
  await waitUntil(async () => notice.test(JSON.stringify(await callAs(key, 'GET', `${target.url}/v1/health`))))
})
