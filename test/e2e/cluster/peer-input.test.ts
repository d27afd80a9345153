// Tests malformed messages from an authenticated peer. The broker may close the peer's channel but must not crash.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fc } from '../../fast-check.ts'
import { concatBytes, type TopicId } from '../../../src/core/foundation/base/index.ts'
import { decodeReplicaMessage, encodeReplicaMessage } from '../../../src/core/data/replication/fetch-codec.ts'
import { NEWEST_FEATURE_LEVEL } from '../../../src/core/cluster/metadata/index.ts'
import { systemClock, cryptoRandom } from '../../../src/edge/host/index.ts'
import { dialPeer, exchangePeerIdentities } from '../../../src/edge/peer/dial.ts'
import type { PeerSocket } from '../../../src/edge/peer/socket.ts'
import type { PeerMessageSubject } from '../../../src/core/foundation/ports/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const SECRET = 'a secret of this cluster only'
const WAIT_TIMEOUT_MS = 10_000
const peerDeps = { clock: systemClock, random: cryptoRandom, currentSecrets: () => [SECRET], tls: null }
const DIRECTORY_ID = 'a'.repeat(20)
const encoder = new TextEncoder()

let scratch: ReturnType<typeof createScratchFolder>
let broker: BrokerProcess

beforeEach(async () => {
  scratch = createScratchFolder('peer-input')
  writeFileSync(join(scratch.folder, 'secret'), SECRET, { mode: 0o600 })
  broker = await start()
})

afterEach(async () => {
  await broker.kill()
  scratch.remove()
})

function start(): Promise<BrokerProcess> {
  const flags = ['--node-id', '5', '--cluster-secret-file', join(scratch.folder, 'secret')]
  return BrokerProcess.start({ data: join(scratch.folder, 'data'), flags })
}

/** A scripted peer that opens both channels as node 1 and records whether the broker closed either. */
class ScriptedPeer {
  isClosed = false
  readonly received: string[] = []
  /** The kinds of the replication messages that this peer received. */
  readonly replicated: string[] = []
  readonly #lanes: PeerSocket[] = []

  static async connect(address = 'http://127.0.0.1:9'): Promise<ScriptedPeer> {
    const self = { clusterId: null, nodeId: 1, directoryId: null, address: 'http://127.0.0.1:9' }
    const met = await exchangePeerIdentities(peerDeps, self, broker.url)
    if (met.kind !== 'met') throw new Error(met.refused.reason)
    const peer = new ScriptedPeer()
    const known = { ...self, clusterId: met.peer.clusterId, directoryId: DIRECTORY_ID, address }
    for (const lane of ['control', 'bulk'] as const) {
      await new Promise<void>((resolve) => {
        const socket = dialPeer(peerDeps, known, broker.url, lane, {
          onEstablished: () => resolve(),
          onMessage: (_, subject, bytes) => {
            if (subject === 'forward') peer.received.push(new TextDecoder().decode(bytes))
            if (subject === 'replication') peer.replicated.push(decodeReplicaMessage(bytes).kind)
          },
          onClosed: () => {
            peer.isClosed = true
            resolve()
          },
        })
        peer.#lanes.push(socket)
      })
    }
    return peer
  }

  send(subject: PeerMessageSubject, message: Uint8Array | object): void {
    const bytes = message instanceof Uint8Array ? message : encoder.encode(JSON.stringify(message))
    this.#lanes[0]?.send(subject, [bytes], systemClock.monotonic())
  }

  async answer(id: number): Promise<unknown> {
    let found: unknown
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      const messages = this.received.map((text) => JSON.parse(text) as { id: number; answer: unknown })
      found = messages.find((message) => message.id === id)?.answer
      return found !== undefined
    })
    return found
  }

  close(): void {
    for (const socket of this.#lanes) socket.close({ code: 1000, reason: '' })
  }
}

async function expectBrokerWorks(name: string): Promise<void> {
  await broker.call('PUT', `/v1/topics/${name}`, {})
  await broker.call('POST', `/v1/topics/${name}/records`, { value: name })
  const read = await broker.call<{ records: { value: string }[] }>('GET', `/v1/topics/${name}/records`)
  expect(read.records.map(({ value }) => value)).toEqual([name])
}

async function restart(): Promise<void> {
  expect(await broker.stop()).toBe(0)
  broker = await start()
}

const REGISTER_COMMAND = {
  kind: 'register-broker',
  nodeId: 1,
  incarnationId: 'b'.repeat(20),
  directoryId: DIRECTORY_ID,
  rack: null,
  address: 'http://127.0.0.1:9',
  isCaughtUp: false,
  epochAtLeast: 0,
  featureLevel: NEWEST_FEATURE_LEVEL,
}

test('a broker rejects an invalid peer address in a handshake, and still starts if its peers file contains one', async () => {
  const self = { clusterId: null, nodeId: 9, directoryId: null, address: 'not a url' }
  expect((await exchangePeerIdentities(peerDeps, self, broker.url)).kind).toBe('refused')
  await expectBrokerWorks('one')
  expect(await broker.stop()).toBe(0)
  writeFileSync(join(scratch.folder, 'data/peers'), '{"9":"not a url","3":"ftp://x"}\n')
  broker = await start()
  await expectBrokerWorks('two')
})

