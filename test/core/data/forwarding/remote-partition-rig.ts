// Test harness with two brokers and no cluster: a complete broker that leads, and only the parts of a second broker
// that access remote partitions. The channels between them run on virtual time and can delay, drop and duplicate
// messages.

import { drainMicrotasks } from 'bun:jsc'
import { concatBytes, limits, memoryBudgetsFor } from '../../../../src/core/foundation/base/index.ts'
import { AppendSendWindows } from '../../../../src/core/data/forwarding/append-windows.ts'
import {
  RemoteAppendStream,
  type RemoteAppendStreamOptions,
} from '../../../../src/core/data/forwarding/remote-append-stream.ts'
import { LeaderLocator } from '../../../../src/core/data/forwarding/locator.ts'
import { PeerDataTransport } from '../../../../src/core/data/forwarding/peer-data-transport.ts'
import { PeerRequestHandler } from '../../../../src/core/broker/peer-request-handler.ts'
import { RemoteFetchManager } from '../../../../src/core/data/forwarding/remote-fetch-manager.ts'
import { RemotePartitionAdmin } from '../../../../src/core/data/forwarding/remote-partition-admin.ts'
import { FetchWaitManager } from '../../../../src/core/data/contracts/fetch-wait-manager.ts'
import { FetchService } from '../../../../src/core/data/fetch/fetch-service.ts'
import { TopicRoutingTable } from '../../../../src/core/data/replicas/routing.ts'
import type { TopicRouter } from '../../../../src/core/data/replicas/topic-router.ts'
import { type BrokerComponents, startBrokerComponents } from '../../../../src/core/broker/start.ts'
import type { ClusterImage, TopicImage } from '../../../../src/core/cluster/metadata/index.ts'
import { Timers } from '../../../../src/core/foundation/timers/index.ts'
import {
  type PeerChannelName,
  type PeerListener,
  BACKLOG_MESSAGE_BYTES,
  InvalidPeerMessageError,
  type PeerNetwork,
  type PeerMessageSubject,
} from '../../../../src/core/foundation/ports/index.ts'
import {
  BatchBuilder,
  type BatchHeaderOptions,
  RecordAttribute,
  RecordFieldSpans,
} from '../../../../src/core/storage/record/index.ts'
import type { BrokerSettings } from '../../../../src/core/broker/index.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { SimClock } from '../../../sim/clock.ts'
import { SimDisk } from '../../../sim/disk.ts'
import { SimRandom } from '../../../sim/random.ts'
import { decodeBatchRecords } from '../../../support/broker-rig.ts'
import { PeerCommandRegistry } from '../../../../src/core/services/coordinator/index.ts'
import { GROUP_PROTOCOL } from '../../../../src/core/services/groups/index.ts'
import { createRetrier } from '../../../support/leader-retrier.ts'

const LEADER_ID = 1
const REQUESTER_ID = 2
const encoder = new TextEncoder()

/**
 * A simulated link with one channel in each direction. It delivers complete messages in order, and loses those in
 * flight if it breaks.
 */
export class SimulatedPeerLink {
  delayMs: () => number = () => 1
  /** Returns how many times the next message is delivered: 0 drops it and 2 duplicates it. */
  copies: () => number = () => 1
  isUp = true
  readonly refused: string[] = []
  readonly sent: { from: number; bytes: Uint8Array }[] = []
  readonly #clock: SimClock
  readonly #listeners = new Map<number, PeerListener>()
  readonly #lastAt = new Map<number, number>()
  readonly #backlogSeenAt = new Map<number, number>()
  #life = 0

  constructor(clock: SimClock) {
    this.#clock = clock
  }

  end(nodeId: number): PeerNetwork {
    return {
      isCongested: () => false,
      msSinceBacklog: () => this.#clock.monotonic() - (this.#backlogSeenAt.get(nodeId) ?? -Infinity),
      refusesConnections: () => Promise.resolve(false),
      send: (
        to: number,
        _lane: PeerChannelName,
        _subject: PeerMessageSubject,
        parts: readonly Uint8Array[],
      ): boolean => {
        if (!this.isUp) return false
        const bytes = concatBytes(parts)
        this.sent.push({ from: nodeId, bytes })
        this.#noteMessage(nodeId, bytes)
        for (let copy = this.copies(); copy > 0; copy--) this.#carry(nodeId, to, bytes.slice())
        return true
      },
      listen: (_subject: PeerMessageSubject, listener: PeerListener): void => {
        this.#listeners.set(nodeId, listener)
        for (const other of [LEADER_ID, REQUESTER_ID])
          if (other !== nodeId) listener.onUp?.({ nodeId: other, directoryId: 'd' })
      },
    }
  }

