// Keeps writing numbered records over HTTP, so that a program has work in flight when a broker is killed.

import { Producer } from '../../../src/client/index.ts'
import type { ClusterProcesses } from '../../support/cluster.ts'

const PAUSE_MS = 50

export class Feeder {
  /** The number of acknowledged records. */
  count = 0
  readonly #done: Promise<void>
  #isStopped = false

  constructor(cluster: ClusterProcesses, topic: string, recordOf: (i: number) => { key: string; value: unknown }) {
    const producer = new Producer({ brokers: cluster.up.map((id) => cluster.urlOf(id)) })
    const feed = async (): Promise<void> => {
      await using cleanup = new AsyncDisposableStack()
      cleanup.defer(() => producer.close())
      for (; !this.#isStopped; await Bun.sleep(PAUSE_MS)) {
        await producer.send(topic, recordOf(this.count))
        this.count++
      }
    }
    this.#done = feed()
  }

  stop(): Promise<void> {
    this.#isStopped = true
    return this.#done
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }
}
