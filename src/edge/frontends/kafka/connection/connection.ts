// Serves the requests of one connection in order.
//
// A request starts only when the responses to all earlier ones have been sent. The exception is a Produce request, which
// may start as soon as the previous one has appended its batches. A request is not read before it may start, so a client
// that sends too fast or reads too slowly is held back by its own socket.

import { assert, limits, TimeSlicer, type WeightedSemaphore } from '../../../../core/foundation/base/index.ts'
import type { PrincipalQuota, QuotaRegistry } from '../../../auth/index.ts'
import type { BodyMemoryBudget } from '../../../operations/index.ts'
import { recycleBuffer, takeBuffer } from '../protocol/buffer-pool.ts'
import { type ApiName, decodeRequest, encodeResponse, type KafkaRequest } from '../protocol/frames.ts'
import { ProtocolError } from '../protocol/message-reader.ts'
import { APIS } from '../protocol/messages.gen.ts'
import { Call, type ClientSession } from '../requests/call.ts'
import type { HandlerContext } from '../requests/context.ts'
import { HANDLERS } from '../requests/handlers.ts'
import { RefusedSequences } from '../requests/refused-sequences.ts'
import { countResponse } from '../requests/operations.ts'
import { Failure } from '../protocol/errors.ts'
import { Channel, type Transport } from './channel.ts'
import { type SaslDeps, SaslExchange } from './sasl.ts'

const SIZE_BYTES = 4
const API_KEY_BYTES = 2
const TLS_HANDSHAKE_PREFIX = 0x1603
const QUOTA_RECHECK_MS = 1_000
/**
 * The time that a client gets to connect to the leaders of a Metadata response. librdkafka can deadlock if it loses its
 * last connection meanwhile: https://github.com/confluentinc/librdkafka/issues/5476
 */
const LEADER_CONNECT_MS = 1_000

export interface ConnectionContext extends HandlerContext, SaslDeps {
  readonly quotas: QuotaRegistry
  /** Shared with the bodies of HTTP requests. */
  readonly bodyMemory: BodyMemoryBudget
  /** The part of that memory that large requests may hold, so that stalled ones leave room for other clients. */
  readonly largeRequests: WeightedSemaphore
  /** The connections that have not shown yet that they may send requests, oldest first. */
  readonly handshaking: Set<KafkaConnection>
  countRequest(api: ApiName): void
  /** Reports the error that has ended a connection. */
  report(error: unknown, remoteAddress: string): void
}

export type ConnectionAddresses = Pick<ClientSession, 'remoteAddress' | 'brokerAddress'> &
  Partial<Pick<ClientSession, 'addressField'>>
interface BodyReservation {
  end(): void
}

export class KafkaConnection {
  readonly channel: Channel
  readonly #context: ConnectionContext
  readonly #transport: Transport
  readonly #sasl: SaslExchange
  readonly #session: ClientSession
  /** The number of requests that have started and whose responses are not in the channel yet. Only writes overlap. */
  #inFlight = 0
  /** Resolves when the response to the latest request is in the channel. */
  #lastResponse: Promise<void> = Promise.resolve()
  #onProgress: (() => void) | null = null
  /** Once true, no further request starts. */
  #isEnding = false
  #metadataSentAtMs = -Infinity
  /** The quota in which this connection counts as a long-lived request. */
  #countedIn: PrincipalQuota | null = null
  readonly #openedAtMs: number
  /** When the bytes that are being read must have arrived, and what it means if they have not. */
  #inputDeadline: { readonly atMs: number; readonly isIdle: boolean } | null = null
  #outputProgress = { sentBytes: -1, atMs: 0 }

