// Three brokers whose Kafka addresses survive restarts. Under the `cloud` profile, their Kafka ports have the same
// round-trip time as their HTTP ports.

import { PROFILES } from '../../support/broker-host.ts'
import { type BrokerProcess, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses, FailoverCluster } from '../../support/cluster.ts'
import { DelayingProxy } from '../../support/delaying-proxy.ts'
import { findFreePort } from '../../support/free-port.ts'
import { kafkaPortOf } from '../../support/kafka/wire-client.ts'

const IDS = [1, 2, 3]

export class KafkaCluster {
  readonly cluster: ClusterProcesses
  readonly bootstrap: string
  readonly #proxies: DelayingProxy[]
  readonly #ports: number[]
  readonly #isPortMapped: boolean

  /** With `isPortMapped`, the address of a dead broker accepts connections and closes them, as behind a proxy. */
  constructor(profile: 'local' | 'cloud', flags: readonly string[] = [], { isPortMapped = false } = {}) {
    this.#isPortMapped = isPortMapped
    const isCloud = profile === 'cloud'
    this.cluster = isCloud ? new FailoverCluster(flags, {}, undefined, PROFILES.cloud) : new ClusterProcesses(flags)
    this.#proxies =
      isCloud || isPortMapped
        ? IDS.map(() => new DelayingProxy(() => (isCloud ? PROFILES.cloud.clientRoundTripMs : 0)))
        : []
    this.#ports = IDS.map((id) => this.#proxies.at(id - 1)?.port ?? findFreePort())
    this.bootstrap = this.#ports.map((port) => `127.0.0.1:${port}`).join()
  }

  /** Any running broker. */
  get broker(): BrokerProcess {
    return this.cluster.broker(this.cluster.up[0])
  }

  async start(): Promise<void> {
    for (const id of IDS) await this.#startBroker(id)
    await this.cluster.settled(IDS.length)
  }

  /** Kills and restarts each broker in turn. `progress` must resolve while the broker is down. */
  async killEach(progress: (id: number) => Promise<unknown>): Promise<void> {
    const { cluster } = this
    for (const id of IDS) {
      await this.#waitUntilInSync()
      await cluster.kill(id)
      // A dead broker refuses connections. franz-go takes one that is accepted and then closed for a configuration error.
      if (!this.#isPortMapped) this.#proxies.at(id - 1)?.stop()
      await progress(id)
      await this.#startBroker(id)
      if (!this.#isPortMapped) this.#proxies.at(id - 1)?.resume()
    }
    await this.#waitUntilInSync()
  }

  /** Like `killEach`, and then hangs the disk of a leader of `topic`. It needs the `cloud` profile. */
  async runFaults(topic: string, progress: () => Promise<unknown>): Promise<void> {
    const { cluster } = this
    await this.killEach(() => progress())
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
    const proxy = this.#proxies.at(id - 1)
    if (proxy === undefined) {
      await this.cluster.startBroker(id, ['--kafka-port', String(this.#ports[id - 1])])
      return
    }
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
