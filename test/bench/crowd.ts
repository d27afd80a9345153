// Loads the broker with everything that an unauthenticated client can accumulate: idle connections, long polls on many
// partitions, stalled uploads, and consumers whose HTTP/2 window stays at 0. Measures single-record produce throughput
// meanwhile, and checks that the broker recovers after the clients disconnect.

import { type BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { LoadGenerator, encodeHttpRequest } from './load.ts'
import { PendingLongPolls } from './parked-polls.ts'
import { BATCH_CONTENT_TYPE, buildBatchOfSize, encodeRawProduceRequest } from './payloads.ts'
import { rssBytes, startBroker } from './servers.ts'

const CONNECT_CONCURRENCY = 200
const TOPICS = 2
const STALLED_BODY_BYTES = 15 << 20
const STALLED_SENT_BYTES = 1 << 20
const READ_BYTES = '8MiB'
const RECOVER_MS_MAX = 60_000
const SETTLE_MS = 1_000
/**
 * The measurement must finish within this time, because the broker closes a connection that is idle for 30 s after a
 * response.
 */
const MEASUREMENT_MS_MAX = 25_000
/** Time allowed for the runtime to return memory to the operating system in the background. */
const RELEASE_MS = 10_000

interface ClientCounts {
  readonly idle: number
  readonly parked: number
  readonly partitions: number
  readonly stalled: number
  readonly windows: number
}

const FULL_RUN_COUNTS: ClientCounts = { idle: 10_000, parked: 5_000, partitions: 2_000, stalled: 64, windows: 256 }
const SHORT_RUN_COUNTS: ClientCounts = { idle: 1_000, parked: 500, partitions: 200, stalled: 16, windows: 32 }

export async function benchStalledClients(short: boolean): Promise<string[]> {
  const sizes = short ? SHORT_RUN_COUNTS : FULL_RUN_COUNTS
  const scratch = createScratchFolder('bench')
  const broker = await startBroker(scratch.folder, ['--body-ms', '60000'])
  try {
    await prepare(broker, sizes)
    const alone = await postsPerSecond(broker)
    const rssAlone = rssBytes(broker.pid)
    const startedMs = performance.now()
    const { gathered, leave, present } = await connectClients(broker, sizes)
    await Bun.sleep(SETTLE_MS)
    const crowded = await postsPerSecond(broker)
    const rssCrowded = rssBytes(broker.pid)
    const budgets = await budgetLines(broker)
    const stayed = `${present()}, ${((performance.now() - startedMs) / 1_000).toFixed(0)} s after the first connection`
    if (performance.now() - startedMs > MEASUREMENT_MS_MAX)
      console.error('crowd      this host is too slow: some connections timed out during the measurement')
    leave()
    let again = 0
    await pollUntilTrue(Date.now() + RECOVER_MS_MAX, async () => (again = await postsPerSecond(broker)) > 0.9 * alone)
    const share = (rate: number): string => `${(rate / 1_000).toFixed(1)} k/s (${(rate / alone).toFixed(2)})`
    const rssLeft = rssBytes(broker.pid)
    await Bun.sleep(RELEASE_MS)
    const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(0)} MB`
    return [
      gathered,
      stayed,
      `produce rate: baseline ${share(alone)}, with stalled clients ${share(crowded)}, after they disconnect ${share(again)}`,
      `RSS: ${megabytes(rssAlone)} baseline, ${megabytes(rssCrowded)} with stalled clients, ${megabytes(rssLeft)} after they disconnect, ` +
        `${megabytes(rssBytes(broker.pid))} ${RELEASE_MS / 1_000} s later`,
      ...budgets,
    ]
  } catch (error) {
    console.error(broker.output)
    throw error
  } finally {
    await broker.kill()
    scratch.remove()
  }
}

async function prepare(broker: BrokerProcess, { partitions }: ClientCounts): Promise<void> {
  for (let t = 0; t < TOPICS; t++) await broker.call('PUT', `/v1/topics/many-${t}`, { partitions: partitions / TOPICS })
  await broker.call('PUT', '/v1/topics/live', { partitions: 1 })
  await broker.call('PUT', '/v1/topics/large', { partitions: 1 })
  const requests = [
    encodeHttpRequest('POST', '/v1/topics/large/partitions/0/batches', buildBatchOfSize(1_000_000), BATCH_CONTENT_TYPE),
  ]
  const filling = await LoadGenerator.open({ port: broker.port, connections: 1, requests })
  await filling.measure(0.5)
  filling.close()
}

async function postsPerSecond(broker: BrokerProcess): Promise<number> {
  const run = await LoadGenerator.open({
    port: broker.port,
    connections: 32,
    requests: [encodeRawProduceRequest('/v1/topics/live/records')],
  })
  try {
    await run.measure(0.5)
    const { requests, seconds } = await run.measure(2)
    return requests / seconds
  } finally {
    run.close()
  }
}

interface ConnectedClients {
  readonly gathered: string
  /** Describes how many clients are still connected. */
  readonly present: () => string
  readonly leave: () => void
}

async function connectClients(broker: BrokerProcess, sizes: ClientCounts): Promise<ConnectedClients> {
  const { port } = broker
  // Send one request, because the broker soon closes a connection that never sends any.
  const idle = await SilentConnections.open(port, sizes.idle, encodeHttpRequest('GET', '/healthz'))
  const each = sizes.partitions / TOPICS
  const parkedAt = (i: number): Uint8Array => {
    const place = i % sizes.partitions
    const path = `/v1/topics/many-${Math.floor(place / each)}/partitions/${place % each}/records`
    return encodeHttpRequest('GET', `${path}?from=latest&wait=60s`)
  }
  const parked = await PendingLongPolls.open(port, parkedAt, sizes.parked)
  const stalled = await SilentConnections.open(port, sizes.stalled, stalledUpload())
  const windows = await SilentConnections.open(port, sizes.windows, closedWindowRead('127.0.0.1'))
  const gathered =
    `${sizes.idle} idle connections, ${sizes.parked} long polls on ${sizes.partitions} partitions, ` +
    `${sizes.stalled} stalled uploads (${stalled.answered} answered immediately), ${sizes.windows} zero-window HTTP/2 readers ` +
    `(${windows.closed} closed immediately)`
  const present = (): string =>
    `still connected: ${idle.present} idle, ${stalled.present} stalled uploads, ${windows.present} zero-window HTTP/2 readers`
  return { gathered, present, leave: () => [idle, parked, stalled, windows].forEach((all) => all.close()) }
}

async function budgetLines(broker: BrokerProcess): Promise<string[]> {
  const text = await (await fetch(`${broker.url}/metrics`, { proxy: '' })).text()
  return text.split('\n').filter((line) => /^(naru_budget_|process_open_fds|process_max_fds)/.test(line))
}

/** Builds an upload request that omits most of its declared body. */
function stalledUpload(): Uint8Array {
  const head =
    `POST /v1/topics/live/records HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/octet-stream\r\n` +
    `content-length: ${STALLED_BODY_BYTES}\r\n\r\n`
  return Buffer.concat([Buffer.from(head), Buffer.alloc(STALLED_SENT_BYTES, 'x')])
}

/** Builds an HTTP/2 (prior knowledge) fetch request with a flow-control window of 0. */
function closedWindowRead(authority: string): Uint8Array {
  const initialWindow = [0x00, 0x04, 0, 0, 0, 0]
  const path = `/v1/topics/large/partitions/0/batches?maxBytes=${READ_BYTES}`
  const literal = (index: number, text: string): number[] => [index, text.length, ...Buffer.from(text)]
  const headers = [0x82, 0x86, ...literal(0x04, path), ...literal(0x01, authority)]
  return Buffer.concat([
    Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
    h2Frame(0x4, 0, 0, initialWindow),
    h2Frame(0x1, 0x5, 1, headers),
  ])
}

function h2Frame(type: number, flags: number, stream: number, payload: readonly number[]): Uint8Array {
  return Uint8Array.from([
    payload.length >> 16,
    (payload.length >> 8) & 255,
    payload.length & 255,
    type,
    flags,
    0,
    0,
    0,
    stream,
    ...payload,
  ])
}

/** A set of connections that each send one message and then stay silent. */
class SilentConnections {
  answered = 0
  closed = 0
  readonly #sockets: Bun.Socket<undefined>[] = []

  static async open(port: number, count: number, said: Uint8Array | null): Promise<SilentConnections> {
    const all = new SilentConnections()
    for (let opened = 0; opened < count; opened += CONNECT_CONCURRENCY)
      await Promise.all(
        Array.from({ length: Math.min(CONNECT_CONCURRENCY, count - opened) }, () => all.#open(port, said)),
      )
    return all
  }

  get present(): number {
    return this.#sockets.length - this.closed
  }

  close(): void {
    for (const socket of this.#sockets) socket.terminate()
  }

  async #open(port: number, said: Uint8Array | null): Promise<void> {
    let left = said
    const say = (socket: Bun.Socket<undefined>): void => {
      if (left === null) return
      const written = socket.write(left)
      left = written < left.length ? left.subarray(written) : null
    }
    const socket = await Bun.connect<undefined>({
      hostname: '127.0.0.1',
      port,
      socket: {
        open: say,
        drain: say,
        data: () => void this.answered++,
        close: () => void this.closed++,
        error: () => {},
      },
    })
    this.#sockets.push(socket)
  }
}
