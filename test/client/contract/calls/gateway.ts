// A proxy that many clients share. Each has its own path prefix, which selects a fault and collects its requests.

import { once } from 'node:events'
import { createServer, type IncomingMessage, request as sendRequest, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

const PAGE = '<html><body><h1>Back soon</h1></body></html>'
/** The ETag is Apache's for a file. Like a broker's, it has three parts. */
const PAGE_HEADERS = { 'content-type': 'text/html', etag: '"1054321-2c-5f3a1b2c"' }
const JSON_HEADERS = { 'content-type': 'application/json' }

interface Passage {
  readonly response: ServerResponse
  /** Lets the broker execute the request, and returns its response. */
  readonly forward: () => Promise<IncomingMessage>
  /** The same request under another URL. */
  readonly movedUrl: string
}

export const FAULTS = {
  page: ({ response }) => response.writeHead(200, PAGE_HEADERS).end(PAGE),
  'JSON page': ({ response }) => response.writeHead(200, JSON_HEADERS).end('{"message":"Back soon"}'),
  'empty 200': ({ response }) => response.writeHead(200, JSON_HEADERS).end(),
  'redirect to a sign-in page': ({ response }) => response.writeHead(302, { location: '/sign-in' }).end(),
  'redirect with 301': ({ response, movedUrl }) => response.writeHead(301, { location: movedUrl }).end(),
  'redirect with 307': ({ response, movedUrl }) => response.writeHead(307, { location: movedUrl }).end(),
  '304': ({ response }) => response.writeHead(304, PAGE_HEADERS).end(),
  '413': ({ response }) => response.writeHead(413, PAGE_HEADERS).end(PAGE),
  async '502'({ response, forward }) {
    ;(await forward()).destroy()
    response.writeHead(502, PAGE_HEADERS).end(PAGE)
  },
  async 'shortened body'({ response, forward }) {
    response.writeHead(200, JSON_HEADERS).end(await readStart(await forward()))
  },
  async 'connection cut in the body'({ response, forward }) {
    const upstream = await forward()
    const start = await readStart(upstream)
    response.writeHead(upstream.statusCode!, upstream.headers).write(start, () => response.socket?.end())
  },
} satisfies Record<string, (passage: Passage) => unknown>
export type Fault = keyof typeof FAULTS

/** What one client sees. */
export class Lane {
  readonly url: string
  /** Meets the first request of each route. */
  fault: Fault | null = null
  /** Removes every response header that begins with `Naru-`. */
  passesOnlyStandardHeaders = false
  /** Refuses every larger body with status 413. */
  bodyBytesMax = Infinity
  /** Returns the `Authorization` header for the broker. */
  authorize = (header: string | undefined): string | undefined => header
  /** The requests of each route, in the order in which the routes were first used. */
  readonly routes = new Map<string, { readonly method: string; readonly hasBody: boolean; count: number }>()
  /** The URLs and bodies of all requests. */
  text = ''

  constructor(url: string) {
    this.url = url
  }
}

export class Gateway {
  readonly #lanes: Lane[] = []
  readonly #brokerUrl: string
  readonly #server = createServer((request, response) => {
    this.#pass(request, response).catch(() => response.destroy())
  })

  private constructor(brokerUrl: string) {
    this.#brokerUrl = brokerUrl
  }

  static async start(brokerUrl: string): Promise<Gateway> {
    const gateway = new Gateway(brokerUrl)
    await once(gateway.#server.listen(0, '127.0.0.1', 1_024), 'listening')
    return gateway
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  openLane(settings: Partial<Lane> = {}): Lane {
    const lane = Object.assign(new Lane(`${this.url}/${this.#lanes.length}`), settings)
    this.#lanes.push(lane)
    return lane
  }

  end(): void {
    this.#server.close().closeAllConnections()
  }

  async #pass(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const body = await buffer(request)
    const [, index, moved, target] = /^\/(\d+)(\/moved)?(\/.*)$/.exec(request.url!) ?? []
    // Like some pages for errors, this one shows the request.
    if (target === undefined)
      return response.writeHead(200, PAGE_HEADERS).end(`${request.url} ${request.headers.authorization} ${PAGE}`)
    const lane = this.#lanes[Number(index)]
    const { host: _, authorization: given, ...headers } = request.headers
    const authorization = lane.authorize(given)
    const forward = async (): Promise<IncomingMessage> => {
      const options = { method: request.method, headers: { ...headers, ...(authorization && { authorization }) } }
      const sending = sendRequest(this.#brokerUrl + target, options).end(body)
      response.once('close', () => response.writableFinished || sending.destroy())
      return (
        await once(
          sending.on('error', () => {}),
          'response',
        )
      )[0] as IncomingMessage
    }
    lane.text += `${target} ${body}\n`
    // The request with which a client asks about a topic has no records.
    const name = `${request.method} ${target.split('?')[0]} ${/^(\{"records":)?\[\]/.test(String(body))}`
    if (moved === undefined && target !== '/healthz') {
      const route = lane.routes.getOrInsert(name, { method: request.method!, hasBody: body.length > 0, count: 0 })
      const passage = { response, forward, movedUrl: `${lane.url}/moved${target}` }
      if (route.count++ === 0 && lane.fault !== null) return FAULTS[lane.fault](passage)
      if (body.length > lane.bodyBytesMax) return FAULTS['413'](passage)
    }
    const upstream = await forward()
    const passed = Object.entries(upstream.headers).filter(
      ([header]) => !(lane.passesOnlyStandardHeaders && header.startsWith('naru-')),
    )
    return upstream
      .on('error', () => response.destroy())
      .pipe(response.writeHead(upstream.statusCode!, Object.fromEntries(passed)))
  }
}

/** Returns less than the whole body. */
async function readStart(upstream: IncomingMessage): Promise<Buffer> {
  const [first] = (await once(upstream, 'data')) as Buffer[]
  upstream.destroy()
  return first.subarray(0, first.length >> 1)
}
