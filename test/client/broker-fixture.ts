// Shared fixture for the client tests: a broker process that can be restarted on the same port, with access to its
// stored records.

import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

export interface StoredRecord {
  partition: number
  offset: number
  key?: string
  value: unknown
}

export class BrokerFixture {
  broker!: BrokerProcess
  readonly #scratch = createScratchFolder('client')
  #port = 0

  static async start(flags: readonly string[] = []): Promise<BrokerFixture> {
    const world = new BrokerFixture()
    await world.start(flags)
    return world
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`
  }

  /** Starts the broker. A restart reuses the data folder and the port. */
  async start(flags: readonly string[] = []): Promise<void> {
    const port = this.#port === 0 ? [] : ['--port', String(this.#port)]
    this.broker = await BrokerProcess.start({ data: this.#scratch.folder, flags: [...port, ...flags] })
    this.#port = this.broker.port
  }

  /** Fetches all records of a topic, in offset order within each partition. */
  async stored(topic: string): Promise<StoredRecord[]> {
    const records: StoredRecord[] = []
    let place = ''
    for (;;) {
      const path = `/v1/topics/${topic}/records?limit=100000&maxBytes=8MiB${place}`
      const page = await this.broker.call<{ records: StoredRecord[]; cursor: string; caughtUp: boolean }>('GET', path)
      records.push(...page.records)
      if (page.caughtUp) return records
      place = `&cursor=${page.cursor}`
    }
  }

  async end(): Promise<void> {
    await this.broker.kill()
    this.#scratch.remove()
  }
}
