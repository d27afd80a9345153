// Soak test of a multi-gigabyte topic that is almost entirely archived. All readers consume it concurrently from the
// first record while more records are appended and archived. The run then checks timestamp lookups, and that an object
// with a flipped bit is reported and not served.

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { buildNumberedValue, FULL_TOPIC_READERS, type TopicReadTarget } from './archive-readers.ts'
import { SeededRandom } from './seeded-random.ts'

export interface ArchiveSoakOptions {
  /** Total size of the record values to produce. */
  readonly bytes: number
  readonly seed: number
  readonly report?: (line: string) => void
}

export interface ArchiveSoakResult {
  readonly records: number
  /** Number of records that existed only in the archive, before and after the read phase. */
  readonly archived: readonly [number, number]
  readonly readers: number
  readonly times: number
}

interface Partition {
  readonly logStartOffset: number
  readonly localStartOffset: number
}

interface Page {
  readonly records: readonly { readonly offset: number; readonly appendedAt: number }[]
}

const TOPIC = 'history'
const PATH = `/v1/topics/${TOPIC}`
const SEGMENT_BYTES = 64 << 20
const RECORDS_PER_REQUEST = 200
const ARCHIVE_TIMEOUT_MS = 1_200_000
const TIMESTAMP_LOOKUPS = 50
const APPEND_EVERY_MS = 100

