// Tests that a broker with stale metadata never serves it as current. A response either reflects every change that any
// broker acknowledged before the request, or is an error. A change whose result the broker has not received is reported
// with an unknown outcome.

import { connect, createServer, type Server, type Socket } from 'node:net'
import { expect, test } from 'bun:test'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { repetitionCount, SKIPS_REPETITIONS } from '../../support/repetitions.ts'

const RESPONSE_TIMEOUT_MS = 20_000
const ROUNDS = repetitionCount(5, 1)

interface JsonResponse {
  readonly status: number
  readonly body: {
    readonly topics?: { topic: string }[]
    readonly code?: string
    readonly outcome?: string
    readonly topic?: string
    readonly caughtUp?: boolean
  }
}

async function sendRequest(cluster: FailoverCluster, id: number, method: string, path: string): Promise<JsonResponse> {
  const init = { method, proxy: '', signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS) }
  const answer = await fetch(cluster.urlOf(id) + path, init)
  return { status: answer.status, body: (await answer.json()) as JsonResponse['body'] }
}

function otherBrokerIds(cluster: FailoverCluster, id: number): number[] {
  return cluster.up.filter((other) => other !== id)
}

function signal(cluster: FailoverCluster, ids: readonly number[], name: NodeJS.Signals): void {
  for (const id of ids) process.kill(cluster.broker(id).pid, name)
}

/** Returns the id of a broker that is not the controller. */
async function findNonController(cluster: FailoverCluster): Promise<number> {
  const controller = await cluster.controller()
  return cluster.up.find((id) => id !== controller)!
}

test('a broker isolated from the quorum responds with 503 or 504 instead of reporting a topic as missing', async () => {
  await FailoverCluster.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/before')
    const alone = await findNonController(cluster)
    expect((await sendRequest(cluster, alone, 'GET', '/v1/topics')).body.topics).toMatchObject([{ topic: 'before' }])
    await cluster.broker(1).call('POST', '/v1/topics/before/partitions/0/leader', { broker: alone })
    const records = '/v1/topics/before/records'
    await pollUntilTrue(
      Date.now() + RESPONSE_TIMEOUT_MS,
      async () => (await sendRequest(cluster, alone, 'GET', records)).body.caughtUp === true,
    )
    signal(cluster, otherBrokerIds(cluster, alone), 'SIGSTOP')
    try {
      const [list, one, other, made, dropped, read, wrote] = await Promise.all([
        sendRequest(cluster, alone, 'GET', '/v1/topics'),
        sendRequest(cluster, alone, 'GET', '/v1/topics/before'),
        sendRequest(cluster, alone, 'GET', '/v1/topics/other'),
        sendRequest(cluster, alone, 'PUT', '/v1/topics/made'),
        sendRequest(cluster, alone, 'DELETE', '/v1/topics/before'),
        sendRequest(cluster, alone, 'GET', '/v1/topics/other/records'),
        sendRequest(cluster, alone, 'POST', '/v1/topics/other/records'),
      ])
      for (const { status, body } of [list, one, other, read]) {
        expect([503, 504]).toContain(status)
        expect(body.outcome).toBe('none')
      }
      // The controller is only paused, so it may still apply the commands that were sent to it.
      for (const { status, body } of [made, dropped, wrote]) {
        expect([503, 504]).toContain(status)
        if (status === 504) expect(body.outcome).toBe('unknown')
      }
      // The broker was the partition leader, but another broker may have taken over, so it must not report `caughtUp`.
      expect(await sendRequest(cluster, alone, 'GET', records)).toMatchObject({
        status: 200,
        body: { caughtUp: false },
      })
    } finally {
      signal(cluster, otherBrokerIds(cluster, alone), 'SIGCONT')
    }
    await pollUntilTrue(
      Date.now() + RESPONSE_TIMEOUT_MS,
      async () => (await sendRequest(cluster, alone, 'GET', '/v1/topics')).status === 200,
    )
  })
})

