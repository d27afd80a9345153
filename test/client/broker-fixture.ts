// Shared fixture for the client tests: a broker process that can be restarted on the same port, with access to its
// stored records.

import { BrokerProcess, createScratchFolder, type StoredRecord } from '../support/broker-process.ts'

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
  stored(topic: string): Promise<StoredRecord[]> {
    return this.broker.readAll(topic)
  }

  async end(): Promise<void> {
    await this.broker.kill()
    this.#scratch.remove()
  }
}
