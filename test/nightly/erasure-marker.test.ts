// Plants a marker through the features of the executable, erases its key, and compares the receipts with every file, every
// response and the log: at the completion, and under a shifted clock at the last date of the receipts.

import { expect } from 'bun:test'
import { join, relative } from 'node:path'
import { JobQueue } from '../../src/client/index.ts'
import type { ErasureView } from '../../src/edge/wire/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { FORMS, hasMarker, KEY, listReadRequests, RECORD } from '../support/erasure-marker.ts'
import { AdvanceableProcessClock } from '../support/fake-time.ts'
import { testRequiring } from '../support/requirements.ts'
import { findFilesWith } from '../support/stored-text.ts'

const LEAP_S = 12 * 3_600
const SETTLING_MS = 120_000
/** `jobs` is a queue with one name. */
const CONFIGS = {
  archived: { retentionMs: -1, archive: 'copy', segmentMs: 1_000, compression: 'zstd' },
  compacted: { cleanup: 'compact' },
  indexed: { cleanup: 'compact', keyIndex: 'on' },
}
const SOURCES = [...Object.keys(CONFIGS), 'jobs']

const until = (isTrue: () => Promise<boolean>): Promise<void> => pollUntilTrue(Date.now() + SETTLING_MS, isTrue)

async function plantInTopic(broker: BrokerProcess, topic: keyof typeof CONFIGS, pushUrl: string): Promise<void> {
  const [path, member] = [`/v1/topics/${topic}`, `/v1/groups/g-${topic}/members/m`]
  const queue = `${path}/queues/q`
  const send = (more: object = {}, query = '') =>
    broker.call('POST', `${path}/records${query}`, [{ ...RECORD, ...more }])
  const take = async (): Promise<string[]> =>
    (await broker.call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?limit=1&wait=30s`)).records.map(
      ({ receipt }) => receipt,
    )
  await broker.call('PUT', path, { partitions: 1, config: CONFIGS[topic] })
  await broker.call('PUT', queue, {
    attemptsMax: 1,
    results: `${topic}.results`,
    progress: `${topic}.progress`,
    leaseMs: 3_600_000,
  })
  await broker.call('PUT', `${path}/queues/push`, { attemptsMax: 1, from: 'earliest', push: { url: pushUrl } })
  await send({ headers: { 'job-id': `done-${KEY}` }, tags: [KEY] })
  const receipts = await take()
  await broker.call('POST', `${queue}/extend`, { receipts, progress: [KEY] })
  await broker.call('POST', `${queue}/ack`, { receipts, values: [KEY] })
  await send()
  await broker.call('POST', `${queue}/nack`, {
    receipts: await take(),
    reason: `no ${KEY}`,
    detail: `Traceback: ${KEY}`,
  })
  await send()
  await take()
  await send({ scheduleId: `later-${KEY}` }, '?delay=300d')
  // A topic with a key index takes no transaction.
  if (topic !== 'indexed') {
    const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', {})
    await send({}, `?transaction=${transaction}`)
    await broker.call('POST', `/v1/transactions/${transaction}/abort`)
  }
  await broker.call('PUT', member, { topics: [topic, `g-${topic}.retry`], from: 'earliest' })
  await broker.call('POST', `${member}/poll?wait=30s`)
  await broker.call('POST', `${member}/retry`, { records: [{ topic, partition: 0, offset: 0 }], reason: KEY })
  await broker.call('PUT', '/v1/schedules/deleted', { topic, cron: '0 0 29 2 *', record: RECORD })
  await broker.call('DELETE', '/v1/schedules/deleted')
  for (const [name, more] of Object.entries({
    open: {},
    signed: { verify: { scheme: 'github', secret: 'a secret' } },
  })) {
    const settings = { keyPointer: '/key', tagPointer: '/key', idHeader: 'X-Event-Id', ...more }
    const { url } = await broker.call<{ url: string }>('PUT', `${path}/webhooks/${name}`, settings)
    const headers = { 'content-type': 'application/json', 'x-event-id': KEY }
    const { ok } = await fetch(broker.url + url, { method: 'POST', headers, body: JSON.stringify(RECORD) })
    expect(ok).toBe(name === 'open')
  }
}

async function plantInJobQueue(broker: BrokerProcess): Promise<void> {
  const jobs = new JobQueue<string[], string[]>('jobs', { brokers: broker.url })
  await jobs.configure({ attemptsMax: 1 })
  const reported = Promise.withResolvers<void>()
  const worker = await jobs.work(async (job) => {
    if (job.value[0] === 'dead') throw new Error(`no ${KEY}`)
    job.report(KEY)
    await reported.promise
    return job.value
  })
  const add = (name: string, more = {}) => jobs.add([name, KEY], { id: `${name}-${KEY}`, key: KEY, ...more })
  await add('done')
  expect(await jobs.result(`done-${KEY}`, { onProgress: () => reported.resolve() })).toEqual(['done', KEY])
  await add('dead')
  await until(async () => (await jobs.dead()).length === 1)
  await worker.close()
  await add('waiting')
  await add('later', { delayMs: 300 * 86_400_000 })
  await jobs.schedule('kept', { cron: '0 0 29 2 *', key: KEY, value: [KEY] })
  await jobs.close()
}

testRequiring('faketime')(
  'the receipts list each place that has the marker, and only their undated entries outlast their dates',
  async () => {
    await using cleanup = new AsyncDisposableStack()
    const { folder } = cleanup.adopt(createScratchFolder('erasure-marker'), ({ remove }) => remove())
    const clock = new AdvanceableProcessClock(join(folder, 'clock'))
    const endpoint = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch: () => new Response(`no ${KEY}`, { status: 500 }),
    })
    cleanup.defer(() => endpoint.stop(true))
    const options = {
      data: join(folder, 'data'),
      flags: ['--archive', `file://${folder}/archive`],
      environment: clock.environment,
    }
    const broker = cleanup.adopt(await BrokerProcess.start(options), (one) => one.kill())

    type Topic = { topic: string; topicId: string }
    const listTopics = async (): Promise<Topic[]> => [
      ...(await broker.call<{ topics: Topic[] }>('GET', '/v1/topics')).topics,
      ...(await broker.call<{ topics: Topic[] }>('GET', '/v1/topics?prefix=__')).topics,
    ]
    /** Names the topics, and the other files, that have the marker. */
    const findInFiles = async (): Promise<string[]> => {
      const topics = await listTopics()
      const paths = (await Promise.all(FORMS.map((form) => findFilesWith(folder, form)))).flat()
      const nameOf = (path: string): string =>
        path.startsWith('archive/') ? 'archive' : (topics.find(({ topicId }) => path.includes(topicId))?.topic ?? path)
      return [...new Set(paths.map((path) => nameOf(relative(folder, path))))].sort()
    }
    const findInResponses = async (): Promise<string[]> => {
      const found: string[] = []
      for (const path of listReadRequests({
        topic: (await listTopics()).map(({ topic }) => topic),
        queue: ['q', 'push', 'jobs'],
        group: SOURCES.map((topic) => `g-${topic}`),
        partition: ['0'],
        offset: ['0', '1'],
        webhook: ['open', 'signed'],
        schedule: ['deleted', 'jobs.kept'],
        id: ['done', 'dead', 'waiting', 'later'].map((name) => `${name}-${KEY}`),
      })) {
        // An error can repeat the id that the request has named.
        const response = await fetch(`${broker.url}/v1/${path}`)
        const text = await response.text()
        if ((response.ok || !hasMarker(path)) && hasMarker(text)) found.push(path)
      }
      return found
    }
    const erase = async (topic: string): Promise<ErasureView> => {
      const { code, out } = await broker.cli('topic', 'erase', topic, '--key', KEY, '--yes', '--wait', '5m', '--json')
      expect([code, JSON.parse(out).state]).toEqual([0, 'complete'])
      return JSON.parse(out)
    }

    for (const topic of ['archived', 'compacted', 'indexed'] as const)
      await plantInTopic(broker, topic, endpoint.url.href)
    await plantInJobQueue(broker)
    const places = [
      '__attempts',
      '__queues',
      '__schedules',
      'archive',
      'archived.push.dead',
      'indexed.progress',
      'jobs.jobs.dead',
    ]
    await until(async () => new Set(await findInFiles()).isSupersetOf(new Set([...places, ...SOURCES])))
    expect(await findInResponses()).toEqual(
      expect.arrayContaining(['topics/archived/queues/push/attempts', `queues/jobs/result?id=done-${KEY}`]),
    )

    const receipts = await Promise.all(SOURCES.map(erase))
    const leftovers = receipts.flatMap(({ topic, leftovers: own }) => own.map((one) => ({ topic, ...one })))
    const isListed = (name: string): boolean =>
      leftovers.some(({ topic, place, message }) =>
        name.startsWith('__')
          ? place === 'internal-topics'
          : place === 'tombstones' && message.startsWith(name === topic ? 'The topic' : `Topic "${name}"`),
      )
    const withTombstones = (path: string): boolean =>
      /^topics\/[^/]+\/(partitions|records|search)/.test(path) && isListed(path.split('/')[1])
    const ofSchedule = ['schedules', 'schedules/jobs.kept']
    expect((await findInFiles()).filter((name) => !isListed(name))).toEqual([])
    expect((await findInResponses()).filter((path) => !withTombstones(path))).toEqual(ofSchedule)
    expect(leftovers.filter(({ goneBy }) => goneBy === null)).toMatchObject([{ topic: 'jobs', place: 'schedules' }])

    // The broker notices a leap within a second. The wait after the last one ends by the last date.
    const lastMs = Math.max(...leftovers.map(({ goneBy }) => goneBy ?? 0)) - SETTLING_MS
    for (
      let aheadS = 0, leftS;
      (leftS = Math.floor((lastMs - Date.now()) / 1_000) - aheadS) > 0;
      await Bun.sleep(2_000)
    ) {
      clock.leap(Math.min(LEAP_S, leftS))
      aheadS += Math.min(LEAP_S, leftS)
    }
    await until(async () => (await findInFiles()).length <= 1)
    const isElsewhere = (path: string): boolean => !path.startsWith('topics/__schedules/')
    expect([await findInFiles(), (await findInResponses()).filter(isElsewhere)]).toEqual([['__schedules'], ofSchedule])
    await broker.call('DELETE', '/v1/schedules/jobs.kept')
    await erase('jobs')
    expect([await findInFiles(), await findInResponses(), hasMarker(broker.output)]).toEqual([[], [], false])
  },
  900_000,
)
