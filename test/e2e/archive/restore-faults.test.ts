// Tests `naru restore` and `naru archive status` against an in-process S3 mock that paginates, throttles and denies
// requests.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import type { ArchiveStatusView } from '../../../src/edge/frontends/api/archive/index.ts'
import {
  BrokerProcess,
  createScratchFolder,
  pollUntilTrue,
  waitUntil,
  runCliCombined,
} from '../../support/broker-process.ts'
import { waitUntilArchived, fillArchivedTopic, readRecordNumbers } from './archived-topic.ts'

/** Returns an error response for a request, or null to serve it. `key` is empty for a listing. */
type Fault = (key: string) => Response | null

const scratch = createScratchFolder('restore-faults')
const archived = new Map<string, Uint8Array>()
let archivedEnd = 0

beforeAll(async () => {
  await withBroker(archived, null, async (broker) => {
    for (let round = 0; round < 3; round++) {
      await fillArchivedTopic(broker, 't', round * 500, 500)
      await waitUntil(async () => recordKeys(archived).length > round)
    }
    await waitUntilArchived(broker, 't', 0)
    await waitUntil(async () => {
      const [{ unarchived, pending }] = (await broker.call<ArchiveStatusView>('GET', '/v1/archive')).brokers
      archivedEnd = 1_500 - unarchived!.records
      return pending.partitions === 0 && archivedEnd >= 1_250 && archived.has('seen')
    })
  })
})
afterAll(() => scratch.remove())

test('restore follows the continuation token of an empty listing page and retries a 503', async () => {
  let listings = 0
  const throttle: Fault = (key) => (key === '' && ++listings <= 2 ? s3Error(503, 'SlowDown') : null)
  await withBroker(new Map(archived), throttle, async (broker) => {
    expect(await naru(broker, 'restore', '--take-over')).toMatchObject({ code: 0 })
    expect(await readRecordNumbers(broker, 't')).toEqual(Array.from({ length: archivedEnd }, (_, n) => n))
  })
})

test('a restore fails and names the object if it is in cold storage, and skips that object with --accept-data-loss', async () => {
  const objects = new Map(archived)
  const [frozen, second] = recordKeys(objects)
  const glacier: Fault = (key) => (key === frozen ? s3Error(403, 'InvalidObjectState') : null)
  await withBroker(objects, glacier, async (broker) => {
    const failed = await naru(broker, 'restore', '--take-over')
    expect(failed.code).toBe(1)
    for (const part of [frozen, 'InvalidObjectState', '--accept-data-loss']) expect(failed.output).toContain(part)

    const forced = await naru(broker, 'restore', '--take-over', '--accept-data-loss')
    expect(forced).toMatchObject({ code: 0, output: expect.stringContaining(frozen) })
    const first = Number(/\/(\d+)[^/]*$/.exec(second)![1])
    expect(await readRecordNumbers(broker, 't')).toEqual(
      Array.from({ length: archivedEnd - first }, (_, n) => first + n),
    )
    expect(objects.has(frozen)).toBe(true)
  })
})

