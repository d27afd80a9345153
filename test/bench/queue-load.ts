// Queue receivers that run a closed loop over raw sockets, each alternating receive and ack or nack requests. Receipts
// are extracted from the response as text, so that the load generator uses less CPU than the broker.

import { encodeHttpRequest } from './load.ts'
import { HttpReplyParser } from './reply-reader.ts'

const RECEIPT = Buffer.from('"receipt":"')
const QUOTE = 34
const JSON_TYPE = { 'content-type': 'application/json' }

export class QueueReceivers {
  readonly #lanes: ReceiverConnection[] = []
  /** Number of records acknowledged since the last call of `measure`. */
  #count = 0
  #isRunning = false
  #busy = 0
  #done: () => void = () => {}
  #fail: (error: Error) => void = () => {}

  /** If `failure` is given, the receivers fail their records with these fields instead of acknowledging them. */
  static async open(
    port: number,
    path: string,
    receivers: number,
    limit: number,
    failure?: object,
  ): Promise<QueueReceivers> {
    const all = new QueueReceivers()
    for (let i = 0; i < receivers; i++) {
      all.#lanes.push(
        await ReceiverConnection.open(
          port,
          path,
          limit,
          (count) => all.#acked(count),
          (error) => all.#fail(error),
        ),
      )
      if (failure !== undefined) all.#lanes[i].failWith(failure)
    }
    return all
  }

  /** Runs the receivers for `seconds` and returns the number of acknowledged records and the elapsed time. */
  async measure(seconds: number): Promise<{ count: number; seconds: number }> {
    this.#count = 0
    this.#isRunning = true
    this.#busy = this.#lanes.length
    const ended = new Promise<void>((resolve, reject) => {
      this.#done = resolve
      this.#fail = reject
    })
    const startedAt = Bun.nanoseconds()
    for (const lane of this.#lanes) lane.receive()
    const stop = setTimeout(() => (this.#isRunning = false), seconds * 1_000)
    await ended.finally(() => clearTimeout(stop))
    return { count: this.#count, seconds: (Bun.nanoseconds() - startedAt) / 1e9 }
  }

  close(): void {
    for (const lane of this.#lanes) lane.close()
  }

  /** Counts acknowledged records. Returns false if the slice has ended. */
  #acked(count: number): boolean {
    this.#count += count
    if (!this.#isRunning && --this.#busy === 0) this.#done()
    return this.#isRunning
  }
}

type OnAcked = (count: number) => boolean
type OnFailed = (error: Error) => void

class ReceiverConnection {
  readonly #path: string
  readonly #receive: Uint8Array
  readonly #onAcked: OnAcked
  readonly #onFailed: OnFailed
  readonly #reply = new HttpReplyParser()
  #socket: Bun.Socket<undefined> | null = null
  #pieces: Uint8Array[] = []
  #pending: Uint8Array | null = null
  /** Number of records in the acknowledge request that is in flight, or 0 during a receive. */
  #acking = 0
  #operation = 'ack'
  /** The start of the request body, up to the receipts. */
  #bodyStart = '{'

  private constructor(path: string, limit: number, onAcked: OnAcked, onFailed: OnFailed) {
    this.#path = path
    this.#receive = encodeHttpRequest('POST', `${path}/receive?wait=10s&limit=${limit}`)
    this.#onAcked = onAcked
    this.#onFailed = onFailed
  }

  static async open(
    port: number,
    path: string,
    limit: number,
    onAcked: OnAcked,
    onFailed: OnFailed,
  ): Promise<ReceiverConnection> {
    const lane = new ReceiverConnection(path, limit, onAcked, onFailed)
    lane.#socket = await Bun.connect<undefined>({
      hostname: '127.0.0.1',
      port,
      socket: {
        binaryType: 'uint8array',
        open: (socket) => void socket.setNoDelay(true),
        data: (_, bytes) => lane.#onData(bytes),
        drain: () => lane.#flush(),
        error: (_, error) => onFailed(error),
      },
    })
    return lane
  }

  failWith(fields: object): void {
    this.#operation = 'nack'
    this.#bodyStart = `${JSON.stringify(fields).slice(0, -1)},`
  }

  receive(): void {
    this.#acking = 0
    this.#send(this.#receive)
  }

  close(): void {
    this.#socket?.end()
  }

  #send(bytes: Uint8Array): void {
    this.#pending = bytes
    this.#flush()
  }

  #flush(): void {
    const pending = this.#pending
    if (pending === null) return
    const written = this.#socket!.write(pending)
    if (written < 0) return this.#onFailed(new Error('the broker closed a connection during a write'))
    this.#pending = written < pending.length ? pending.subarray(written) : null
  }

  #onData(bytes: Uint8Array): void {
    if (this.#acking === 0) this.#pieces.push(bytes.slice())
    if (!this.#reply.take(bytes)) return
    const { status } = this.#reply
    if (status !== 200) return this.#onFailed(new Error(`status ${status}: ${Buffer.from(bytes).toString()}`))
    if (this.#acking > 0) {
      if (this.#onAcked(this.#acking)) this.receive()
      return
    }
    const receipts = extractReceipts(Buffer.concat(this.#pieces))
    this.#pieces = []
    if (receipts.length === 0) return this.#onFailed(new Error('nothing was received: the queue is empty'))
    this.#acking = receipts.length
    this.#send(
      encodeHttpRequest(
        'POST',
        `${this.#path}/${this.#operation}`,
        `${this.#bodyStart}"receipts":["${receipts.join('","')}"]}`,
        JSON_TYPE,
      ),
    )
  }
}

function extractReceipts(answer: Buffer): string[] {
  const receipts: string[] = []
  for (let at = answer.indexOf(RECEIPT); at >= 0; at = answer.indexOf(RECEIPT, at)) {
    const start = at + RECEIPT.length
    at = answer.indexOf(QUOTE, start)
    receipts.push(answer.toString('latin1', start, at))
  }
  return receipts
}
