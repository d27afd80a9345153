// A broker that is repeatedly killed and restarted on one data folder. Clients request its URL before each call and
// wait while it is down. Producers are admitted later than readers, so that the recovered data can be verified before
// new writes.

import { BrokerProcess } from '../../support/broker-process.ts'

/** Provides broker URLs to clients. Both methods wait until a broker is available. */
export interface BrokerUrlProvider {
  urlToRead(): Promise<string>
  urlToWrite(): Promise<string>
}

export class RestartableBroker implements BrokerUrlProvider {
  readonly #data: string
  readonly #flags: readonly string[]
  #broker: BrokerProcess | null = null
  readonly #readers = new UrlGate()
  readonly #producers = new UrlGate()

  constructor(data: string, flags: readonly string[] = []) {
    this.#data = data
    this.#flags = flags
  }

  get broker(): BrokerProcess {
    if (this.#broker === null) throw new Error('no broker is running')
    return this.#broker
  }

  /** Starts a broker and admits the readers. */
  async start(): Promise<void> {
    this.#broker = await BrokerProcess.start({ data: this.#data, flags: this.#flags })
    this.#readers.open(this.#broker.url)
  }

  /** Spawns a broker and kills it after `afterMs`, possibly during startup. */
  async startAndKill(afterMs: number): Promise<void> {
    const broker = BrokerProcess.spawn({ data: this.#data, flags: this.#flags })
    await Bun.sleep(afterMs)
    await broker.kill()
  }

  letProducersIn(): void {
    this.#producers.open(this.broker.url)
  }

  async kill(): Promise<void> {
    this.#readers.shut()
    this.#producers.shut()
    await this.#broker?.kill()
    this.#broker = null
  }

  /** Resolves to the broker's URL once readers are admitted. */
  urlToRead(): Promise<string> {
    return this.#readers.passed
  }

  urlToWrite(): Promise<string> {
    return this.#producers.passed
  }
}

class UrlGate {
  passed!: Promise<string>
  #open!: (url: string) => void

  constructor() {
    this.shut()
  }

  open(url: string): void {
    this.#open(url)
  }

  shut(): void {
    this.passed = new Promise((resolve) => {
      this.#open = resolve
    })
  }
}
