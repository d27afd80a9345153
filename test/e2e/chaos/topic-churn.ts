// Repeatedly creates a topic, writes to it, reads it back and deletes it. Names are reused to detect data that survives
// from a deleted topic. A name is not reused after a request with an unknown outcome, because that request may still
// take effect much later.

import type { SeededRandom } from '../soak/seeded-random.ts'
import type { ChaosCluster } from './chaos-cluster.ts'
import { startRetries } from '../../support/retry-deadline.ts'

const TOPIC_NAMES = ['brief-a', 'brief-b']
const RECORDS_MAX = 20
const CYCLE_GAP_MS_MAX = 1_500
/** Maximum time for acknowledged records to become readable. A new leader must first recover the high watermark. */
const VISIBILITY_TIMEOUT_MS = 60_000

export class TopicChurn {
  failure: Error | null = null
  /** Number of completed create, write and delete cycles. */
  count = 0
  readonly #stage: ChaosCluster
  readonly #random: SeededRandom
  #unanswered = 0
  #isOver = false
  #done: Promise<unknown> = Promise.resolve()

  constructor(stage: ChaosCluster, random: SeededRandom) {
    this.#stage = stage
    this.#random = random
  }

  start(): void {
    this.#done = Promise.all(TOPIC_NAMES.map((name) => this.#run(name))).catch((error: unknown) => {
      this.failure = error as Error
    })
  }

  async stop(): Promise<void> {
    this.#isOver = true
    await this.#done
  }

  async #run(name: string): Promise<void> {
    let topic = name
    for (let life = 0; !this.#isOver; life++) {
      const unansweredBefore = this.#unanswered
      await this.#live(topic, life)
      if (this.#unanswered !== unansweredBefore) topic = `${name}-${life}`
      this.count++
      await Bun.sleep(this.#random.between(0, CYCLE_GAP_MS_MAX))
    }
  }

  async #live(name: string, life: number): Promise<void> {
    const path = `/v1/topics/${name}`
    await this.#say('PUT', path, { partitions: this.#random.between(1, 3) })
    const values = Array.from({ length: this.#random.between(1, RECORDS_MAX) }, (_, i) => `${life}-${i}`)
    for (const value of values) {
      await this.#write(path, value, `${name}-${value}`)
    }
    const deadline = Date.now() + VISIBILITY_TIMEOUT_MS
    for (let missing = values; missing.length > 0;) {
      const { records } = (await this.#say('GET', `${path}/records?limit=1000`)) as { records: { value: string }[] }
      const found = records.map(({ value }) => value)
      missing = values.filter((value) => !found.includes(value))
      if (found.length + missing.length !== values.length || Date.now() > deadline) {
        throw new Error(`${name}, incarnation ${life}: acknowledged ${values.join()}, but found ${found.join()}`)
      }
    }
    await this.#say('DELETE', path)
  }

  /** Writes a record and checks that a random broker returns it as soon as it is acknowledged. */
  async #write(path: string, value: string, key: string): Promise<void> {
    const answer = await this.#say('POST', `${path}/records`, { key: value, value }, { 'idempotency-key': key })
    const [{ partition, baseOffset }] = (answer as { partitions: { partition: number; baseOffset: number }[] })
      .partitions
    const there = await this.#say('GET', `${path}/partitions/${partition}/records/${baseOffset}`)
    if (there !== value) throw new Error(`${path}: ${partition}/${baseOffset} is ${String(there)}, expected ${value}`)
  }

  /**
   * Retries a request until it succeeds. A 404 for a retried DELETE counts as success, because the first response may
   * have been lost.
   */
  async #say(
    method: string,
    path: string,
    body?: object,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<unknown> {
    const backOff = startRetries(`${method} ${path}`)
    for (let attempt = 0; ; attempt++) {
      const running = this.#stage.ids.filter((id) => this.#stage.stand(id).process !== null)
      if (running.length > 0) {
        const id = this.#random.pick(running)
        const { status, body: answer } = await this.#stage.ask(id, method, path, body, headers)
        if (status >= 200 && status < 300) return answer
        if (attempt > 0 && method === 'DELETE' && status === 404) return null
        if (status === 0 || status === 504) this.#unanswered++
        if (status !== 0 && status !== 503 && status !== 504) {
          throw new Error(`broker ${id}, ${method} ${path}: ${status} ${JSON.stringify(answer)}`)
        }
      }
      await backOff(20)
    }
  }
}
