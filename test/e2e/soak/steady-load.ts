// Producers that write one record after the other to one partition each, through whatever broker answers, each record until it is
// acknowledged. They time how long that took, which is what a client waits while brokers come and go, and remember what was acknowledged.

import type { ClusterProcesses } from '../../support/cluster.ts'

const ATTEMPT_MS = 10_000
const AGAIN_MS = 5
/** Between two records: the load is there to notice what is missing, not to fill the machine. */
const PAUSE_MS = 5

export class SteadyLoad {
  readonly acknowledged: string[] = []
  readonly #cluster: ClusterProcesses
  readonly #topic: string
  readonly #name: string
  readonly #running: readonly Promise<void>[]
  #longestMs = 0
  #isOver = false

  /** `name` is that of this load: its records are told from those of others by it. */
  constructor(cluster: ClusterProcesses, topic: string, partitions: number, name: string) {
    this.#cluster = cluster
    this.#topic = topic
    this.#name = name
    this.#running = Array.from({ length: partitions }, (_, partition) => this.#produce(partition))
  }

  /** The longest time from a first attempt to its acknowledgement since this was asked last. */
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
      while (!(await produced(this.#cluster.urlOf((turn % 3) + 1), this.#topic, partition, value))) {
        // A client whose broker refuses or is gone asks another one.
        turn++
        await Bun.sleep(AGAIN_MS)
      }
      this.acknowledged.push(value)
      this.#longestMs = Math.max(this.#longestMs, performance.now() - fromMs)
      await Bun.sleep(PAUSE_MS)
    }
  }
}

/** Whether one attempt was acknowledged. Throws where the answer blames the request. */
export async function produced(url: string, topic: string, partition: number, value: string): Promise<boolean> {
  const sent = fetch(`${url}/v1/topics/${topic}/partitions/${partition}/records`, {
    method: 'POST',
    body: value,
    headers: { 'content-type': 'text/plain', 'idempotency-key': value },
    signal: AbortSignal.timeout(ATTEMPT_MS),
    proxy: '',
  })
  const answer = await sent.catch(() => null)
  const text = await answer?.text().catch(() => null)
  if (answer === null || text === null || text === undefined) return false
  if (!answer.ok && answer.status !== 503 && answer.status !== 504) throw new Error(`${url}: ${answer.status} ${text}`)
  return answer.ok
}
