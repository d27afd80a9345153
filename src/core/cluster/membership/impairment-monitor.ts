// Watches this broker for impairment, and hands over the controller role when it finds one.
//
// A broker that suspects itself requests the vitals of its peers with an empty message, and they respond in JSON. A
// healthy cluster sends nothing. The comparison bypasses the controller, which may be the broker that hangs.

import { schema } from '../../foundation/base/index.ts'
import {
  cannotStore,
  IMPAIRMENT_DESCRIPTIONS,
  type ImpairmentCause,
  isImpaired,
  mayBecomeImpaired,
} from '../metadata/index.ts'
import {
  type EventLogger,
  InvalidPeerMessageError,
  type Peer,
  type PeerListener,
  type PeerNetwork,
} from '../../foundation/ports/index.ts'
import { PeriodicTask, type Timers } from '../../foundation/timers/index.ts'
import { ImpairmentJudge, READING_INTERVAL_MS } from './impairment-judge.ts'
import type { MetadataService } from './metadata.ts'
import { type Vitals, VITALS_SCHEMA, type VitalsMeter } from './vitals.ts'

interface ImpairmentMonitorDeps {
  readonly nodeId: number
  readonly sessionTimeoutMs: number
  readonly vitals: VitalsMeter
  readonly peers: PeerNetwork
  readonly metadata: MetadataService
  readonly timers: Timers
  readonly events: EventLogger
  readonly onWithdrawal: (isWithdrawn: boolean) => void
}

/** The number of readings for which a suspicion lasts, and for which the vitals of a peer stay valid. */
const VALID_READINGS = 8
/** The controller rejects commands during a transfer, so a failed one is not repeated at once. */
const TRANSFER_RETRY_MS = 2_000

const isVitals = schema.objectWith(VITALS_SCHEMA)
const encoder = new TextEncoder()

export class ImpairmentMonitor implements PeerListener {
  readonly #deps: ImpairmentMonitorDeps
  readonly #judge: ImpairmentJudge
  readonly #task: PeriodicTask
  readonly #reports = new Map<number, { readonly vitals: Vitals; readonly validUntil: number }>()
  #readings = 0
  #readAtMs = 0
  #suspectedUntil = 0
  #transferredAtMs = -Infinity
  #isWithdrawn = false

  constructor(deps: ImpairmentMonitorDeps) {
    this.#deps = deps
    this.#judge = new ImpairmentJudge(deps.sessionTimeoutMs)
    this.#task = new PeriodicTask(deps.timers, READING_INTERVAL_MS, () => this.#takeReading())
  }

  /** This broker's own verdict. */
  get cause(): ImpairmentCause | null {
    return this.#judge.cause
  }

  /** Whether the disk hangs and other brokers can take over. If they cannot, this broker serves what it still can. */
  get isWithdrawn(): boolean {
    return this.#isWithdrawn
  }

  /** The verdict for heartbeats. One that the quorum cannot commit would block the heartbeats of all brokers. */
  get reportedCause(): ImpairmentCause | null {
    return this.cause === 'disk-hung' && !this.#isWithdrawn ? null : this.cause
  }

  start(): void {
    const { peers, timers } = this.#deps
    peers.listen('vitals', this)
    this.#readAtMs = timers.nowMs()
    this.#task.start()
  }

  close(): void {
    void this.#task.close()
  }

  onMessage({ nodeId }: Peer, bytes: Uint8Array): void {
    if (this.#task.isClosed) return
    if (bytes.length === 0) return this.#respond(nodeId)
    const vitals = schema.parseJson(bytes)
    if (!isVitals(vitals)) throw new InvalidPeerMessageError('the vitals of the broker are invalid')
    this.#reports.set(nodeId, { vitals, validUntil: this.#readings + VALID_READINGS })
  }

  #respond(to: number): void {
    const { vitals, peers } = this.#deps
    void vitals.probe()
    peers.send(to, 'control', 'vitals', [encoder.encode(JSON.stringify(vitals.read()))])
  }

  #takeReading(): void {
    const { nodeId, vitals, timers, metadata, events } = this.#deps
    vitals.recordLag(timers.nowMs() - this.#readAtMs - READING_INTERVAL_MS)
    this.#readAtMs = timers.nowMs()
    this.#readings++
    const before = this.cause
    const isUnfit = before !== null || isImpaired(metadata.image.broker(nodeId))
    const own = vitals.read()
    if (this.#judge.isSuspicious(own, vitals.takeLongestSyncMs()) || isUnfit)
      this.#suspectedUntil = this.#readings + VALID_READINGS
    const isCompared = this.#readings < this.#suspectedUntil && mayBecomeImpaired(metadata.image, nodeId)
    if (isCompared) void vitals.probe()
    this.#judge.observe(own, isCompared ? this.#pollPeers() : [])
    const { cause } = this
    if (cause !== null && cause !== before) {
      const { syncMs, stalledMs, lagMs } = own
      events.warn('impairment-detected', {
        why: IMPAIRMENT_DESCRIPTIONS[cause],
        syncMs: Math.max(syncMs ?? 0, stalledMs),
        lagMs,
      })
    }
    // A withdrawal lasts as long as the hang, because this broker cannot learn which roles it has lost.
    const isWithdrawn = cause === 'disk-hung' && (this.#isWithdrawn || metadata.quorum.hasMajorityOfOthers)
    if (isWithdrawn !== this.#isWithdrawn) {
      this.#isWithdrawn = isWithdrawn
      this.#deps.onWithdrawal(isWithdrawn)
    }
    if (isUnfit || cause !== null) this.#handOverController()
  }

  /** Requests new vitals from the healthy peers, and returns their latest ones. */
  #pollPeers(): Vitals[] {
    const { nodeId, peers, metadata } = this.#deps
    const latest: Vitals[] = []
    for (const peer of metadata.image.liveBrokers()) {
      if (peer.nodeId === nodeId || isImpaired(peer)) continue
      peers.send(peer.nodeId, 'control', 'vitals', [])
      const report = this.#reports.get(peer.nodeId)
      if (report !== undefined && this.#readings <= report.validUntil) latest.push(report.vitals)
    }
    return latest
  }

  #handOverController(): void {
    const { quorum, image } = this.#deps.metadata
    if (!quorum.isLeading || this.#readAtMs - this.#transferredAtMs < TRANSFER_RETRY_MS) return
    // A controller whose disk hangs cannot apply its own decisions, so even an election with slow voters is better.
    if (!quorum.isReplaceable(this.#isWithdrawn ? (nodeId) => cannotStore(image.broker(nodeId)) : undefined)) return
    this.#transferredAtMs = this.#readAtMs
    quorum.transferLeadership()
  }
}