test('a broker that was paused during topic changes never returns a stale topic list after it resumes', async () => {
  await FailoverCluster.run(3, async (cluster) => {
    const late = await findNonController(cluster)
    const [maker] = otherBrokerIds(cluster, late)
    for (let round = 0; round < ROUNDS; round++) {
      const names = Array.from({ length: 20 }, (_, i) => `t${round}-${String(i).padStart(2, '0')}`)
      signal(cluster, [late], 'SIGSTOP')
      for (const name of names) await cluster.broker(maker).call('PUT', `/v1/topics/${name}`)
      await cluster.broker(maker).call('DELETE', `/v1/topics/${names[0]}`)
      const asked = Promise.all([
        sendRequest(cluster, late, 'GET', '/v1/topics'),
        sendRequest(cluster, late, 'GET', `/v1/topics/${names[19]}`),
        sendRequest(cluster, late, 'GET', `/v1/topics/${names[0]}`),
        sendRequest(cluster, late, 'PUT', `/v1/topics/made-${round}`),
      ])
      signal(cluster, [late], 'SIGCONT')
      const [list, last, deleted, made] = await asked
      const isTold = list.status === 200
      if (isTold) {
        const told = list.body.topics!.map(({ topic }) => topic).filter((topic) => topic.startsWith(`t${round}-`))
        expect(told).toEqual(names.slice(1))
      } else expect([list.status, list.body.outcome]).toEqual([503, 'none'])
      if (last.status !== 200) expect([last.status, last.body.outcome]).toEqual([503, 'none'])
      expect([404, 503]).toContain(deleted.status)
      // A topic whose creation was acknowledged must be visible to the next request.
      if (made.status === 201) {
        expect((await sendRequest(cluster, late, 'GET', `/v1/topics/made-${round}`)).status).toBe(200)
      } else {
        expect(made.body).toMatchObject({ outcome: made.status === 504 ? 'unknown' : 'none' })
        expect([503, 504]).toContain(made.status)
      }
    }
  })
})

// This repeats the previous test with a recreated topic.
test.skipIf(SKIPS_REPETITIONS)(
  'a broker that was paused while a topic was deleted and recreated does not report the topic as missing',
  async () => {
    await FailoverCluster.run(3, async (cluster) => {
      const late = await findNonController(cluster)
      const maker = cluster.broker(otherBrokerIds(cluster, late)[0])
      const records = '/v1/topics/again/records'
      await maker.call('PUT', '/v1/topics/again')
      for (let round = 0; round < ROUNDS; round++) {
        // Open the connections before the pause, so that the broker reads the requests together with the metadata that it
        // missed.
        await Promise.all([1, 2, 3].map(() => sendRequest(cluster, late, 'GET', '/v1/topics/again')))
        signal(cluster, [late], 'SIGSTOP')
        const asked = Promise.all([1, 2, 3].map(() => sendRequest(cluster, late, 'GET', `${records}?wait=200ms`)))
        await maker.call('DELETE', '/v1/topics/again')
        await maker.call('PUT', '/v1/topics/again')
        signal(cluster, [late], 'SIGCONT')
        for (const { status } of await asked) expect([200, 503]).toContain(status)
      }
    })
  },
)

/**
 * A TCP proxy that can drop the frames sent by the target broker. While `isGagged` is set, peer sockets opened after
 * `gagsNew` was set stay open but deliver only responses to forwarded commands.
 */
class FrameDroppingProxy {
  target = 0
  isGagged = false
  /** Sets `isGagged` when a frame to the target contains this text. */
  gagsAt: string | null = null
  gagsNew = false
  readonly #server: Server = createServer((client) => this.#join(client))
  readonly #sockets = new Set<Socket>()

