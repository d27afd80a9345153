// A steady produce load with one sequential producer per partition. Each retries a record on successive brokers until
// it is acknowledged. The load tracks the acknowledged records and the highest latency, which shows how long clients
// wait during a failover.

import type { ClusterProcesses } from '../../support/cluster.ts'
import { startRetries } from '../../support/retry-deadline.ts'

const ATTEMPT_TIMEOUT_MS = 10_000
const RETRY_DELAY_MS = 5
/** Pause between two records. The load only needs to detect outages, and should not saturate the host. */
const PAUSE_MS = 5

export class SteadyProduceLoad {
  readonly acknowledged: string[] = []
  readonly #cluster: ClusterProcesses
  readonly #topic: string
  readonly #name: string
  readonly #running: readonly Promise<void>[]
  #longestMs = 0
  #isOver = false

  /** `name` prefixes every record value, to distinguish this load's records from those of other loads. */
  constructor(cluster: ClusterProcesses, topic: string, partitions: number, name: string) {
    this.#cluster = cluster
    this.#topic = topic
    this.#name = name
    this.#running = Array.from({ length: partitions }, (_, partition) => this.#produce(partition))
  }

  /** Returns the highest latency from first attempt to acknowledgement since the previous call, and resets it. */
  takeLongestMs(): number {
    const longestMs = this.#longestMs
    this.#longestMs = 0
    return longestMs
  }

  async end(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#running)
  }

  async #produce(partition: number): Promise<void> {
    let turn = partition
    for (let n = 0; !this.#isOver; n++) {
      const value = `${this.#name}: ${partition}-${n}`
      const fromMs = performance.now()
      const backOff = startRetries(`producing ${value}`)
      while (!(await tryProduceRecord(this.#cluster.urlOf((turn % 3) + 1), this.#topic, partition, value))) {
        // If the broker rejects the request or is down, try the next one.
        turn++
        await backOff(RETRY_DELAY_MS)
      }
      this.acknowledged.push(value)
      this.#longestMs = Math.max(this.#longestMs, performance.now() - fromMs)
      await Bun.sleep(PAUSE_MS)
    }
  }
}

/**
 * Sends one produce request and returns whether it was acknowledged. Throws on an error status other than 503 or 504.
 */
export async function tryProduceRecord(url: string, topic: string, partition: number, value: string): Promise<boolean> {
  const sent = fetch(`${url}/v1/topics/${topic}/partitions/${partition}/records`, {
    method: 'POST',
    body: value,
    headers: { 'content-type': 'text/plain', 'idempotency-key': value },
    signal: AbortSignal.timeout(ATTEMPT_TIMEOUT_MS),
    proxy: '',
  })
  const answer = await sent.catch(() => null)
  const text = await answer?.text().catch(() => null)
  if (answer === null || text === null || text === undefined) return false
  if (!answer.ok && answer.status !== 503 && answer.status !== 504) throw new Error(`${url}: ${answer.status} ${text}`)
  return answer.ok
}
