// What is wrong, as far as this broker knows: the one place that judges it, for `GET /v1/health`, the console and the command line. The
// alert rules judge the same by metrics.
//
// It is judged when somebody asks, and every few seconds in between, so that a finding can say since when it is there.

import type { ClusterImage } from '../cluster/index.ts'
import type { Broker } from '../broker/index.ts'
import { brokerFindings, type HostFacts } from './broker-findings.ts'
import { coordinatorFindings } from './coordinator-findings.ts'
import { clusterFindings } from './cluster-findings.ts'
import type { Finding } from './finding.ts'
import { HotPartitions } from './hot-partitions.ts'
import { quorumFindings } from './quorum-findings.ts'

export interface SeenFinding extends Finding {
  readonly sinceMs: number
}

/** What was found in the metadata, which seldom changes and may hold very many partitions. */
interface ClusterView {
  readonly image: ClusterImage
  readonly controller: number | null
  readonly voters: string
  readonly findings: readonly Finding[]
}

/** A finding that was not seen for so long is over; when it comes back, it is a new one. */
const OVER_MS = 60_000

export class Health {
  readonly #broker: Broker
  /** What it judges the process by. */
  readonly host: () => HostFacts
  readonly #known = new Map<string, { readonly sinceMs: number; seenMs: number }>()
  #cluster: ClusterView | null = null
  readonly #hot: HotPartitions

  constructor(broker: Broker, host: () => HostFacts) {
    this.#broker = broker
    this.#hot = new HotPartitions(broker)
    this.host = host
  }

  /** Of those that this broker leads. */
  get hotPartitions(): number {
    return this.#hot.findings.length
  }

  /** The number of `rack-loss-stops-writes` findings in the last `look`. */
  get rackLossRisks(): number {
    return this.#cluster?.findings.filter(({ code }) => code === 'rack-loss-stops-writes').length ?? 0
  }

  /** What is measured only when somebody wants to know. To be called before `look` where that somebody is there. */
  measure(): Promise<void> {
    return this.#broker.groups.lag.refresh()
  }

  /** `own`: what only this broker can tell. `cluster`: what every broker would say the same of. */
  async look(): Promise<{ readonly own: readonly SeenFinding[]; readonly cluster: readonly SeenFinding[] }> {
    await this.#hot.look()
    const ofBroker = await brokerFindings(this.#broker, this.host())
    const cluster = this.#seen(await this.#clusterFindings())
    const own = this.#seen([...ofBroker, ...(await coordinatorFindings(this.#broker)), ...this.#hot.findings])
    const nowMs = this.#broker.monotonicMs()
    for (const [key, { seenMs }] of this.#known) if (nowMs - seenMs > OVER_MS) this.#known.delete(key)
    return { own, cluster }
  }

  /** Adds since when each is there, and leaves out what may pass. */
  #seen(findings: readonly Finding[]): SeenFinding[] {
    const nowMs = this.#broker.monotonicMs()
    const seen = findings.map((finding) => {
      const key = keyOf(finding)
      const known = this.#known.get(key) ?? { sinceMs: finding.sinceMs ?? this.#broker.nowMs(), seenMs: nowMs }
      known.seenMs = nowMs
      this.#known.set(key, known)
      return { ...finding, sinceMs: known.sinceMs }
    })
    return seen.filter(({ sinceMs, toldAfterMs = 0 }) => this.#broker.nowMs() - sinceMs >= toldAfterMs)
  }

  async #clusterFindings(): Promise<readonly Finding[]> {
    const { image, member } = this.#broker
    const { controller } = member
    const voters = member.voters.join()
    const known = this.#cluster
    if (known?.image === image && known.controller === controller && known.voters === voters) return known.findings
    const findings = [
      ...(await clusterFindings(this.#broker, image, controller)),
      ...(await quorumFindings(this.#broker, image, member.voters)),
    ]
    this.#cluster = { image, controller, voters, findings }
    return findings
  }
}

/** The partitions of a topic may change while the finding stays. */
function keyOf({ code, subject }: Finding): string {
  const { broker, topic, group, queue, transaction } = subject
  return [code, broker, topic, group, queue, transaction?.producerId, transaction?.producerEpoch].join('\n')
}
