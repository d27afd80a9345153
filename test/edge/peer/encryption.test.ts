// Tests encrypted peer channels. A man in the middle can disconnect two brokers but cannot read or alter their
// messages.

import { expect, test } from 'bun:test'
import { connect, createServer, type Socket } from 'node:net'
import { fc } from '../../fast-check.ts'
import { AcceptorHandshake, DialerHandshake, type HandshakeStep } from '../../../src/edge/peer/trust/handshake.ts'
import { EphemeralKeyExchange, type FrameCipher } from '../../../src/edge/peer/trust/frame-cipher.ts'
import { waitForCondition, withPeerNodes } from './peer-rig.ts'

const SECRET = 'correct horse battery staple'
const identity = (nodeId: number) => ({
  clusterId: 'c',
  nodeId,
  directoryId: `folder-${nodeId}`,
  address: `http://broker-${nodeId}`,
})
const createAcceptor = (secrets: readonly string[] = [SECRET]): AcceptorHandshake =>
  new AcceptorHandshake(
    {
      self: identity(2),
      secrets,
      isExposed: true,
      validateHello: () => null,
      peers: () => [{ nodeId: 3, address: 'http://broker-3' }],
    },
    'b'.repeat(64),
  )
const createDialer = (secret = SECRET): DialerHandshake =>
  new DialerHandshake(identity(1), [secret], 'bulk', 'a'.repeat(64), new EphemeralKeyExchange())

/**
 * Runs a handshake and returns its final step and the negotiated ciphers. `change` can tamper with each message in
 * transit.
 */
function runHandshake(
  one: DialerHandshake,
  other: AcceptorHandshake,
  change = (_step: number, text: string): string => text,
) {
  let step: HandshakeStep = { kind: 'send', text: one.hello }
  const seals: (FrameCipher | null)[] = []
  for (let at = 0; ; at++) {
    if (step.kind === 'done') seals.push(step.seal)
    const text: string | null = step.kind === 'refuse' ? null : step.text
    if (text === null) return { step, seals }
    step = (at % 2 === 0 ? other : one).receive(change(at, text))
  }
}

function createCipherPair(): [FrameCipher, FrameCipher] {
  const { seals } = runHandshake(createDialer(), createAcceptor())
  return [seals[0]!, seals[1]!]
}

test('both sides of a handshake derive the same keys, which are unique to that channel', () => {
  const { step, seals } = runHandshake(createDialer(), createAcceptor())
  expect(step).toMatchObject({ kind: 'done', peers: [{ nodeId: 3 }] })
  const [acceptor, dialer] = seals as [FrameCipher, FrameCipher]
  const text = Buffer.from('a record')
  expect(dialer.decrypt(acceptor.encrypt(text))).toEqual(text)
  expect(acceptor.decrypt(dialer.encrypt(text))).toEqual(text)
  expect(createCipherPair()[1].decrypt(acceptor.encrypt(text))).toBeNull()
})

test('brokers with the old and the new secret can connect during secret rotation', () => {
  const next = 'another horse, another staple'
  expect(runHandshake(createDialer(SECRET), createAcceptor([next, SECRET])).step.kind).toBe('done')
  expect(runHandshake(createDialer(next), createAcceptor([SECRET, next])).step.kind).toBe('done')
  expect(runHandshake(createDialer(next), createAcceptor()).step).toMatchObject({
    kind: 'refuse',
    refused: { code: 4401 },
  })
})

test('a handshake fails if the key exchange is stripped or a message is altered', async () => {
  const without = (_: number, text: string): string => text.replace(/,"key":"[^"]+"/, '')
  expect(runHandshake(createDialer(), createAcceptor(), without).step).toMatchObject({
    kind: 'refuse',
    refused: { code: 4495 },
  })
  expect(
    runHandshake(new DialerHandshake(identity(1), [SECRET], 'bulk', 'a'.repeat(64)), createAcceptor()).step.kind,
  ).toBe('refuse')
  await fc.assert(
    fc.property(fc.nat(4), fc.nat(), (step, at) => {
      // Skip the dialer's last message, which only signals readiness after both proofs are verified.
      fc.pre(step !== 4)
      const flip = (now: number, text: string): string => {
        const i = at % text.length
        return now !== step ? text : text.slice(0, i) + (text[i] === '1' ? '2' : '1') + text.slice(i + 1)
      }
      expect(runHandshake(createDialer(), createAcceptor(), flip).step.kind).toBe('refuse')
    }),
    { numRuns: 100 },
  )
})

test('decryption rejects frames that are altered, forged, replayed, reordered, dropped, truncated or reflected', async () => {
  const text = (i: number): Buffer => Buffer.from(`frame ${i}`)
  const attacks: readonly [name: string, attack: (frames: Uint8Array[], back: Uint8Array) => Uint8Array[]][] = [
    ['changed', ([first]) => [first.map((byte, i) => (i === 3 ? byte ^ 1 : byte))]],
    ['made up', () => [new Uint8Array(40)]],
    ['empty', () => [new Uint8Array(0)]],
    ['repeated', ([first]) => [first, first]],
    ['swapped', ([first, second]) => [second, first]],
    ['left out', ([first, , third]) => [first, third]],
    ['cut', ([first]) => [first.subarray(0, -1)]],
    ['sent back', (_, back) => [back]],
  ]
  for (const [name, attack] of attacks) {
    const [one, other] = createCipherPair()
    const sent = attack(
      [0, 1, 2].map((i) => one.encrypt(text(i))),
      other.encrypt(text(0)),
    )
    expect([name, sent.map((frame) => other.decrypt(frame)).includes(null)]).toEqual([name, true])
  }
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 64 }), (bytes) => {
      expect(createCipherPair()[0].decrypt(bytes)).toBeNull()
    }),
    { numRuns: 100 },
  )
})

test('a man in the middle sees no plaintext, and an altered byte closes the channel without delivering the message', async () => {
  await withPeerNodes(async (make) => {
    const heard: Buffer[] = []
    let flips = 0
    const sockets: Socket[] = []
    let port = 0
    const proxy = createServer((client) => {
      const server = connect(port, '127.0.0.1')
      sockets.push(client, server)
      for (const [from, to] of [[client, server] as const, [server, client] as const]) {
        from.on('data', (bytes: Buffer) => {
          if (from === server) heard.push(Buffer.from(bytes))
          // Leave the WebSocket header intact, so that the frame still parses.
          if (flips > 0 && bytes.length > 60) {
            flips--
            bytes[bytes.length - 20] ^= 1
          }
          to.write(bytes)
        })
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
      for (let i = 0; i < 50; i++) expect(two.text(1, 'bulk', `an open word ${i}`)).toBe(true)
      await waitForCondition(() => one.texts.length === 50)
      expect(one.texts).toEqual(Array.from({ length: 50 }, (_, i) => `2: an open word ${i}`))
      const wire = Buffer.concat(heard).toString('latin1')
      expect([wire.includes('"kind":"challenge"'), wire.includes('an open word')]).toEqual([true, false])
      flips = 1
      two.text(1, 'bulk', 'a word that is changed on its way'.repeat(3))
      await waitForCondition(() => one.news.includes('down 2'))
      await waitForCondition(
        () => one.news.filter((news) => news === 'up 2').length === 2 && two.transport.upCount === 1,
      )
      expect(one.texts).toHaveLength(50)
      two.text(1, 'bulk', 'again')
      await waitForCondition(() => one.texts.at(-1) === '2: again')
    } finally {
      for (const socket of sockets) socket.destroy()
      proxy.close()
    }
  })
})
