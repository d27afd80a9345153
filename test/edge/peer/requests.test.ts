// Tests HTTP requests forwarded over peer channels: bodies of any length in both directions, streaming responses, and
// cancellation by either side.

import { expect, test } from 'bun:test'
import { ForwardedRequestChannel } from '../../../src/edge/peer/index.ts'
import { type PeerNode, waitForCondition, withPeerNodes } from './peer-rig.ts'

type Handler = (request: Request) => Response | Promise<Response>

async function withRequestChannels(
  handler: Handler,
  run: (ask: (path: string, init?: RequestInit) => Promise<Response>, two: PeerNode) => Promise<void>,
): Promise<void> {
  await withPeerNodes(async (make) => {
    const two = make(2).start()
    const one = make(1).start()
    const { address } = two
    const lanes = [new ForwardedRequestChannel(one.transport), new ForwardedRequestChannel(two.transport)]
    lanes[1].open(handler)
    one.transport.know(2, address)
    await waitForCondition(() => one.transport.upCount === 1 && two.transport.upCount === 1)
    // A removed broker had the same address.
    one.transport.know(3, address)
    await run((path, init = {}) => lanes[0].fetch(new URL(path, address), init), two)
  })
}

const LARGE_BODY = new Uint8Array(5_500_000).map((_, i) => (i * 7 + (i >> 12)) & 255)
const toChunkedStream = (bytes: Uint8Array): ReadableStream<Uint8Array> =>
  new ReadableStream({
    start(controller) {
      for (let at = 0; at < bytes.length; at += 300_000) controller.enqueue(bytes.slice(at, at + 300_000))
      controller.close()
    },
  })

test('forwards concurrent request and response bodies of any length unchanged', async () => {
  const echo: Handler = async (request) => {
    const headers = { 'x-seen': `${request.method} ${new URL(request.url).pathname} ${request.headers.get('x-name')}` }
    const body = await request.bytes()
    return new Response(body.length === 0 ? null : body, { status: body.length === 0 ? 204 : 201, headers })
  }
  await withRequestChannels(echo, async (ask) => {
    const lengths = [0, 1, 1_000, 1 << 20, (1 << 20) + 1, LARGE_BODY.length]
    const asks = lengths.flatMap((length) => [false, true].map((isStream) => ({ length, isStream })))
    await Promise.all(
      asks.map(async ({ length, isStream }, i) => {
        const bytes = LARGE_BODY.slice(i, i + length)
        const body = isStream ? toChunkedStream(bytes) : bytes
        const init = { method: 'POST', headers: { 'x-name': String(i) }, body, duplex: 'half' } as RequestInit
        const answer = await ask(`/echo/${i}?a=b`, init)
        expect([answer.status, answer.headers.get('x-seen')]).toEqual([
          bytes.length === 0 ? 204 : 201,
          `POST /echo/${i} ${i}`,
        ])
        expect(Buffer.compare(await answer.bytes(), bytes)).toBe(0)
      }),
    )
  })
})

test('streams a forwarded response incrementally and cancels it at the source when the reader cancels', async () => {
  let isCancelled = false
  let written = 0
  const grows: Handler = () =>
    new Response(
      new ReadableStream<Uint8Array>(
        {
          async pull(controller) {
            await Bun.sleep(1)
            controller.enqueue(Buffer.from(`${written++}\n`))
          },
          cancel: () => void (isCancelled = true),
        },
        { highWaterMark: 0 },
      ),
    )
  await withRequestChannels(grows, async (ask) => {
    const reader = (await ask('/follow')).body!.getReader()
    let text = ''
    while (!text.includes('20\n')) text += Buffer.from((await reader.read()).value!).toString()
    expect(text.startsWith('0\n1\n2\n3\n')).toBe(true)
    await reader.cancel()
    await waitForCondition(() => isCancelled)
    // Backpressure keeps the source within a few chunks of the reader.
    expect(written).toBeLessThan(25)
  })
})

test('a forwarded request reports a handler failure, a cancellation and a lost connection as distinct errors', async () => {
  let isAborted = false
  const handler: Handler = async (request) => {
    if (request.url.endsWith('/fails')) throw new Error('no')
    if (request.url.endsWith('/refuses')) return new Response('not today', { status: 403 })
    request.signal.addEventListener('abort', () => void (isAborted = true))
    return new Promise<Response>(() => {})
  }
  await withRequestChannels(handler, async (ask, two) => {
    await expect(ask('/fails')).rejects.toThrow('aborted the response')
    // The handler does not read the body, and the response must not wait for the upload.
    const refused = await ask('/refuses', {
      method: 'POST',
      body: toChunkedStream(LARGE_BODY),
      duplex: 'half',
    } as RequestInit)
    expect([refused.status, await refused.text()]).toEqual([403, 'not today'])
    const abort = new AbortController()
    const waiting = ask('/waits', { signal: abort.signal })
    await Bun.sleep(20)
    abort.abort()
    await expect(waiting).rejects.toThrow('was cancelled')
    await waitForCondition(() => isAborted)
    const lost = ask('/waits').catch(String)
    await Bun.sleep(20)
    two.transport.close()
    expect(await lost).toContain('the connection to node 2 was lost')
    await expect(ask('/x')).rejects.toMatchObject({ code: 'ConnectionRefused' })
  })
})

test('answers a request while 5,000 others wait', async () => {
  const { promise: released, resolve: release } = Promise.withResolvers<void>()
  const handler: Handler = async ({ url }) => {
    if (url.endsWith('/poll')) await released
    return new Response(null, { status: 204 })
  }
  await withRequestChannels(handler, async (ask) => {
    const polls = Array.from({ length: 5_000 }, () => ask('/poll'))
    expect((await ask('/ack')).status).toBe(204)
    release()
    expect((await Promise.all(polls)).every(({ ok }) => ok)).toBe(true)
  })
})

test('sends a response unchanged if its stream reuses the buffer', async () => {
  const buffer = new Uint8Array(1)
  const body = new ReadableStream(
    { pull: (controller) => (++buffer[0] > 3 ? controller.close() : controller.enqueue(buffer)) },
    { highWaterMark: 0 },
  )
  await withRequestChannels(
    () => new Response(body),
    async (ask) => expect([...(await (await ask('/')).bytes())]).toEqual([1, 2, 3]),
  )
})

test('sends the headers of a stream before its first chunk', async () => {
  const { readable, writable } = new TransformStream<Uint8Array>()
  await withRequestChannels(
    () => new Response(readable),
    async (ask) => {
      const text = (await ask('/')).text()
      await new Response('late').body!.pipeTo(writable)
      expect(await text).toBe('late')
    },
  )
})

test('cancels a response that the handler returns after the upload has failed', async () => {
  let isCancelled = false
  const handler: Handler = async (request) => {
    await request.bytes().catch(() => {})
    return new Response(new ReadableStream({ cancel: () => void (isCancelled = true) }))
  }
  await withRequestChannels(handler, async (ask) => {
    const body = new ReadableStream({ pull: (controller) => controller.error(new Error('cut off')) })
    expect(await ask('/', { method: 'POST', body }).catch(String)).toContain('cut off')
    await waitForCondition(() => isCancelled)
  })
})
