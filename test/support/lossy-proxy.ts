// An HTTP proxy that injects faults. After the broker has processed a request, the proxy can truncate the response or
// close the connection without one. It can also forward a request twice, or replay it much later.

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

export type ProxyFault = 'none' | 'cut' | 'half' | 'twice' | 'late'

interface ProxiedRequest {
  readonly method: string
  readonly path: string
  readonly headers: Record<string, string>
}

/** The number of requests after which a late duplicate is replayed. */
const REPLAY_AFTER_REQUESTS = 7

export class LossyProxy {
  /** The number of times that each fault was injected. */
  readonly done = { none: 0, cut: 0, half: 0, twice: 0, late: 0 }
  readonly #server: Server
  readonly #brokerUrl: () => Promise<string>
  readonly #mischiefFor: (path: string) => ProxyFault
  readonly #late: { passed: ProxiedRequest; left: number }[] = []

  private constructor(brokerUrl: () => Promise<string>, mischiefFor: (path: string) => ProxyFault) {
    this.#brokerUrl = brokerUrl
    this.#mischiefFor = mischiefFor
    this.#server = createServer((request, response) => {
      this.#pass(request, response).catch(() => response.destroy())
    })
  }

  static async start(brokerUrl: () => Promise<string>, mischiefFor: (path: string) => ProxyFault): Promise<LossyProxy> {
    const proxy = new LossyProxy(brokerUrl, mischiefFor)
    await new Promise<void>((resolve) => proxy.#server.listen(0, '127.0.0.1', resolve))
    return proxy
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  stop(): void {
    this.#server.closeAllConnections()
    this.#server.close()
  }

  async #pass(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body: Buffer[] = []
    for await (const chunk of request) body.push(chunk as Buffer)
    const { accept, authorization, 'content-type': type, 'idempotency-key': key } = request.headers
    const headers = {
      ...(accept === undefined ? null : { accept }),
      ...(authorization === undefined ? null : { authorization }),
      ...(type === undefined ? null : { 'content-type': type }),
      ...(key === undefined ? null : { 'idempotency-key': String(key) }),
    }
    const passed = { method: request.method!, path: request.url!, headers }
    const mischief = this.#mischiefFor(passed.path)
    this.done[mischief]++
    if (mischief === 'twice') await this.#send(passed, body)
    if (mischief === 'late') this.#late.push({ passed, left: REPLAY_AFTER_REQUESTS })
    const answer = await this.#send(passed, body)
    await this.#repeatLate()
    if (mischief === 'cut') {
      response.destroy()
      return
    }
    const bytes = Buffer.from(await answer.arrayBuffer())
    const contentType = answer.headers.get('content-type') ?? 'application/octet-stream'
    response.writeHead(answer.status, { 'content-type': contentType, 'content-length': bytes.length })
    if (mischief !== 'half') {
      response.end(bytes)
      return
    }
    response.write(bytes.subarray(0, bytes.length >> 1), () => response.destroy())
  }

  async #send({ method, path, headers }: ProxiedRequest, body: readonly Buffer[]): Promise<Response> {
    const url = (await this.#brokerUrl()) + path
    return fetch(url, { method, headers, ...(body.length === 0 ? null : { body: Buffer.concat(body) }) })
  }

  async #repeatLate(): Promise<void> {
    for (const one of this.#late) one.left--
    while (this.#late[0] !== undefined && this.#late[0].left <= 0) {
      const { passed } = this.#late.shift()!
      await (await this.#send(passed, [])).arrayBuffer()
    }
  }
}
