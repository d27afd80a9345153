// Records the examples of the API reference from running brokers. Ids and times differ in every run, so an earlier
// recording is kept unless its fields have changed.

import { randomFillSync } from 'node:crypto'
import { generateApiKey, parseApiKey } from '../../../../src/edge/auth/index.ts'
import { startInProcessTarget } from '../../../../test/conformance/target.ts'
import { createScratchFolder } from '../../../../test/support/broker-process.ts'
import { ClusterProcesses } from '../../../../test/support/cluster.ts'
import { buildExecutable } from '../../../build.ts'
import { CLUSTER_REQUESTS, WRITTEN_EXAMPLES } from './cluster-requests.ts'
import { ExampleSession, missingFields, type OperationExample } from './example-session.ts'
import { readRecordings, writeRecordings } from './recordings.ts'
import { STANDALONE_REQUESTS } from './standalone-requests.ts'

type Paths = ConstructorParameters<typeof ExampleSession>[0]
type Recording = [operationId: string, example: OperationExample]

const RETRY_TIMEOUT_MS = 30_000
const RETRY_INTERVAL_MS = 200
const SECRET = /(naru_[a-z0-9]{12}_|naruhook_|nt1\.|whsec_)[\w.+/=-]+/g

/** Records the operations that have no example yet, those whose fields have changed, and those in `forcedIds`. */
export async function recordExamples(paths: Paths, forcedIds: readonly string[]): Promise<void> {
  const earlier = readRecordings()
  const examples = new Map<string, OperationExample>()
  for (const [id, example] of [...(await recordStandalone(paths)), ...(await recordCluster(paths))]) {
    const recorded = JSON.parse(JSON.stringify(abridge(id, example)).replace(SECRET, '$1…')) as OperationExample
    const kept = forcedIds.includes(id) ? undefined : earlier[id]
    examples.set(id, kept !== undefined && hasSameFields(kept, recorded) ? kept : recorded)
  }
  writeRecordings(new Map([...examples, ...Object.entries(WRITTEN_EXAMPLES)]))
}

function hasSameFields(one: OperationExample, other: OperationExample): boolean {
  return (
    one.status === other.status && [...missingFields('', one, other), ...missingFields('', other, one)].length === 0
  )
}

/** Shortens the responses that list every metric, limit, setting or series. */
function abridge(id: string, example: OperationExample): OperationExample {
  if (id === 'getMetrics') {
    const lines = (example.response as string).split('\n').filter((line) => line.includes('naru_build_info'))
    return { ...example, response: `${lines.join('\n')}\n` }
  }
  if (id === 'getLimits') {
    const entries = Object.entries(example.response as object).filter(([name]) => /^(batch|record)/.test(name))
    return { ...example, response: Object.fromEntries(entries) }
  }
  if (id !== 'getSettings' && id !== 'getStats' && id !== 'getLimitUsage') return example
  const shorten = (name: string, value: unknown): unknown => {
    if (name === 'settings' || name === 'brokers' || name === 'usage') return (value as unknown[]).slice(0, 1)
    return name === 'series' ? { memoryBytes: (value as { memoryBytes: number[] }).memoryBytes.slice(-2) } : value
  }
  return JSON.parse(JSON.stringify(example, shorten)) as OperationExample
}

async function recordStandalone(paths: Paths): Promise<Recording[]> {
  const key = generateApiKey(randomFillSync)
  const broker = await startInProcessTarget(parseApiKey(key))
  try {
    const session = new ExampleSession(paths, (path, init) => broker.fetch(path, init), key)
    const recordings: Recording[] = []
    for (const [id, request] of Object.entries(STANDALONE_REQUESTS))
      recordings.push([id, await session.send(id, request)])
    return recordings
  } finally {
    await broker.stop()
  }
}

async function recordCluster(paths: Paths): Promise<Recording[]> {
  process.env['NARU_BINARY'] ??= await buildExecutable()
  const archive = createScratchFolder('archive')
  const recordings: Recording[] = []
  const record = async (cluster: ClusterProcesses): Promise<void> => {
    const session = new ExampleSession(paths, (path, init) => fetch(cluster.urlOf(1) + path, init))
    for (const [id, request] of Object.entries(CLUSTER_REQUESTS)) {
      await request.arrange?.(cluster)
      const text = JSON.stringify(await retry(() => session.send(id, request)))
      let portable = text.replaceAll(cluster.folder, '/var/lib/naru').replaceAll(archive.folder, '/mnt/archive')
      for (const broker of cluster.up)
        portable = portable.replaceAll(cluster.urlOf(broker), `http://naru-${broker}:7070`)
      recordings.push([id, JSON.parse(portable.replaceAll('-dirty', '')) as OperationExample])
    }
  }
  await ClusterProcesses.run(3, record, ['--archive', `file://${archive.folder}`]).finally(archive.remove)
  return recordings
}

/** Repeats a request that the cluster refuses until an earlier change has taken effect. */
async function retry(send: () => Promise<OperationExample>): Promise<OperationExample> {
  const deadline = Date.now() + RETRY_TIMEOUT_MS
  for (;;) {
    try {
      return await send()
    } catch (error) {
      if (Date.now() > deadline) throw error
      await Bun.sleep(RETRY_INTERVAL_MS)
    }
  }
}