  async listen(): Promise<number> {
    await new Promise<void>((resolve) => this.#server.listen(0, '127.0.0.1', resolve))
    return (this.#server.address() as { port: number }).port
  }

  /** Closes all connections, which forces the peers to reconnect. */
  cutAll(): void {
    for (const socket of this.#sockets) socket.destroy()
    this.#sockets.clear()
  }

  stop(): void {
    this.cutAll()
    this.#server.close()
  }

  #join(client: Socket): void {
    const broker = connect(this.target, '127.0.0.1')
    for (const [one, other] of [
      [client, broker],
      [broker, client],
    ]) {
      this.#sockets.add(one)
      one.on('error', () => {})
      one.on('close', () => other.destroy())
    }
    const { gagsNew } = this
    let isSocket = false
    let unread = Buffer.alloc(0)
    let sent = Buffer.alloc(0)
    client.on('data', (bytes: Buffer) => {
      if (isSocket) sent = Buffer.concat([sent, bytes])
      for (let frame = unmaskFrame(sent); frame !== null; frame = unmaskFrame(sent)) {
        if (this.gagsAt !== null && frame.payload.includes(this.gagsAt)) this.isGagged = true
        sent = sent.subarray(frame.end)
      }
      broker.write(bytes)
    })
    broker.on('data', (bytes: Buffer) => {
      if (!isSocket) {
        isSocket = bytes.includes('HTTP/1.1 101')
        client.write(bytes)
        return
      }
      unread = Buffer.concat([unread, bytes])
      for (let end = parseFrameLength(unread); end > 0 && end <= unread.length; end = parseFrameLength(unread)) {
        const frame = unread.subarray(0, end)
        if (!gagsNew || !this.isGagged || frame.includes('"answer"')) client.write(frame)
        unread = unread.subarray(end)
      }
    })
  }
}

/**
 * Returns the total length of the unmasked WebSocket frame at the start of `bytes`, or 0 if its header is incomplete.
 */
function parseFrameLength(bytes: Buffer): number {
  if (bytes.length < 2) return 0
  const short = bytes[1] & 0x7f
  if (short < 126) return 2 + short
  if (short === 126) return bytes.length < 4 ? 0 : 4 + bytes.readUInt16BE(2)
  return bytes.length < 10 ? 0 : 10 + Number(bytes.readBigUInt64BE(2))
}

/** Returns the payload and the end of the masked frame at the start of `bytes`, or null if it is incomplete. */
function unmaskFrame(bytes: Buffer): { payload: Buffer; end: number } | null {
  const header = Buffer.from(bytes.subarray(0, 10))
  header[1] &= 0x7f
  const length = parseFrameLength(header)
  const end = length + 4
  if (length === 0 || end > bytes.length) return null
  const maskAt = header[1] < 126 ? 2 : header[1] === 126 ? 4 : 10
  return { payload: Buffer.from(bytes.subarray(maskAt + 4, end).map((byte, i) => byte ^ bytes[maskAt + (i % 4)])), end }
}

test.each([
  ['create-topic', 'PUT', 'made', 200],
  ['delete-topic', 'DELETE', 'before', 404],
])(
  'a broker reports an unknown outcome if the controller confirms %s but its metadata never arrives',
  async (command, method, topic, finalStatus) => {
    const cluster = new FailoverCluster()
    const proxy = new FrameDroppingProxy()
    try {
      // The broker with the lower id opens the connection, so the frames of broker 3 are unmasked. Broker 3 starts first
      // and becomes the controller.
      const address = `http://127.0.0.1:${await proxy.listen()}`
      proxy.target = (await cluster.startBroker(3, ['--advertise', address])).port
      await cluster.startBroker(2, ['--join', cluster.urlOf(3)])
      await cluster.settled(1)
      proxy.gagsNew = true
      await cluster.startBroker(1, ['--join', address])
      await cluster.settled(3)
      expect(await cluster.controller()).toBe(3)
      await cluster.broker(1).setUp('PUT', '/v1/topics/before')
      // A broker reads the metadata before it sends a change, and would not send it without a controller.
      proxy.gagsAt = command
      const path = `/v1/topics/${topic}`
      const changing = sendRequest(cluster, 1, method, path)
      await pollUntilTrue(
        Date.now() + RESPONSE_TIMEOUT_MS,
        async () => proxy.isGagged && (await sendRequest(cluster, 2, 'GET', path)).status === finalStatus,
      )
      const [changed, list] = await Promise.all([changing, sendRequest(cluster, 1, 'GET', '/v1/topics')])
      expect([changed.status, changed.body.outcome]).toEqual([504, 'unknown'])
      expect([list.status, list.body.outcome]).toEqual([503, 'none'])
      proxy.gagsAt = null
      proxy.isGagged = false
      proxy.cutAll()
      await pollUntilTrue(
        Date.now() + RESPONSE_TIMEOUT_MS,
        async () => (await sendRequest(cluster, 1, 'GET', path)).status === finalStatus,
      )
    } finally {
      await cluster.end()
      proxy.stop()
    }
  },
)