  /** Delivers raw bytes immediately, as a faulty peer might send them. */
  inject(from: number, to: number, bytes: Uint8Array): void {
    this.#deliver(from, to, bytes)
  }

  cut(): void {
    if (!this.isUp) return
    this.isUp = false
    this.#life++
    this.#backlogSeenAt.clear()
    for (const [nodeId, listener] of this.#listeners)
      listener.onDown?.({ nodeId: LEADER_ID + REQUESTER_ID - nodeId, directoryId: 'd' })
  }

  heal(): void {
    if (this.isUp) return
    this.isUp = true
    for (const [nodeId, listener] of this.#listeners)
      listener.onUp?.({ nodeId: LEADER_ID + REQUESTER_ID - nodeId, directoryId: 'd' })
  }

  #carry(from: number, to: number, bytes: Uint8Array): void {
    const life = this.#life
    const now = this.#clock.monotonic()
    const at = Math.max(now + this.delayMs(), this.#lastAt.get(from) ?? 0)
    this.#lastAt.set(from, at)
    this.#clock.after(at - now, () => {
      if (life === this.#life) this.#deliver(from, to, bytes)
    })
  }

  #noteMessage(nodeId: number, bytes: Uint8Array): void {
    if (bytes.length >= BACKLOG_MESSAGE_BYTES) this.#backlogSeenAt.set(nodeId, this.#clock.monotonic())
  }

  #deliver(from: number, to: number, bytes: Uint8Array): void {
    this.#noteMessage(to, bytes)
    try {
      void this.#listeners.get(to)!.onMessage({ nodeId: from, directoryId: 'd' }, bytes)
    } catch (error) {
      if (!(error instanceof InvalidPeerMessageError)) throw error
      this.refused.push(error.message)
      this.cut()
    }
  }
}

export class RemotePartitionRig {
  readonly clock = new SimClock()
  readonly wire: SimulatedPeerLink
  readonly leader: BrokerComponents
  readonly served: PeerRequestHandler
  readonly leaderPeers: PeerDataTransport
  readonly peers: PeerDataTransport
  readonly reads: RemoteFetchManager
  readonly waiting: FetchWaitManager
  readonly fetchPath: FetchService
  readonly failures: unknown[] = []
  /** The leader in the metadata of the requesting broker. Null if there is no leader. */
  leaderId: number | null = LEADER_ID
  readonly #pipes: ConstructorParameters<typeof RemoteAppendStream>[0]
  readonly #locator: LeaderLocator

