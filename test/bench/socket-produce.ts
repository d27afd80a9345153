// Compares producing over one WebSocket, with one record per message and many messages in flight, against POST requests
// on as many connections.

import { type BenchContext, createBenchTopic, type BenchResultRow, trimTopic } from './bench-world.ts'
import {
  compareVariants,
  toDeliveryMeasurement,
  type BenchMeasurement,
  medianMeasurement,
  inRoundOrder,
} from './comparison.ts'
import { encodeHttpRequest } from './load.ts'
import { JSON_CONTENT_TYPE, RAW_RECORD_BYTES } from './payloads.ts'
import { encodeClientFrame, upgradeRequest } from './push-load.ts'
import { cpuSeconds, type BenchServer } from './servers.ts'

const IN_FLIGHT = 128
const TRIM_EVERY_MS = 100

export async function benchWebSocketProduce(world: BenchContext): Promise<BenchResultRow[]> {
  const topic = await createBenchTopic(world)
  const record = { value: 'v'.repeat(RAW_RECORD_BYTES - 2) }
  const post = encodeHttpRequest('POST', `/v1/topics/${topic}/records`, JSON.stringify(record), JSON_CONTENT_TYPE)
  const tidy = (): Promise<void> => trimTopic(world, topic)
  const [posts] = await compareVariants(world, [
    { name: 'posts', server: world.broker, connections: IN_FLIGHT, requests: [post], tidy },
  ])
  const frame = encodeClientFrame({ op: 'produce', id: 'p', topic, records: [record] })
  const sides: BenchServer[] = world.beside === null ? [world.broker] : [world.broker, world.beside]
  const slices: BenchMeasurement[][] = sides.map(() => [])
  const sockets: ProducingSocket[] = []
  for (const server of sides) sockets.push(await ProducingSocket.open(server.port, frame))
  const trimming = setInterval(() => void tidy(), TRIM_EVERY_MS)
  try {
    for (const socket of sockets) await socket.run(world.pace.warmSeconds)
    for (let round = 0; round < world.pace.rounds; round++) {
      for (const [i, server] of inRoundOrder(sides, round)) {
        const cpuBefore = cpuSeconds(server.pid)
        const { records, seconds } = await sockets[i].run(world.pace.seconds)
        slices[i].push(toDeliveryMeasurement(records, seconds, cpuSeconds(server.pid) - cpuBefore))
      }
    }
  } finally {
    clearInterval(trimming)
    for (const socket of sockets) socket.close()
  }
  const measured = medianMeasurement(slices[0])
  if (slices.length > 1) measured.beside = medianMeasurement(slices[1])
  const common = { recordsPerRequest: 1, payloadBytes: RAW_RECORD_BYTES }
  return [
    { path: `one JSON record per POST, synced, n=${IN_FLIGHT}`, measured: posts, ...common },
    {
      path: `one JSON record per WebSocket message, ${IN_FLIGHT} in flight`,
      measured,
      ...common,
      against: 'POSTs',
      ratio: measured.requestsPerSecond / posts.requestsPerSecond,
    },
  ]
}

/** A raw socket, upgraded to a WebSocket, that sends a new produce message for each response. */
class ProducingSocket {
  readonly #frame: Buffer
  #socket: Bun.Socket<undefined> | null = null
  #isRunning = false
  #answered = 0
  #inFlight = 0
  #onQuiet: () => void = () => {}
  /** Unparsed bytes of a frame that has arrived only in part. */
  #rest: Buffer = Buffer.alloc(0)
  #skip = 0

  private constructor(frame: Buffer) {
    this.#frame = frame
  }

  static async open(port: number, frame: Buffer): Promise<ProducingSocket> {
    const one = new ProducingSocket(frame)
    await new Promise<void>((resolve, reject) => {
      let isWelcome = false
      void Bun.connect<undefined>({
        hostname: '127.0.0.1',
        port,
        socket: {
          open: (socket) => {
            one.#socket = socket
            socket.write(upgradeRequest(port, '/v1/ws'))
          },
          data: (_, chunk) => {
            if (isWelcome) return one.#take(chunk)
            if (!chunk.includes('"welcome"')) return
            isWelcome = true
            resolve()
          },
          error: (_, error) => reject(error),
        },
      })
    })
    return one
  }

  async run(seconds: number): Promise<{ records: number; seconds: number }> {
    const startedAt = performance.now()
    const before = this.#answered
    const quiet = new Promise<void>((resolve) => (this.#onQuiet = resolve))
    this.#isRunning = true
    this.#send(IN_FLIGHT)
    await Bun.sleep(seconds * 1_000)
    this.#isRunning = false
    await quiet
    return { records: this.#answered - before, seconds: (performance.now() - startedAt) / 1_000 }
  }

  close(): void {
    this.#socket?.end()
  }

  #send(count: number): void {
    this.#inFlight += count
    const bytes = Buffer.concat(Array.from({ length: count }, () => this.#frame))
    if (this.#socket!.write(bytes) !== bytes.length) throw new Error('the socket accepted only part of the write')
  }

  /** Counts the messages in the received bytes. Frames from the broker are not masked. */
  #take(chunk: Buffer): void {
    let bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    let messages = 0
    while (true) {
      const skipped = Math.min(this.#skip, bytes.length)
      bytes = bytes.subarray(skipped)
      this.#skip -= skipped
      if (this.#skip > 0 || bytes.length < 2) break
      const short = bytes[1] & 127
      const headBytes = short < 126 ? 2 : 4
      if (short === 127) throw new Error('unexpected response frame of 64 KiB or more')
      if (bytes.length < headBytes) break
      const length = short < 126 ? short : bytes.readUInt16BE(2)
      if ((bytes[0] & 15) === 1) messages++
      if ((bytes[0] & 15) === 1 && bytes.length > headBytes + 12 && bytes.includes('"op":"error"'))
        throw new Error(bytes.toString('utf8', headBytes, headBytes + length))
      this.#skip = headBytes + length
    }
    this.#rest = bytes
    if (messages === 0) return
    this.#answered += messages
    this.#inFlight -= messages
    if (this.#isRunning) this.#send(messages)
    else if (this.#inFlight === 0) this.#onQuiet()
  }
}
