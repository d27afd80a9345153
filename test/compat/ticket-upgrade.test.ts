// The tickets and revocations of the latest release keep their effect through an upgrade, and through a return to it.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../src/edge/auth/index.ts'
import { BrokerProcess, createScratchFolder, runCli } from '../support/broker-process.ts'
import { callAs } from '../support/pages.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'

test('only a public feed breaks at the upgrade, and the command in its error repairs it', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('ticket-upgrade'), ({ remove }) => remove())
  const [adminKey, keyFile] = [generateApiKey(randomFillSync), join(folder, 'admin.key')]
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  const released = { binary: await releasedBinary(LATEST_RELEASE.commit) }
  const start = (options: object, ...flags: string[]) =>
    BrokerProcess.start({ data: join(folder, 'data'), flags: ['--admin-key-file', keyFile, ...flags], ...options })
  let broker = await start(released)
  stack.defer(() => broker.kill())
  const restart = async (options: object, ...flags: string[]): Promise<void> => {
    await broker.stop()
    broker = await start(options, ...flags)
  }
  const call = async (key: string | null, method: string, path: string, body?: unknown) =>
    (await callAs(key, method, `${broker.url}/v1/${path}`, body)).json
  for (const topic of ['rooms', 'news'])
    await call(
      adminKey,
      'POST',
      `topics/${topic}/records`,
      ['deck', 'galley'].map((tag) => ({ value: tag, tags: [tag] })),
    )
  const grants = [{ actions: ['read'], topics: ['rooms', 'news'] }]
  const createKey = async (): Promise<string> => (await call(adminKey, 'POST', 'keys', { name: 'web', grants })).key
  const [backend, otherBackend] = [await createKey(), await createKey()]
  const create = (fields: object) => call(backend, 'POST', 'tickets', fields)
  const read = async (topic: string, { ticket }: { ticket: string }) => {
    const { records, detail } = await call(null, 'GET', `topics/${topic}/records?ticket=${ticket}`)
    return records?.map(({ value }: { value: string }) => value).sort() ?? detail
  }
  const [ann, bob, cat] = await Promise.all(
    ['ann', 'bob', 'cat'].map((subject) => create({ topics: ['rooms'], subject, tags: ['deck'] })),
  )
  const feed = await create({ topics: ['news'] })
  const revoked = expect.stringContaining('revoked')
  const readAll = () => Promise.all([read('rooms', ann), read('rooms', bob), read('rooms', cat), read('news', feed)])
  await call(backend, 'POST', 'tickets/revoke', { subject: 'bob' })

  await restart({}, '--feature-level', 'hold')
  expect((await call(adminKey, 'GET', 'topics/news')).config.tickets.value).toBe('any')
  await call(backend, 'POST', 'tickets/revoke', { subject: 'cat' })
  expect(await readAll()).toEqual([['deck'], revoked, revoked, ['deck', 'galley']])
  await restart(released)
  expect(await readAll()).toEqual([['deck'], revoked, revoked, ['deck', 'galley']])

  await restart({})
  const { detail } = await create({ topics: ['news'] })
  expect(await readAll()).toEqual([['deck'], revoked, revoked, detail])
  const remedy = /run: naru (.*)$/.exec(detail)![1].split(' ')
  expect((await runCli([...remedy, '--server', broker.url, '--key-file', keyFile])).code).toBe(0)
  expect(await read('news', await create({ topics: ['news'] }))).toEqual(['deck', 'galley'])
  await call(otherBackend, 'POST', 'tickets/revoke', { subject: 'ann' })
  await restart({})
  expect(await readAll()).toEqual([revoked, revoked, revoked, ['deck', 'galley']])
})