test('an invalid forwarded command closes the peer channel, and the broker keeps working before and after a restart', async () => {
  const bad = [
    { kind: 'create-topic' },
    { kind: 'create-topic', name: 7 },
    { kind: 'create-topic', name: 't', config: 'x' },
    { kind: 'alter-topic', name: 't' },
    { kind: 'delete-topic', name: null },
    { kind: 'allocate-producer-ids', count: 2 ** 53 - 2 },
    { kind: 'create-internal-topic', name: 'x' },
    { ...REGISTER_COMMAND, address: 'not a url' },
    { ...REGISTER_COMMAND, nodeId: 5 },
    { ...REGISTER_COMMAND, directoryId: 'c'.repeat(20) },
    { ...REGISTER_COMMAND, epochAtLeast: -1 },
    { ...REGISTER_COMMAND, rack: 5 },
    { kind: 'broker-heartbeat', nodeId: 5, brokerEpoch: 1, isCaughtUp: true, isStopping: true },
  ]
  for (const command of bad) {
    const peer = await ScriptedPeer.connect()
    peer.send('forward', { id: 1, command })
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => peer.isClosed).catch(() => {
      throw new Error(`not closed: ${JSON.stringify(command)}`)
    })
    expect(peer.received.filter((text) => text.includes('"answer"'))).toEqual([])
  }
  expect(broker.output).toContain('peer-message-refused')
  await expectBrokerWorks('one')
  await restart()
  await expectBrokerWorks('two')
})

test('the controller rejects a broker registration that requests an excessively high broker epoch', async () => {
  for (const [i, epochAtLeast] of [2 ** 53 - 2, 2 ** 53 - 1, 2 ** 32, 50_000_000].entries()) {
    const peer = await ScriptedPeer.connect()
    peer.send('forward', { id: i, command: { ...REGISTER_COMMAND, epochAtLeast } })
    expect(await peer.answer(i)).toMatchObject({ kind: 'decided', reply: { kind: 'epoch-out-of-bounds' } })
    peer.close()
  }
  await restart()
  await expectBrokerWorks('one')
})

test('the broker stays live if a peer forwards the controller-only fence-broker command', async () => {
  const peer = await ScriptedPeer.connect()
  const { brokers } = await broker.call<{ brokers: { id: number; state: string }[] }>('GET', '/v1/cluster')
  expect(brokers).toMatchObject([{ id: 5, state: 'live' }])
  for (let brokerEpoch = 1; brokerEpoch < 20; brokerEpoch++) {
    peer.send('forward', { id: brokerEpoch, command: { kind: 'fence-broker', nodeId: 5, brokerEpoch } })
  }
  peer.send('forward', { id: 99, command: { kind: 'look' } })
  expect(await peer.answer(99)).toMatchObject({ kind: 'decided' })
  peer.close()
  await expectBrokerWorks('one')
})

test('a replica fetch with an unregistered broker epoch gets no data, and a truncated fetch closes the channel', async () => {
  await expectBrokerWorks('one')
  const { topicId } = await broker.call<{ topicId: TopicId }>('GET', '/v1/topics/one')
  const place = { topicId, partition: 0, what: 'follows', leaderEpoch: 1, offset: 0, lastEpoch: -1 } as const
  const entries = [{ ...place, startOffset: 0, stateBytes: 0 }]
  const session = { session: 5, number: 1, isFullFetch: true }
  const fetchUnder = (brokerEpoch: number): Uint8Array =>
    concatBytes(encodeReplicaMessage({ kind: 'fetch', ...session, brokerEpoch, entries }))
  const peer = await ScriptedPeer.connect()
  for (const [i, brokerEpoch] of [0, 1, 2, 1_000].entries()) {
    peer.send('replication', fetchUnder(brokerEpoch))
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => peer.replicated.length > i)
  }
  expect(new Set(peer.replicated)).toEqual(new Set(['unknown']))
  peer.send('replication', fetchUnder(1).subarray(0, -3))
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => peer.isClosed)
  await expectBrokerWorks('two')
})

test('random peer messages of every type do not crash the broker', async () => {
  let peer = await ScriptedPeer.connect()
  const subjects = fc.constantFrom<PeerMessageSubject>('raft', 'snapshot', 'forward', 'heartbeat', 'replication')
  const kinds = [
    'create-topic',
    'alter-topic',
    'add-partitions',
    'retire-partition',
    'broker-heartbeat',
    'look',
    'add-voter',
  ]
  const commands = fc.record({
    id: fc.oneof(fc.nat(), fc.jsonValue()),
    command: fc
      .record({
        kind: fc.constantFrom(...kinds),
        rest: fc.dictionary(
          fc.constantFrom(...Object.keys(REGISTER_COMMAND), 'name', 'config', 'partition', 'afterMs', 'count'),
          fc.jsonValue(),
        ),
      })
      .map(({ kind, rest }) => ({ ...rest, kind })),
  })
  const answers = fc.record({ id: fc.nat(), answer: fc.jsonValue() })
  const raft = fc
    .tuple(fc.nat(15), fc.nat(1), fc.uint8Array({ minLength: 8, maxLength: 8 }), fc.uint8Array({ maxLength: 60 }))
    .map(([kind, flag, term, rest]) => {
      const from = encoder.encode(`1.${DIRECTORY_ID}`)
      return new Uint8Array([1, kind, flag, 0, ...term.subarray(0, 4), 0, 0, 0, 0, from.length, ...from, ...rest])
    })
  const message = fc.oneof(commands, answers, raft, fc.uint8Array({ maxLength: 200 }))
  await fc.assert(
    fc.property(subjects, message, async (subject, value) => {
      if (peer.isClosed) peer = await ScriptedPeer.connect()
      peer.send(subject, value)
    }),
    { numRuns: 400 },
  )
  peer.close()
  await expectBrokerWorks('one')
  await restart()
  await expectBrokerWorks('two')
})