  constructor(seed = 1, settings: Partial<BrokerSettings> = {}, placeReadBytesMax = limits.PLACE_READ_BYTES_MAX) {
    const { clock } = this
    this.wire = new SimulatedPeerLink(clock)
    const quiet = { info: () => {}, warn: () => {}, error: () => {} }
    this.leader = clock.run(
      startBrokerComponents({
        disk: new SimDisk(clock, {}),
        clock,
        random: new SimRandom(seed, 'leader'),
        codec: bunCodec,
        meter: { counter: () => ({ add() {} }), gauge() {}, histogram: () => ({ observe() {} }) },
        events: quiet,
        settings: {
          autoCreateTopics: true,
          topicDefaults: { partitions: 1, replicationFactor: 1, config: {} },
          foreignFiles: [],
          ...settings,
        },
        halt: (why) => this.failures.push(why),
      }),
    )
    const { routes, producePath, timers, waiting, fetchPath } = this.leader
    const served = new PeerDataTransport({
      nodeId: LEADER_ID,
      peers: this.wire.end(LEADER_ID),
      clock,
      timers,
      random: new SimRandom(seed, 'a'),
    })
    this.leaderPeers = served
    const commands = new PeerCommandRegistry(served, LEADER_ID)
    commands.register(GROUP_PROTOCOL, (command) => this.leader.groups.handlePeerCommand(command))
    this.served = new PeerRequestHandler({
      isUpToDate: () => Promise.resolve(true),
      peers: served,
      appendBytesMax: limits.PLACE_SERVED_BYTES_MAX,
      routes,
      host: producePath,
      timers,
      waiting,
      fetchPath,
      keyLeader: { onPeerLost() {} },
      keysUnderWay: producePath.keyLocks,
      commands,
      isReady: () => this.leader.lifecycle.phase === 'ready',
      yieldToEventLoop: (run) => clock.yieldToEventLoop(run),
      onFailure: (error) => this.failures.push(error),
    })
    served.serveWith(this.served)

    const timersThere = new Timers(clock)
    this.waiting = new FetchWaitManager(clock, timersThere, { quietSinceMs: -Infinity, afterRound: () => () => {} })
    this.peers = new PeerDataTransport({
      nodeId: REQUESTER_ID,
      peers: this.wire.end(REQUESTER_ID),
      clock,
      timers: timersThere,
      random: new SimRandom(seed, 'b'),
    })
    this.#locator = new LeaderLocator(REQUESTER_ID, () => this.#image)
    const there = { peers: this.peers, locator: this.#locator, timers: timersThere, waiting: this.waiting }
    this.#pipes = { ...there, windows: new AppendSendWindows(), catchUp: () => Promise.resolve() }
    this.reads = new RemoteFetchManager(there, { ...memoryBudgetsFor(Infinity), placeReadBytesMax })
    const spanning = (topic: TopicImage): TopicRoutingTable => new TopicRoutingTable(topic, {}, [])
    const routesThere = {
      forwardsPerPartition: true,
      followerReplica: () => null,
      openedRouteOf: (name: string) => Promise.resolve(spanning(this.topic(name))),
      dataRouteOf: (name: string) => spanning(this.topic(name)),
      dataRoute: (id: TopicImage['id']) => spanning(this.#image.topicById(id)!),
    }
    this.fetchPath = new FetchService({
      barrier: null,
      waiting: this.waiting,
      reads: this.reads,
      timers: timersThere,
      retrier: createRetrier(timersThere),
      trims: new RemotePartitionAdmin(there),
      codec: bunCodec,
      clock,
      routes: routesThere as unknown as TopicRouter,
      isReady: () => true,
      hasLease: () => true,
    })
  }

  get #image(): ClusterImage {
    const { image } = this.leader.metadata
    const { leaderId } = this
    return {
      topicById: (id: TopicImage['id']) => {
        const topic = image.topicById(id)
        if (topic === null) return null
        return { ...topic, partitions: topic.partitions.map((one) => ({ ...one, leader: leaderId })) }
      },
      broker: (nodeId: number) => ({ nodeId, address: `broker-${nodeId}` }),
    } as unknown as ClusterImage
  }

  topic(name: string): TopicImage {
    return this.leader.metadata.image.topicNamed(name)!
  }

  create(name: string, partitions = 1): this {
    const reply = this.run(this.leader.topicCommands.submit({ kind: 'create-topic', name, partitions }))
    if (reply.kind !== 'created') throw new Error(reply.kind)
    return this
  }

  run<T>(promise: Promise<T>): T {
    return this.clock.run(promise)
  }

  pass(ms: number): void {
    this.clock.pass(ms)
    drainMicrotasks()
  }

  /** Changes the leader of `topic` in the metadata of the requesting broker. */
  lead(leaderId: number | null, topic: string): void {
    this.leaderId = leaderId
    this.#locator.follow({ changed: [this.topic(topic)], removed: [] })
  }

  pipe(topic: string, ask: Partial<RemoteAppendStreamOptions> = {}): RemoteAppendStream {
    return new RemoteAppendStream(this.#pipes, this.topic(topic), 0, { acks: 'all', timeoutMs: null, ...ask })
  }

  /** Returns the stored values of the topic, as read locally on the leader. */
  stored(topic: string): string[] {
    const session = this.run(
      this.leader.fetchPath.open({
        topics: [topic],
        partition: null,
        start: { kind: 'earliest' },
        until: null,
        clamp: false,
      }),
    )
    if (!('positions' in session)) throw new Error(session.kind)
    return this.run(valuesOf(session))
  }

  numbered(): { producerId: number; producerEpoch: number } {
    const reply = this.run(this.leader.producerIds.next())
    if (!('producerId' in reply)) throw new Error(reply.kind)
    return reply
  }
}

async function valuesOf(session: { next(bytesMax: number): unknown }): Promise<string[]> {
  const values: string[] = []
  for (;;) {
    const slice = (await session.next(1 << 20)) as {
      bytes: Uint8Array
      nextOffset: number
      position: { offset: number }
    } | null
    if (slice === null) return values
    values.push(...decodeBatchRecords(slice.bytes, slice.position.offset).map(({ value }) => value))
    slice.position.offset = slice.nextOffset
  }
}

export function buildValueBatch(values: readonly string[], fields: BatchHeaderOptions = {}): Uint8Array {
  const builder = new BatchBuilder(bunCodec)
  for (const value of values) {
    const record = new RecordFieldSpans()
    record.value = encoder.encode(value)
    record.valueEnd = record.value.length
    record.attributes = RecordAttribute.json
    builder.add(record, Date.UTC(2026, 0, 1))
  }
  return builder.finish({ compression: 'none', ...fields }).slice()
}
