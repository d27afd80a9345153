// Tests that an empty broker receives a metadata snapshot if it joins after the start of the metadata log was deleted.

import { expect, test } from 'bun:test'
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const SNAPSHOT_BYTES = 16 * 1024
const CONFIG_CHANGE_COUNT = 800
const CONCURRENCY = 16

interface TopicView {
  config: Record<string, { value: unknown }>
}

test('an empty broker that joins the cluster catches up from a metadata snapshot', async () => {
  await ClusterProcesses.run(
    3,
    async (cluster) => {
      await cluster.broker(1).setUp('PUT', '/v1/topics/changing')
      let next = 0
      const change = async (): Promise<void> => {
        while (next < CONFIG_CHANGE_COUNT) {
          await cluster
            .broker((next % 3) + 1)
            .call('PATCH', '/v1/topics/changing', { config: { retentionMs: 60_000 + next++ } })
        }
      }
      await Promise.all(Array.from({ length: CONCURRENCY }, change))
      await cluster.broker(2).call('PATCH', '/v1/topics/changing', { config: { retentionMs: 12_345_678 } })

      await cluster.kill(3)
      rmSync(join(cluster.folder, '3'), { recursive: true })
      // A node id is bound to its data directory, so the empty broker joins with a new id.
      await cluster.startBroker(4)
      await waitUntil(async () => {
        const view = await fetch(`${cluster.urlOf(4)}/v1/topics/changing`)
        return view.ok && ((await view.json()) as TopicView).config['retentionMs'].value === 12_345_678
      })
      const files = readdirSync(join(cluster.folder, '4', 'metadata'))
      expect(files.filter((name) => name.endsWith('.snapshot'))).not.toEqual([])
      const firstLog = files.filter((name) => name.endsWith('.log')).toSorted()[0]
      expect(Number.parseInt(firstLog, 10)).toBeGreaterThan(1)

      await waitUntil(async () => {
        const { voters } = await cluster.broker(1).call<{ voters: number[] }>('PUT', '/v1/cluster/voters/4')
        return voters.includes(4)
      })
    },
    ['--metadata-snapshot-bytes', String(SNAPSHOT_BYTES)],
  )
})
