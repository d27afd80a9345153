// A confirmed job of a queue with one name runs, and its wait gets its own result. Three brokers serve clients that
// have the narrowest keys, and are killed in turn.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { JobFailedError, JobQueue, type NaruError } from '../../../src/client/index.ts'
import { createScratchFolder, runCli, waitUntil } from '../../support/broker-process.ts'
import { SecuredBrokers } from '../contract/harness.ts'

const { folder, remove } = createScratchFolder('job-ledger')
const opened: JobQueue<string, string>[] = []
let brokers: SecuredBrokers

beforeAll(async () => {
  brokers = await SecuredBrokers.start('cluster', folder)
})
afterAll(async () => {
  await Promise.all(opened.map((queue) => queue.close({ timeoutMs: 0 })))
  await brokers.end()
  remove()
})

/** Opens a client that starts at the broker `first`. Without a role, it has the admin key. */
async function open(name: string, first: number, role?: string): Promise<JobQueue<string, string>> {
  const urls = brokers.urls.map((_, i) => brokers.urls[(first + i) % 3])
  const line = `key create k${opened.length}-${first}-${role} --role ${role} --queues ${name} --server ${urls[0]} --key-file ${folder}/admin.key`
  const key = role === undefined ? brokers.adminKey : (await runCli(line.split(' '))).out.trim()
  const queue = new JobQueue<string, string>(name, { brokers: urls, key, timeoutMs: 60_000, onWarning() {} })
  opened.push(queue)
  return queue
}

test('racing creators lose no job and no setting', async () => {
  for (const name of ['race-a', 'race-b', 'race-c']) {
    const [a, b, c] = await Promise.all([0, 1, 2].map((first) => open(name, first)))
    const [, , ...added] = await Promise.all([
      a.configure({ attemptsMax: 7, order: 'key', priorities: 2 }),
      b.work(({ value }) => value),
      ...[a, b, c].map((queue, n) => queue.add(`job ${n}`)),
    ])
    expect(await Promise.all(added.map(({ id }) => c.result(id)))).toEqual(['job 0', 'job 1', 'job 2'])
    expect(await c.configure()).toMatchObject({ attemptsMax: 7, order: 'key', results: `${name}.results` })
    await b.close()
  }
}, 120_000)

test('each role has what its program needs, and a producer creates nothing', async () => {
  const [producer, requester, worker, handler, deployer, viewer] = [
    await open('roles', 0, 'producer'),
    await open('roles', 1, 'requester'),
    await open('roles', 2, 'worker'),
    await open('roles', 0, 'handler'),
    await open('roles', 1, 'deployer'),
    await open('roles', 2, 'viewer'),
  ]
  await expect(producer.add('early')).rejects.toMatchObject({ code: 'unknown-queue', outcome: 'none' })
  const dead: string[] = []
  for (const [index, runner] of [worker, handler].entries()) {
    await runner.work(
      (job) => {
        job.report(1)
        if (job.value === 'bad') throw new Error('bad')
        return job.value
      },
      { onDead: ({ id }) => void dead.push(id) },
    )
    expect(await requester.result((await producer.add('now')).id)).toBe('now')
    expect(await requester.result((await requester.add('later', { delayMs: 50 })).id)).toBe('later')
    const { id } = await producer.add('bad', { id: `bad-${index}`, attemptsMax: 1 })
    await expect(requester.result(id)).rejects.toBeInstanceOf(JobFailedError)
    expect(await requester.get(id)).toMatchObject({ state: 'dead', attempts: 1, value: undefined })
    await waitUntil(async () => dead.includes(id), 60_000)
    await runner.close()
  }
  expect(await deployer.configure({ attemptsMax: 2, order: 'key' })).toMatchObject({ attemptsMax: 2 })
  expect(await viewer.counts()).toMatchObject({ dead: 2 })
  expect(await requester.get((await requester.add('idle')).id)).toMatchObject({ state: 'waiting', value: undefined })
  for (const narrow of [producer, requester, viewer])
    await expect(narrow.configure({ attemptsMax: 3 })).rejects.toMatchObject({ code: 'not-allowed' })
  await expect(viewer.add('no')).rejects.toMatchObject({ code: 'not-allowed' })
}, 120_000)