test('topic metadata and group offsets are archived before any segment is closed, and the archive status counts the unarchived records', async () => {
  const objects = new Map<string, Uint8Array>()
  let topicId = ''
  await withBroker(objects, null, async (broker) => {
    await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
    ;({ topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/t'))
    await broker.call('POST', '/v1/topics/t/records', { records: [{ value: 1 }, { value: 2 }, { value: 3 }] })
    await broker.call('PUT', '/v1/groups/g/offsets', { offsets: [{ topic: 't', partition: 0, nextOffset: 2 }] })
    // Enable archiving last, so that the first metadata backup includes the group. The next one is 50 s later.
    await broker.call('PATCH', '/v1/topics/t', { config: { archive: 'copy' } })
    const hasGroup = (): boolean => [...objects.values()].some((bytes) => Buffer.from(bytes).includes('"group":"g"'))
    await pollUntilTrue(Date.now() + 60_000, async () => objects.has('seen') && hasGroup())
    const [{ unarchived }] = (await broker.call<ArchiveStatusView>('GET', '/v1/archive')).brokers
    expect(unarchived!.records).toBe(3)
    expect(unarchived!.oldestSeconds).toBeGreaterThanOrEqual(1)
    expect((await naru(broker, 'archive', 'status')).output).toMatch(/UNARCHIVED +OLDEST\n.* 3 +\d+ ?s\n/)
  })
  await withBroker(objects, null, async (broker) => {
    expect(await naru(broker, 'restore', '--take-over')).toMatchObject({ code: 0 })
    expect(await broker.call('GET', '/v1/topics/t')).toMatchObject({ topicId })
    expect(await broker.call('GET', '/v1/groups/g/offsets')).toMatchObject({ offsets: [{ nextOffset: 0 }] })
  })
})

function recordKeys(objects: Map<string, Uint8Array>): string[] {
  return [...objects.keys()].filter((key) => key.startsWith('topics/')).sort()
}

async function withBroker(
  objects: Map<string, Uint8Array>,
  fault: Fault | null,
  use: (broker: BrokerProcess) => Promise<void>,
): Promise<void> {
  const s3 = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: (request) => serveS3(request, objects, fault) })
  const broker = await BrokerProcess.start({
    data: join(scratch.folder, crypto.randomUUID()),
    flags: ['--archive', 's3://bucket', '--archive-endpoint', s3.url.origin],
    environment: { AWS_ACCESS_KEY_ID: 'test', AWS_SECRET_ACCESS_KEY: 'test' },
  })
  try {
    await use(broker)
  } finally {
    await broker.kill()
    await s3.stop(true)
  }
}

async function serveS3(request: Request, objects: Map<string, Uint8Array>, fault: Fault | null): Promise<Response> {
  const { pathname, searchParams } = new URL(request.url)
  const key = decodeURIComponent(pathname).replace(/^\/bucket\/?/, '')
  const error = fault?.(key) ?? null
  if (error !== null) return error
  if (key === '') return listPage(objects, searchParams)
  if (request.method === 'PUT') objects.set(key, await request.bytes())
  if (request.method === 'DELETE') objects.delete(key)
  if (request.method !== 'GET') return new Response(null)
  const bytes = objects.get(key)
  if (bytes === undefined) return s3Error(404, 'NoSuchKey')
  const [, first = 0, last = bytes.length] = /(\d+)-(\d+)/.exec(request.headers.get('range') ?? '') ?? []
  return new Response(bytes.slice(Number(first), Number(last) + 1), { status: 206 })
}

/** Every listing starts with an empty truncated page, and later pages hold one key. The S3 API allows both. */
function listPage(objects: Map<string, Uint8Array>, query: URLSearchParams): Response {
  const token = query.get('continuation-token')
  const after = token?.slice('after:'.length) ?? query.get('start-after') ?? ''
  const keys = [...objects.keys()].filter((key) => key.startsWith(query.get('prefix') ?? '') && key > after).sort()
  const page = token === null ? [] : keys.slice(0, 1)
  const isTruncated = token === null || keys.length > 1
  const next = isTruncated ? `<NextContinuationToken>after:${page[0] ?? after}</NextContinuationToken>` : ''
  const contents = page.map((key) => `<Contents><Key>${key}</Key><Size>${objects.get(key)!.length}</Size></Contents>`)
  return xml(
    200,
    `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${next}${contents.join('')}</ListBucketResult>`,
  )
}

function s3Error(status: number, code: string): Response {
  return xml(status, `<Error><Code>${code}</Code><Message>Injected by the test</Message></Error>`)
}

function xml(status: number, body: string): Response {
  return new Response(`<?xml version="1.0"?>${body}`, { status, headers: { 'content-type': 'application/xml' } })
}

function naru(broker: BrokerProcess, ...args: string[]) {
  return runCliCombined(...args, '--server', broker.url)
}