  constructor(context: ConnectionContext, transport: Transport, addresses: ConnectionAddresses) {
    this.#context = context
    this.#transport = transport
    this.channel = new Channel(
      transport,
      () => this.#progress(),
      () => this.abort(new ProtocolError('the client is reading a response too slowly')),
    )
    this.#sasl = new SaslExchange(context, addresses.remoteAddress)
    this.#openedAtMs = context.clock.monotonic()
    this.#session = {
      addressField: 'kafkaAddress',
      ...addresses,
      caller: this.#sasl.caller,
      isClosed: false,
      cancelWait: null,
      responseMemory: context.responseMemory.reserve(''),
      fetchCount: 0,
      fetchSession: null,
      expulsion: null,
      refusedSequences: new RefusedSequences(),
    }
  }

  /** Resolves when the connection has ended and holds no resources. */
  async serve(): Promise<void> {
    try {
      await this.#readRequests()
    } catch (error) {
      this.#context.report(error, this.#session.remoteAddress)
    }
    this.end()
    await this.#lastResponse
    assert(this.#inFlight === 0, 'the last response of a connection follows all others')
    this.#session.fetchSession?.close()
    this.#countedIn?.countLongLived(-1)
    while (!this.channel.hasEnded) await this.#nextProgress()
  }

  /** Closes the connection once the requests in flight have been answered. */
  end(): void {
    this.#isEnding = true
    this.#progress()
  }

  /** Closes the connection at once. */
  abort(error?: unknown): void {
    if (error !== undefined) this.#context.report(error, this.#session.remoteAddress)
    this.#isEnding = true
    if (this.channel.hasEnded) return
    this.onClosed()
    this.#transport.terminate()
  }

  onClosed(): void {
    this.#session.isClosed = true
    this.#session.cancelWait?.()
    this.channel.end()
  }

  /** Closes the connection if the client has kept it waiting for too long. Called about once a second. */
  enforceDeadlines(nowMs: number): void {
    const { hasOutput, sentBytes } = this.channel
    if (!hasOutput || sentBytes !== this.#outputProgress.sentBytes) this.#outputProgress = { sentBytes, atMs: nowMs }
    if (nowMs - this.#outputProgress.atMs > limits.KAFKA_STALL_MS)
      this.abort(new ProtocolError('the client has stopped reading a response'))
    else if (nowMs - this.#openedAtMs > limits.KAFKA_STALL_MS && this.#context.handshaking.has(this)) this.abort()
    else if (this.#inputDeadline === null || nowMs < this.#inputDeadline.atMs) return
    else if (this.#inputDeadline.isIdle) this.end()
    else this.abort(new ProtocolError('the client has not finished sending a request'))
  }

  async #readRequests(): Promise<void> {
    const { clock } = this.#context
    const head = Buffer.alloc(SIZE_BYTES + API_KEY_BYTES)
    let slices = new TimeSlicer(clock)
    while (!this.#isEnding && this.#sasl.state !== 'failed') {
      const isPipelined = this.channel.hasInput
      if (!(await this.#read(head, 0, true))) return
      if (isPipelined) await slices.pause()
      else slices = new TimeSlicer(clock)
      const key = this.#sasl.state === 'awaiting-bare-frame' ? null : head.readInt16BE(SIZE_BYTES)
      const isProduce = key === APIS.Produce.key
      const size = this.#validateSize(head, isProduce)
      const inFlightMax = isProduce ? limits.KAFKA_PRODUCES_IN_FLIGHT_MAX : 1
      while (this.#inFlight >= inFlightMax || this.channel.hasOutput) await this.#nextProgress()
      const quota = this.#applyQuota()
      if (quota !== null) await this.#awaitQuota(quota, key, size)

      // A frame within the allowance is reserved once it has arrived, so that stalled clients leave room for others.
      const early = size > limits.TRANSFER_ALLOWANCE_BYTES ? await this.#reserve(size, isProduce) : null
      if (this.#isEnding) return early?.end()
      // A Produce request keeps no part of its frame, because the records are converted.
      const frame = isProduce ? takeBuffer(size) : new Uint8Array(size)
      head.copy(frame, 0, SIZE_BYTES)
      if (!(await this.#read(frame, API_KEY_BYTES, false))) return early?.end()
      const memory = early ?? (await this.#reserve(size, isProduce))
      if (this.#isEnding) return memory.end()
      // A join can wait for minutes, and for members that need this memory.
      if (!isProduce) memory.end()
      // A closed connection can leave hundreds of fetches behind. Its writes and commits still take effect.
      if (key === APIS.Fetch.key && this.channel.hasEnded) continue
      await (key === null ? this.#authenticateBareFrame(frame) : this.#start(frame, slices, memory))
    }
  }

  async #reserve(size: number, isProduce: boolean): Promise<BodyReservation> {
    const { bodyMemory, largeRequests } = this.#context
    const memory = bodyMemory.reserve('Kafka listener')
    // Small requests other than writes never wait for memory, so that heartbeats pass while producers are held back.
    if (!isProduce && size <= limits.KAFKA_HANDSHAKE_BYTES_MAX) return memory
    // Only a Produce request can be large. One that exceeds the limit runs alone, and counts as the limit.
    const largeBytes = size > limits.KAFKA_REQUEST_BYTES_MAX ? Math.min(size, largeRequests.limit) : 0
    if (largeBytes > 0) await largeRequests.wait(largeBytes).taken
    while (!this.#isEnding && !(await memory.acquire(largeBytes || size)));
    if (largeBytes === 0) return memory
    return {
      end() {
        memory.end()
        largeRequests.release(largeBytes)
      },
    }
  }

  async #read(into: Uint8Array, at: number, isIdle: boolean): Promise<boolean> {
    const transferMs = (1_000 * into.length) / limits.TRANSFER_BYTES_PER_S_MIN
    const timeoutMs = isIdle ? limits.KAFKA_IDLE_MS : limits.KAFKA_STALL_MS + Math.floor(transferMs)
    this.#inputDeadline = { atMs: this.#context.clock.monotonic() + timeoutMs, isIdle }
    const isFilled = await this.channel.read(into, at)
    this.#inputDeadline = null
    return isFilled
  }

  #validateSize(head: Buffer, isProduce: boolean): number {
    const size = head.readUInt32BE(0)
    const bytesMax = !this.#isAuthenticated
      ? limits.KAFKA_HANDSHAKE_BYTES_MAX
      : isProduce && this.#sasl.caller.mayOnSomeTopic('write')
        ? limits.KAFKA_PRODUCE_BYTES_MAX
        : limits.KAFKA_REQUEST_BYTES_MAX
    if (size >= API_KEY_BYTES && size <= bytesMax) return size
    if (head.readUInt16BE(0) === TLS_HANDSHAKE_PREFIX)
      throw new ProtocolError('the client uses TLS, but the broker has no --tls-cert')
    throw new ProtocolError(`the input is not a Kafka request of at most ${bytesMax} bytes`)
  }

  get #isAuthenticated(): boolean {
    return !this.#sasl.caller.isAnonymous || !this.#context.gate.requiresCredentials
  }

  /** Looks up the caller's quota, which can change while the connection is open. */
  #applyQuota(): PrincipalQuota | null {
    const { caller } = this.#sasl
    const quota = this.#isAuthenticated
      ? this.#context.quotas.ofCaller(caller, () => this.#session.remoteAddress)
      : null
    this.#session.caller = quota === null ? caller : caller.withQuota(quota)
    if (quota !== this.#countedIn && !caller.permissions.isFree) {
      const refusal = quota?.waitingRefusal()
      if (refusal) throw new ProtocolError(refusal.detail)
      this.#countedIn?.countLongLived(-1)
      this.#countedIn = quota
      quota?.countLongLived(1)
    }
    return quota
  }

  /** Kafka has no error for an exceeded quota, so the request is delayed. */
  async #awaitQuota(quota: PrincipalQuota, key: number | null, size: number): Promise<void> {
    const { clock } = this.#context
    for (let waitMs = throttleMsOf(quota, key); waitMs > 0 && !this.#isEnding; waitMs = throttleMsOf(quota, key)) {
      await new Promise<void>((resolve) =>
        clock.wakeAt(clock.monotonic() + Math.min(waitMs, QUOTA_RECHECK_MS), resolve),
      )
      // Otherwise a client could pile up waiting requests by reconnecting.
      if (this.channel.hasEnded) this.end()
    }
    quota.take('requests', 1)
    if (key === APIS.Produce.key) quota.take('produceBytes', size)
  }

  /** Starts a request, and resolves when the next one may be read. */
  #start(frame: Uint8Array, slices: TimeSlicer, memory: BodyReservation): Promise<void> {
    const { promise, resolve: allowNext } = Promise.withResolvers<void>()
    const earlier = this.#lastResponse
    const respond = async (): Promise<void> => {
      try {
        const chunks = await this.#handle(frame, slices, allowNext)
        recycleBuffer(frame)
        await earlier
        this.channel.send(chunks, this.#session.responseMemory)
      } catch (error) {
        this.#isEnding = true
        await earlier
        this.abort(error)
      }
      memory.end()
      this.#session.responseMemory.release()
      this.#inFlight--
      this.#progress()
      allowNext()
    }
    this.#inFlight++
    this.#lastResponse = respond()
    return promise
  }

  async #handle(frame: Uint8Array, slices: TimeSlicer, allowNext: () => void): Promise<Uint8Array[]> {
    const context = this.#context
    const { header, body } = await decodeRequest(frame, slices)
    assert(header.api === 'Produce' || this.#inFlight === 1, 'only a Produce request may overlap an earlier request')
    assert(this.#sasl.state !== 'failed', 'no request may start after a failed authentication')
    context.countRequest(header.api)
    const call = new Call(context, this.#session, header, slices, allowNext)
    const startedMs = context.clock.monotonic()
    let response: object | null = null
    try {
      response = await this.#dispatch(call, body)
    } catch (error) {
      call.unsent ??= new Failure(error instanceof ProtocolError ? 'INVALID_REQUEST' : 'UNKNOWN_SERVER_ERROR')
      throw error
    } finally {
      countResponse(context.recorder, header.api, response ?? call.unsent, context.clock.monotonic() - startedMs)
    }
    if (this.#isAuthenticated) context.handshaking.delete(this)
    if (header.api === 'Metadata') this.#metadataSentAtMs = context.clock.monotonic()
    if (response === null) return []
    const quota = this.#session.caller.allowance
    const throttled = quota && { ...response, throttleTimeMs: throttleMsOf(quota, APIS[header.api].key) }
    return encodeResponse(header, throttled ?? response, new TimeSlicer(context.clock))
  }

  #dispatch(call: Call, body: unknown): object | Promise<object | null> {
    const { api, version } = call.header
    if (api === 'SaslHandshake') return this.#sasl.handshake((body as KafkaRequest<typeof api>).mechanism, version)
    if (api === 'SaslAuthenticate') return this.#sasl.authenticate((body as KafkaRequest<typeof api>).authBytes)
    if (api === 'ApiVersions')
      this.#session.softwareName = (body as KafkaRequest<typeof api> | null)?.clientSoftwareName ?? ''
    else {
      if (call.caller.isAnonymous && this.#context.gate.requiresCredentials)
        throw new ProtocolError('the client has not authenticated. Use SASL PLAIN with an API key as the password.')
      // Stale metadata would send the client back to this broker. After a disconnect, it asks another.
      if ((api === 'Metadata' || api === 'FindCoordinator') && !call.broker.member.hasLease)
        throw new ProtocolError('the broker has no contact with the controller')
    }
    return HANDLERS[api](body as never, call)
  }

  async #authenticateBareFrame(message: Uint8Array): Promise<void> {
    const { errorCode, errorMessage } = await this.#sasl.authenticate(message)
    if (errorCode !== 0) throw new ProtocolError(errorMessage ?? '')
    this.#context.handshaking.delete(this)
    this.channel.send([new Uint8Array(SIZE_BYTES)], this.#session.responseMemory)
  }

  #nextProgress(): Promise<void> {
    return new Promise((resolve) => (this.#onProgress = resolve))
  }

  #progress(): void {
    this.#onProgress?.()
    this.#onProgress = null
    if (!this.#isEnding || this.#inFlight > 0 || this.channel.hasOutput || this.channel.hasEnded) return
    const { clock, broker } = this.#context
    const lingers = broker.hasBegunDrain && !broker.isStandalone
    const closeAtMs = this.#metadataSentAtMs + LEADER_CONNECT_MS
    if (lingers && clock.monotonic() < closeAtMs) return void clock.wakeAt(closeAtMs, () => this.#progress())
    this.onClosed()
    this.#transport.end()
  }
}

/** Returns how long a request with this API key must wait for the quota. */
function throttleMsOf(quota: PrincipalQuota, key: number | null): number {
  const dimension = key === APIS.Produce.key ? 'produceBytes' : key === APIS.Fetch.key ? 'fetchBytes' : 'requests'
  return Math.min(Math.max(quota.waitMs('requests'), quota.waitMs(dimension)), limits.KAFKA_IDLE_MS)
}