/** Runs the archive soak test. Throws at the first violation. */
export async function runArchiveSoak({
  bytes,
  seed,
  report = () => {},
}: ArchiveSoakOptions): Promise<ArchiveSoakResult> {
  const scratch = createScratchFolder('archive-soak')
  const archive = join(scratch.folder, 'archive')
  mkdirSync(archive)
  const start = (): Promise<BrokerProcess> =>
    BrokerProcess.start({ data: join(scratch.folder, 'data'), flags: ['--archive', `file://${archive}`] })
  let broker = await start()
  try {
    const config = { archive: 'copy', segmentBytes: SEGMENT_BYTES, retentionBytes: 0 }
    await broker.call('PUT', PATH, { partitions: 1, config })
    const count = await fill(broker, bytes)
    report(`appended ${count} records`)
    const before = await waitUntilArchived(broker, count)
    report(`${before} records exist only in the archive`)
    const whole = { url: broker.url, topic: TOPIC, count, folder: scratch.folder }
    await runAllReaders(broker, whole, report)
    const { localStartOffset: after } = await partitionOf(broker)
    const random = new SeededRandom(seed)
    await lookUpTimes(broker, before, random)
    await broker.stop()
    const object = corruptRandomObject(archive, random)
    broker = await start()
    await checkCorruptionReported(broker, object)
    flipBit(object)
    await verify(broker, 0)
    return {
      records: count,
      archived: [before, after],
      readers: Object.keys(FULL_TOPIC_READERS).length,
      times: TIMESTAMP_LOOKUPS,
    }
  } catch (error) {
    report(broker.output.slice(-2_000))
    throw error
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function fill(broker: BrokerProcess, bytesMin: number): Promise<number> {
  let count = 0
  for (let bytes = 0; bytes < bytesMin; count += RECORDS_PER_REQUEST) bytes += await append(broker, count)
  return count
}

/** Appends one request of records, numbered from `from`, and returns the size of their values in bytes. */
async function append(broker: BrokerProcess, from: number): Promise<number> {
  const body = Array.from(
    { length: RECORDS_PER_REQUEST },
    (_, i) => `${JSON.stringify(buildNumberedValue(from + i))}\n`,
  ).join('')
  const headers = { 'content-type': 'application/x-ndjson' }
  const answer = await fetch(`${broker.url}${PATH}/records`, { method: 'POST', body, headers })
  if (!answer.ok) throw new Error(await answer.text())
  return body.length
}

async function partitionOf(broker: BrokerProcess): Promise<Partition> {
  return (await broker.call<{ partitions: Partition[] }>('GET', PATH)).partitions[0]
}

/** Waits until at most the last two segments are on the broker's disk, and returns the local start offset. */
async function waitUntilArchived(broker: BrokerProcess, count: number): Promise<number> {
  const segmentRecords = SEGMENT_BYTES / JSON.stringify(buildNumberedValue(0)).length
  const isArchived = async (): Promise<boolean> => {
    const { logStartOffset, localStartOffset } = await partitionOf(broker)
    return logStartOffset === 0 && localStartOffset > count - 2 * segmentRecords
  }
  await pollUntilTrue(Date.now() + ARCHIVE_TIMEOUT_MS, isArchived, 500)
  return (await partitionOf(broker)).localStartOffset
}

/**
 * Runs all readers while appending records, so that the boundary between archive and local log moves during the reads.
 */
async function runAllReaders(
  broker: BrokerProcess,
  whole: TopicReadTarget,
  report: (line: string) => void,
): Promise<void> {
  let reading = Object.keys(FULL_TOPIC_READERS).length
  const startedMs = Date.now()
  const appending = async (): Promise<void> => {
    for (let next = whole.count; reading > 0; next += RECORDS_PER_REQUEST) {
      await append(broker, next)
      await Bun.sleep(APPEND_EVERY_MS)
    }
  }
  const reads = Object.entries(FULL_TOPIC_READERS).map(async ([name, read]) => {
    await read(whole).finally(() => reading--)
    report(`${name}: all ${whole.count} records in order, after ${Math.round((Date.now() - startedMs) / 1_000)} s`)
  })
  await Promise.all([...reads, appending()])
}

/** Checks that a timestamp lookup returns the first batch appended at or after that time. */
async function lookUpTimes(broker: BrokerProcess, end: number, random: SeededRandom): Promise<void> {
  const first = async (from: string | number): Promise<Page['records'][number]> =>
    (await broker.call<Page>('GET', `${PATH}/partitions/0/records?limit=1&from=${from}`)).records[0]
  for (let i = 0; i < TIMESTAMP_LOOKUPS; i++) {
    const { offset, appendedAt } = await first(random.between(1, end - 1))
    const found = await first(`@${appendedAt}`)
    const isFirst = found.offset === 0 || (await first(found.offset - 1)).appendedAt < appendedAt
    if (found.appendedAt !== appendedAt || found.offset > offset || !isFirst) {
      throw new Error(
        `a seek to timestamp ${appendedAt} returned offset ${found.offset}, but offset ${offset} was appended at that time`,
      )
    }
  }
}

/** Flips a bit in a random archived object and returns its path. */
function corruptRandomObject(archive: string, random: SeededRandom): string {
  const objects = readdirSync(join(archive, 'topics'), { recursive: true, withFileTypes: true })
  const files = objects.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
  const path = random.pick(files)
  flipBit(path)
  return path
}

function flipBit(path: string): void {
  const bytes = readFileSync(path)
  bytes[bytes.length >> 1] ^= 16
  writeFileSync(path, bytes)
}

async function checkCorruptionReported(broker: BrokerProcess, object: string): Promise<void> {
  const told = await verify(broker, 1)
  if (!told.includes(object.slice(object.indexOf('topics/'))))
    throw new Error(`${object} is corrupt, but the report does not name it: ${told}`)
  let from = Number(/(\d{20})\.[^/]+$/.exec(object)![1])
  for (;;) {
    const answer = await fetch(`${broker.url}${PATH}/partitions/0/batches?from=${from}&maxBytes=8MiB`)
    if (answer.ok) {
      from = Number(answer.headers.get('naru-next-offset'))
      continue
    }
    const { code, offset, nextReadableOffset } = (await answer.json()) as Record<string, number | string>
    if (code !== 'damaged' || offset !== from)
      throw new Error(`${object} is corrupt, but the read at ${from} failed with ${code}`)
    await broker.call('GET', `${PATH}/partitions/0/records?from=${nextReadableOffset}&limit=1`)
    return
  }
}

/**
 * Runs `naru archive verify` and returns its output. Throws unless it reports `damaged` corrupt objects and exits
 * accordingly.
 */
async function verify(broker: BrokerProcess, damaged: number): Promise<string> {
  const command = [binaryPath(), 'archive', 'verify', TOPIC, '--server', broker.url]
  const child = Bun.spawn(command, { stdout: 'pipe', stderr: 'pipe' })
  const told = (await Promise.all([child.stdout, child.stderr].map((stream) => new Response(stream).text()))).join('')
  if (!told.includes(`: ${damaged} missing or corrupt`) || ((await child.exited) === 0) !== (damaged === 0)) {
    throw new Error(`${damaged} objects are corrupt, but naru archive verify printed: ${told}`)
  }
  return told
}
