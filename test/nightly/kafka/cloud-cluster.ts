// Three brokers under the `cloud` profile, whose Kafka ports have the same round-trip time as their HTTP ports.

import { PROFILES } from '../../support/broker-host.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { DelayingProxy } from '../../support/delaying-proxy.ts'
import { kafkaPortOf } from '../../support/kafka/wire-client.ts'

const IDS = [1, 2, 3]

export class CloudCluster {
  readonly cluster: FailoverCluster
  readonly #proxies = IDS.map(() => new DelayingProxy(() => PROFILES.cloud.clientRoundTripMs))
  readonly bootstrap = this.#proxies.map(({ port }) => `127.0.0.1:${port}`).join()

  constructor(flags: readonly string[] = []) {
    this.cluster = new FailoverCluster(flags, {}, undefined, PROFILES.cloud)
  }

  async start(): Promise<void> {
    for (const id of IDS) await this.#startBroker(id)
    await this.cluster.settled(IDS.length)
  }

  /** Kills each broker in turn, and then hangs the disk of a leader of `topic`. `progress` must resolve during each fault. */
  async runFaults(topic: string, progress: () => Promise<unknown>): Promise<void> {
    const { cluster } = this
    for (const id of IDS) {
      await this.#waitUntilInSync()
      await cluster.kill(id)
      // A dead broker refuses connections. franz-go takes one that is accepted and then closed for a configuration error.
      this.#proxies[id - 1].stop()
      await progress()
      await this.#startBroker(id)
      this.#proxies[id - 1].resume()
    }
    await this.#waitUntilInSync()
    const { partitions } = await cluster
      .broker(1)
      .call<{ partitions: { leader: number }[] }>('GET', `/v1/topics/${topic}`)
    const host = cluster.host(partitions[0].leader)
    host.set({ isDiskHung: true })
    await progress()
    host.set({ isDiskHung: false })
    await this.#waitUntilInSync()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.end()
    for (const proxy of this.#proxies) proxy.stop()
  }

  async #startBroker(id: number): Promise<void> {
    const proxy = this.#proxies[id - 1]
    const broker = await this.cluster.startBroker(id, [
      '--kafka-port',
      '0',
      '--kafka-advertise',
      `127.0.0.1:${proxy.port}`,
    ])
    await waitUntil(() => (proxy.target = kafkaPortOf(broker)) > 0)
  }

  async #waitUntilInSync(): Promise<void> {
    await this.cluster.settled(IDS.length)
    for (const id of IDS)
      await waitUntil(async () =>
        /^naru_partitions_under_replicated 0$/m.test(await (await fetch(`${this.cluster.urlOf(id)}/metrics`)).text()),
      )
  }
}
