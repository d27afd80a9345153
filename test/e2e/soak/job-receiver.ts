// A deliberately unreliable HTTP queue receiver. It randomly abandons jobs, rejects them or outlasts their lease.

import type { JobLedger } from './job-ledger.ts'
import type { SeededRandom } from './seeded-random.ts'

export interface UnreliableReceiverOptions {
  readonly url: () => string
  readonly path: string
  readonly ledger: JobLedger
  readonly random: SeededRandom
}

interface Job {
  readonly value: number
  readonly attempt: number
  readonly receipt: string
}

const LEASE_MS = 4_000
const LIMIT_MAX = 50
const WORK_MS_MAX = 2_000
const RETRY_DELAY_MS = 50
/** Every job whose number is a multiple of this value is a poison job that all receivers reject. */
const POISON_JOB_INTERVAL = 500
const JSON_TYPE = { 'content-type': 'application/json' }

export class UnreliableQueueReceiver {
  readonly #options: UnreliableReceiverOptions
  readonly #life = new AbortController()

  constructor(options: UnreliableReceiverOptions) {
    this.#options = options
    void this.#work()
  }

  /** Stops the receiver abruptly. It abandons its leased jobs and aborts its requests. */
  die(): void {
    this.#life.abort()
  }

  async #work(): Promise<void> {
    const { ledger, random } = this.#options
    while (!this.#life.signal.aborted) {
      const askedAt = performance.now()
      const query = `limit=${random.between(1, LIMIT_MAX)}&wait=2s&lease=${LEASE_MS}ms`
      const answer = await this.#post(`receive?${query}`)
      if (answer === null) continue
      const { records } = answer.body as { records: readonly Job[] }
      for (const { value, attempt } of records) ledger.received(value, attempt, askedAt)
      if (records.length === 0) continue
      await Bun.sleep(random.between(0, WORK_MS_MAX))
      const mood = random.next()
      if (mood < 0.03) continue
      // Hang until the lease has expired, and then settle the jobs anyway.
      if (mood < 0.05) await Bun.sleep(LEASE_MS * 1.5)
      const refused = records.filter(({ value }) => mood < 0.08 || value % POISON_JOB_INTERVAL === 0)
      if (refused.length > 0) {
        await this.#post('nack', { receipts: refused.map(({ receipt }) => receipt), reason: 'no' })
      }
      const done = records.filter((job) => !refused.includes(job))
      if (done.length > 0) await this.#acknowledge(done)
    }
  }

  async #acknowledge(jobs: readonly Job[]): Promise<void> {
    const { ledger } = this.#options
    for (const { value } of jobs) ledger.acknowledging(value)
    while (!this.#life.signal.aborted) {
      const answer = await this.#post('ack', { receipts: jobs.map(({ receipt }) => receipt) })
      if (answer === null) continue
      const lost = new Set((answer.body as { lost?: string[] }).lost)
      for (const { value, receipt } of jobs) if (!lost.has(receipt)) ledger.acknowledged(value)
      return
    }
  }

  /** Sends one request to the queue. Returns null, after a short delay, unless the response status is 200 or 409. */
  async #post(what: string, body?: object): Promise<{ readonly body: unknown } | null> {
    const { url, path } = this.#options
    const { signal } = this.#life
    const init = body === undefined ? {} : { body: JSON.stringify(body), headers: JSON_TYPE }
    try {
      const answer = await fetch(`${url()}${path}/${what}`, { method: 'POST', signal, ...init })
      if (answer.status === 200 || answer.status === 409) return { body: await answer.json() }
      await answer.text()
    } catch {
      // The broker is down or this receiver was stopped.
    }
    await Bun.sleep(RETRY_DELAY_MS)
    return null
  }
}
