// Tests replication of large binary batches on three broker processes, which free each received buffer as soon as it is
// written or evicted. More data is written than the cache of recent writes holds.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { limits } from '../../../src/core/foundation/base/index.ts'
import { decodeBatchValues } from '../../core/storage/log/log-rig.ts'
import { buildBatchFromRecords } from '../../core/storage/record/batch-draft.ts'
import { createPlainRecord } from '../../core/storage/record/plain-record.ts'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { readLogBytes } from '../chaos/replica-bytes.ts'

const BROKERS = [1, 2, 3]
const BATCH_RECORDS = 25
const VALUE_BYTES = 10_000
const REQUESTS = Math.ceil((1.25 * limits.RECENT_BYTES_MAX) / (2 * BATCH_RECORDS * VALUE_BYTES))
const RECORDS = REQUESTS * 2 * BATCH_RECORDS
const WAIT_TIMEOUT_MS = 60_000
const HEADERS = { 'content-type': 'application/vnd.naru.batch' }

const valueAt = (offset: number): string => ''.padEnd(VALUE_BYTES, `${offset} `)

function buildBatch(producerId: number, baseSequence: number): Uint8Array {
  const records = Array.from({ length: BATCH_RECORDS }, (_, offset) =>
    createPlainRecord({ offset, value: valueAt(baseSequence + offset) }),
  )
  return buildBatchFromRecords(records, { producerId, producerEpoch: 0, baseSequence })
}

test('three replicas of large batches are identical and contain the produced values', () =>
  ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await broker.call('POST', '/v1/cluster/upgrade', {})
    await broker.call('PUT', '/v1/topics/t', { partitions: 1, replicationFactor: 3 })
    const { topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/t')
    const { producerId } = await broker.call<{ producerId: number }>('POST', '/v1/producers')
    for (let request = 0; request < REQUESTS; request++) {
      const first = request * 2 * BATCH_RECORDS
      const body = Buffer.concat([buildBatch(producerId, first), buildBatch(producerId, first + BATCH_RECORDS)])
      const url = `${cluster.urlOf(BROKERS[request % 3])}/v1/topics/t/partitions/0/batches`
      await pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () => (await fetch(url, { method: 'POST', body, headers: HEADERS })).ok,
      )
    }

    const logOf = (id: number): Buffer => readLogBytes(join(cluster.folder, String(id), 'topics', topicId), 0)
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => new Set(BROKERS.map((id) => logOf(id).length)).size === 1,
    )
    const [first, ...others] = BROKERS.map(logOf)
    expect(others.map((log) => log.equals(first))).toEqual([true, true])
    const stored = decodeBatchValues(first)
    expect(stored).toHaveLength(RECORDS)
    expect(stored.filter(({ offset, value }) => value !== valueAt(offset)).map(({ offset }) => offset)).toEqual([])
  }))
