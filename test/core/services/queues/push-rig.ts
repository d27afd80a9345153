// A test broker on virtual time, with a scripted sender in place of the network.

import type { PushRequest, PushResult } from '../../../../src/core/foundation/ports/index.ts'
import type { PushUpdate, QueueSettings } from '../../../../src/core/services/queues/index.ts'
import { decodeBatchRecords } from '../../../support/broker-rig.ts'
import { JOBS_QUEUE, QueueRig } from './queue-rig.ts'

export const URL = 'https://endpoint.example/hook'
export const UNREACHABLE = { kind: 'unreachable', reason: 'the connection failed' } as const

interface SentRequest extends PushRequest {
  readonly value: string
  readonly atMs: number
}

/** A broker with the topic `jobs`, whose push requests are answered by `respond` after `delayMs`. */
export class PushRig {
  readonly sent: SentRequest[] = []
  respond: (request: SentRequest) => PushResult = () => response(200)
  delayMs: number | ((request: SentRequest) => number) = 5
  inFlight = 0
  inFlightPeak = 0
  readonly rig: QueueRig = new QueueRig({
    pushSender: { check: () => Promise.resolve(null), send: (request) => this.#send(request) },
  })

  constructor() {
    this.rig.start().create('jobs')
  }

  #send(request: PushRequest): Promise<PushResult> {
    const { clock } = this.rig
    const { value } = decodeBatchRecords(request.batch).find(({ offset }) => offset === request.offset)!
    const sent = { ...request, value, atMs: clock.monotonic() }
    this.sent.push(sent)
    this.inFlightPeak = Math.max(this.inFlightPeak, ++this.inFlight)
    return new Promise((resolve) => {
      clock.after(typeof this.delayMs === 'number' ? this.delayMs : this.delayMs(sent), () => {
        this.inFlight--
        resolve(this.respond(sent))
      })
    })
  }

  put(
    push: Partial<PushUpdate> | null = {},
    settings: Partial<QueueSettings> = {},
  ): { isPushNew: boolean } & QueueSettings {
    const update = push && { url: URL, secretIfNew: 'whsec_first', ...push }
    const request = { ...JOBS_QUEUE, settings, push: update, deadLetterIfNew: 'jobs.q.dead' }
    const put = this.rig.run(this.rig.broker.queues.put({ ...request, from: { kind: 'earliest' } }))
    if ('kind' in put) throw new Error(put.kind)
    return { isPushNew: put.isPushNew, ...put.queue.settings }
  }

  /** Produces `count` records and lets `ms` pass. */
  produce(count: number, ms: number): void {
    this.rig.produce(
      'jobs',
      Array.from({ length: count }, (_, i) => `v${i}`),
    )
    this.rig.pass(ms)
  }

  get status() {
    return [...this.rig.broker.queues.push.localStatuses()][0]
  }

  get isDown(): boolean {
    return this.status.downSince !== null
  }

  /** The intervals between consecutive requests, starting at request `from`. */
  gapsMs(from = 0): number[] {
    return this.sent.slice(from + 1).map(({ atMs }, i) => atMs - this.sent[from + i].atMs)
  }
}

export function response(status: number, retryAfterMs: number | null = null): PushResult {
  return { kind: 'response', status, retryAfterMs }
}
