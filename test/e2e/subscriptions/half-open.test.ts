// Tests that the broker detects a half-open connection, on which the client sends nothing and does not respond to
// pings.

import { afterAll, expect, test } from 'bun:test'
import { NO_PEER_NETWORK } from '../../../src/core/foundation/ports/index.ts'
import { createCoordinatorClients } from '../../../src/edge/operations/index.ts'
import { Broker } from '../../../src/core/broker/index.ts'
import { type AuthenticatedCaller, RequestAuthenticator } from '../../../src/edge/auth/index.ts'
import { systemClock, bunCodec, FileSystemDisk, cryptoRandom } from '../../../src/edge/host/index.ts'
import { MetricsRegistry } from '../../../src/edge/metrics/index.ts'
import { SubscriptionServer } from '../../../src/edge/frontends/subscriptions/index.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { WebSocketOpcode, RawWebSocketClient } from './raw-frames.ts'
import { UNLIMITED_HOST } from '../../support/unlimited-host.ts'

const scratch = createScratchFolder('half-open')
const silentEvents = { info: () => {}, warn: () => {}, error: () => {} }
const meter = new MetricsRegistry()
const broker = await Broker.start({
  disk: new FileSystemDisk(scratch.folder),
  clock: systemClock,
  random: cryptoRandom,
  codec: bunCodec,
  meter,
  events: silentEvents,
  settings: {
    autoCreateTopics: true,
    topicDefaults: { partitions: 1, replicationFactor: 3, config: {} },
    foreignFiles: [],
  },
  halt: (why) => {
    throw new Error(why)
  },
})
// The `idleS` value below is the shortest idle timeout that Bun supports.
const gate = new RequestAuthenticator(broker, systemClock, null)
const anonymousCaller = gate.authenticate(undefined) as AuthenticatedCaller
const subscriptions = new SubscriptionServer({
  host: UNLIMITED_HOST,
  broker,
  gate,
  coordinators: createCoordinatorClients(broker, NO_PEER_NETWORK, systemClock, () => {}),
  clock: systemClock,
  meter,
  events: silentEvents,
  nodeId: 1,
  connectionsMax: 10,
  slowMs: 60_000,
  heartbeatMs: 60_000,
  idleS: 8,
})
const server = Bun.serve({
  port: 0,
  fetch: (request, self) =>
    subscriptions.upgrade(request, anonymousCaller, undefined, self) === null ? undefined : new Response('no'),
  websocket: subscriptions.websocket,
})

afterAll(async () => {
  await server.stop(true)
  await broker.close()
  scratch.remove()
})

test('the WebSocket server pings an idle WebSocket, closes it if no pong arrives, and keeps a responsive one open', async () => {
  await broker.submit({ kind: 'create-topic', name: 't', isAuto: false })
  const [dead, alive] = await Promise.all([
    RawWebSocketClient.open(server.port!),
    RawWebSocketClient.open(server.port!),
  ])
  for (const raw of [dead, alive]) raw.say({ op: 'subscribe', id: 's', topics: ['t'] })
  let answered = 0
  const answering = setInterval(() => {
    for (const { opcode, payload } of alive.frames.splice(0)) {
      if (opcode !== WebSocketOpcode.ping) continue
      alive.send(WebSocketOpcode.pong, payload)
      answered++
    }
  }, 100)
  await pollUntilTrue(Date.now() + 30_000, async () => dead.hasEnded, 100)
  await pollUntilTrue(Date.now() + 30_000, async () => answered >= 2, 100)
  clearInterval(answering)
  expect(dead.frames.some(({ opcode }) => opcode === WebSocketOpcode.ping)).toBe(true)
  expect(alive.hasEnded).toBe(false)
  await pollUntilTrue(Date.now() + 30_000, async () => broker.status.waiters === 1)
  alive.end()
  await pollUntilTrue(Date.now() + 30_000, async () => broker.status.waiters === 0)
})
