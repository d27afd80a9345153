// Three brokers of one version, with a proxy on each link that counts the bytes between them.

import { randomBytes } from 'node:crypto'
import type { HostConditions } from '../../support/broker-host.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { writeLauncher } from '../../support/slow-clients/brokers.ts'

export interface Version {
  readonly name: string
  readonly binary: string
  /** The folder that contains its `naru_client`. */
  readonly pythonClient: string
}

export type Stage = Awaited<ReturnType<typeof startStage>>

export async function startStage({ binary }: Version, conditions: HostConditions, memoryMib = 1_024) {
  const cluster = new ClusterProcesses([], {}, undefined, conditions)
  const stage = {
    cluster,
    peerBytes: 0,
    /** Bypasses the proxy. */
    urlOf: (id: number) => `http://127.0.0.1:${cluster.broker(id).port}`,
    async call(this: void, id: number, method: string, path: string, body?: unknown): Promise<Response> {
      const init =
        body === undefined ? {} : { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
      const response = await fetch(`${stage.urlOf(id)}/v1/${path}`, { method, ...init })
      if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`)
      return response
    },
    /** Creates a topic with `batches` in each partition, whose values do not compress well. */
    async fill(
      this: void,
      topic: string,
      settings: { partitions: number },
      batches: number,
      records: number,
      bytes: number,
    ) {
      await cluster.broker(1).setUp('PUT', `/v1/topics/${topic}`, settings)
      const randomText = () => randomBytes(0.75 * bytes).toString('base64')
      const batch = Array.from({ length: records }, () => ({ value: randomText() }))
      for (let n = 0; n < batches * settings.partitions; n++)
        await stage.call(1, 'POST', `topics/${topic}/partitions/${n % settings.partitions}/records`, batch)
    },
    [Symbol.asyncDispose]: () => cluster.end(),
  }
  try {
    const launcher = writeLauncher(cluster.folder, binary, memoryMib * 2 ** 20)
    for (const id of [1, 2, 3]) {
      await cluster.startBroker(id, [], launcher)
      cluster.host(id).proxy!.onData = (chunk) => (stage.peerBytes += chunk.length)
    }
    await cluster.settled(3)
    return stage
  } catch (error) {
    await cluster.end()
    throw error
  }
}
