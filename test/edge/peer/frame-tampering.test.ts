// Tests an encrypted channel against a man in the middle who does not know the cluster secret. Any tampering with
// frames must close the channel, and no broker may accept a message that its peer did not send.

import { expect, test } from 'bun:test'
import { connect, createServer, type Socket } from 'node:net'
import { waitForCondition, withPeerNodes } from './peer-rig.ts'
import { TEST_TIMEOUT_MS } from '../../support/test-timeout.ts'

const TEST_MESSAGE = 'a word that is long enough to be told from a sign of life'
/** The mask bit of a WebSocket frame header. Only the dialer masks its frames. */
const MASK_BIT = 0x80

/** Builds an unmasked WebSocket frame, as a server sends it. */
function buildServerFrame(payload: Uint8Array): Buffer {
  const long = payload.length > 125
  const head = long ? [0x82, 126, payload.length >> 8, payload.length & 0xff] : [0x82, payload.length]
  return Buffer.concat([Buffer.from(head), payload])
}

/** Splits one direction of a connection into the HTTP upgrade and the WebSocket frames that follow it. */
class FrameSplitter {
  #rest = Buffer.alloc(0)
  #isUpgraded = false

  #cut(length: number): Buffer {
    const cut = this.#rest.subarray(0, length)
    this.#rest = this.#rest.subarray(length)
    return cut
  }

  /** Yields each complete frame with its unmasked payload. The payload is null for the HTTP upgrade. */
  *take(bytes: Buffer): Iterable<{ readonly whole: Buffer; readonly payload: Buffer | null }> {
    this.#rest = Buffer.concat([this.#rest, bytes])
    if (!this.#isUpgraded) {
      const end = this.#rest.indexOf('\r\n\r\n')
      if (end < 0) return
      this.#isUpgraded = true
      yield { whole: this.#cut(end + 4), payload: null }
    }
    for (;;) {
      if (this.#rest.length < 2) return
      const short = this.#rest[1] & 0x7f
      const lengthBytes = short === 126 ? 2 : short === 127 ? 8 : 0
      if (this.#rest.length < 2 + lengthBytes) return
      const length =
        lengthBytes === 0
          ? short
          : lengthBytes === 2
            ? this.#rest.readUInt16BE(2)
            : Number(this.#rest.readBigUInt64BE(2))
      const maskBytes = (this.#rest[1] & MASK_BIT) === 0 ? 0 : 4
      const start = 2 + lengthBytes + maskBytes
      if (this.#rest.length < start + length) return
      const whole = this.#cut(start + length)
      const payload = Buffer.from(whole.subarray(start))
      if (maskBytes > 0) for (let i = 0; i < length; i++) payload[i] ^= whole[start - 4 + (i % 4)]
      yield { whole, payload }
    }
  }
}

/**
 * Returns the payloads to deliver to the dialer. `said` holds the acceptor's payloads since the attack began, and
 * `back` is the dialer's latest payload.
 */
type Attack = (said: readonly Buffer[], back: Buffer) => readonly Uint8Array[]
const attacks: readonly [name: string, frames: number, attack: Attack][] = [
  ['injected', 1, ([first]) => [first, crypto.getRandomValues(new Uint8Array(first.length))]],
  ['replayed', 1, ([first]) => [first, first]],
  ['reordered', 2, ([first, second]) => [second, first]],
  ['dropped', 2, ([, second]) => [second]],
  ['truncated', 1, ([first]) => [first.subarray(0, -1)]],
  ['reflected', 1, (_, back) => [back]],
]

test.each(attacks)(
  'an encrypted peer channel closes if a frame is %s',
  async (_, count, attack) => {
    await withPeerNodes(async (make) => {
      const sockets: Socket[] = []
      let port = 0
      let isAttacked = false
      const proxy = createServer((client) => {
        const server = connect(port, '127.0.0.1')
        sockets.push(client, server)
        const [asked, answered] = [new FrameSplitter(), new FrameSplitter()]
        const held: Buffer[] = []
        let back: Buffer = Buffer.alloc(40)
        client.on('data', (bytes) => {
          for (const { payload } of asked.take(Buffer.from(bytes))) back = payload ?? back
          server.write(bytes)
        })
        server.on('data', (bytes) => {
          for (const { whole, payload } of answered.take(Buffer.from(bytes))) {
            if (!isAttacked || payload === null || payload.length < TEST_MESSAGE.length) {
              client.write(whole)
              continue
            }
            held.push(payload)
            if (held.length < count) continue
            isAttacked = false
            for (const sent of attack(held, back)) client.write(buildServerFrame(sent))
          }
        })
        for (const [from, to] of [[client, server] as const, [server, client] as const]) {
          from.on('close', () => to.destroy())
          from.on('error', () => to.destroy())
        }
      })
      await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve))
      // This address reaches the local host but is not a loopback address, so the channel is encrypted.
      const address = `http://0.0.0.0:${(proxy.address() as { port: number }).port}`
      const two = make(2, { address })
      port = Number(new URL(two.address).port)
      const one = make(1)
      try {
        one.transport.know(2, address)
        one.start()
        await waitForCondition(() => one.news.includes('up 2') && two.news.includes('up 1'))
        isAttacked = true
        for (let i = 0; i < count; i++) two.text(1, 'bulk', `${TEST_MESSAGE} ${i}`)
        await waitForCondition(() => one.news.includes('down 2'))
        const said = Array.from({ length: count }, (_none, i) => `2: ${TEST_MESSAGE} ${i}`)
        // The dialer may have accepted only authentic messages that preceded the tampered frame.
        expect(said.slice(0, one.texts.length)).toEqual(one.texts)
        await waitForCondition(
          () => one.news.filter((news) => news === 'up 2').length === 2 && two.transport.upCount === 1,
        )
      } finally {
        for (const socket of sockets) socket.destroy()
        proxy.close()
      }
    })
  },
  TEST_TIMEOUT_MS,
)