test('a recreated queue runs a reused id, and never answers with the earlier result', async () => {
  const [adder, first, second] = await Promise.all([0, 1, 2].map((at) => open('again', at)))
  await first.work(({ value }) => value)
  expect(await adder.result((await adder.add('old', { id: 'x' })).id)).toBe('old')
  await adder.result((await adder.addBatch(['a'], { final: 'new', id: 'batch:b' })).id)
  await first.close()
  await brokers.call('DELETE', '/v1/queues/again')
  await expect(adder.add('new', { id: 'x' })).rejects.toMatchObject({ code: 'queue-differs' })
  await brokers.call('DELETE', '/v1/topics/again')
  await expect(adder.configure()).rejects.toThrow('records of topic "again.results"')
  await brokers.call('DELETE', '/v1/topics/again.results')
  await second.configure()
  await brokers.call('DELETE', '/v1/queues/again?topics=true')
  await second.configure()
  await second.work(({ value }) => value)
  expect(await adder.add('new', { id: 'x' })).toMatchObject({ id: 'x', duplicate: false })
  expect(await adder.result('x')).toBe('new')
  expect(await adder.result((await adder.addBatch(['a'], { final: 'new', id: 'batch:b' })).id)).toBe('new')
  await second.close()
  for (const url of brokers.urls) {
    await adder.configure()
    const deleted = await runCli(
      `queue delete again --topics --server ${url} --key-file ${folder}/admin.key`.split(' '),
    )
    expect(deleted.code).toBe(0)
  }
}, 120_000)

test('every confirmed job runs while the brokers are killed in turn', async () => {
  const ran = new Set<string>()
  for (const first of [0, 1])
    await (await open('ledger', first, 'worker')).work(({ value }) => (ran.add(value), value), { concurrency: 8 })
  const clients = [0, 1, 2].map((first) => open('ledger', first, 'requester'))
  /** The values that were sent with each id, and those among them that were confirmed as new. */
  const ledger = new Map<string, { sent: string[]; confirmed: string[] }>()
  const entryOf = (id: string) => ledger.get(id) ?? ledger.set(id, { sent: [], confirmed: [] }).get(id)!
  let isKilling = true
  const adding = clients.map(async (opening, client) => {
    const queue = await opening
    for (let n = 0; isKilling; n++, await Bun.sleep(25)) {
      const value = `${client}:${n}`
      // All clients reuse the same ids. Only one of them delays such a job, because a second would replace it.
      const own = n % 3 === 0 ? `shared-${n}` : undefined
      const delayMs = (own === undefined ? n % 2 : client) === 1 ? 200 : undefined
      if (own !== undefined) entryOf(own).sent.push(value)
      const added = await queue.add(value, { id: own, delayMs }).catch((error: NaruError) => {
        if (!error.retryable && error.outcome === 'none') throw error
      })
      if (added === undefined) continue
      if (own === undefined) entryOf(added.id).sent.push(value)
      else if (added.duplicate) continue
      entryOf(added.id).confirmed.push(value)
    }
  })
  const [reader] = await Promise.all(clients)
  for (const id of [1, 2, 3]) {
    const before = ran.size
    await waitUntil(async () => ran.size > before + 30, 60_000)
    const restart = await brokers.kill(id)
    await Bun.sleep(1_000)
    await restart()
  }
  isKilling = false
  await Promise.all(adding)
  for (const [id, { sent, confirmed }] of ledger) {
    if (confirmed.length === 0) continue
    const result = await reader.result(id, { waitMs: 90_000 })
    expect({ id, confirmed, ran: sent.filter((value) => ran.has(value)) }).toEqual({
      id,
      confirmed: [result],
      ran: [result],
    })
  }
}, 300_000)
