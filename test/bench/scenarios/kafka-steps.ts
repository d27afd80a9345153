// Measures how long the largest Kafka requests hold the event loop. The figures are CPU time, and include garbage
// collections.

import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess } from '../../support/broker-process.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { BrokerProbe } from '../probe.ts'
import type { ComparisonRun } from '../runner/run.ts'

const SECTION = 'Longest step of the Kafka listener'
/** The first requests of a kind run before their code is compiled, so they have a column of their own. */
const COLD_REQUESTS = 3
const ITEMS = [...Array(32_000).keys()]

function encodeBatches(): Record<string, Uint8Array> {
  const small = Array.from({ length: 50_000 }, () => crypto.randomUUID().padEnd(150, 'x'))
  const headers = Array(1_000).fill(['h', '\xff'])
  return {
    '1 MB of small records': encodeBatch(small.slice(0, 6_000)),
    '8 MB of small records': encodeBatch(small),
    '8 MB of small records, zstd': encodeBatch(small, { codec: 'zstd' }),
    '8 MB of dense 1 MB JSON values': encodeBatch(Array(8).fill(JSON.stringify(Array(160_000).fill([1, 2])))),
    '200 records with 1,000 binary headers': encodeBatch(Array(200).fill({ value: 'v', headers })),
  }
}

export async function measureKafkaSteps(run: ComparisonRun): Promise<void> {
  const folder = mkdtempSync(join(run.options.dataFolder, 'naru-'))
  const probe = new BrokerProbe(folder, 1)
  const flags = ['--kafka-port=0', '--kafka-fetch-compression=zstd']
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags, environment: probe.environment })
  await using cleanup = new AsyncDisposableStack()
  cleanup.defer(() => broker.kill())
  const client = WireClient.connect(kafkaPortOf(broker))
  cleanup.defer(() => client.close())
  const measure = async (label: string, send: () => Promise<object>): Promise<void> => {
    const holdsMs: number[] = []
    while (holdsMs.length < COLD_REQUESTS + run.options.rounds) {
      await probe.takeCost()
      const response = await send()
      if ('errorCode' in response && response.errorCode !== 0)
        throw new Error(`${label}: error ${Number(response.errorCode)}`)
      holdsMs.push((await probe.takeCost()).holdMs)
    }
    console.error(`${label}: ${holdsMs.map((ms) => ms.toFixed(1)).join(', ')}`)
    const samples = { Warm: holdsMs.slice(COLD_REQUESTS), Cold: holdsMs.slice(0, COLD_REQUESTS) }
    run.results.rows.push({ section: SECTION, label, unit: 'ms', better: 'lower', isCharted: false, samples })
  }
  for (const [index, [label, batch]] of Object.entries(encodeBatches()).entries()) {
    await broker.call('PUT', `/v1/topics/t${index}`, { partitions: 1 })
    await measure(`Produce ${label}`, () => client.produce(`t${index}`, batch))
    const bytes = label.startsWith('8 MB') ? 8e6 : 1e6
    await measure(`Fetch ${label}`, () => client.fetch(`t${index}`, 0, { partitionMaxBytes: bytes }))
  }
  const name = 't0'
  await measure('Produce to 32,000 partitions', () =>
    client.send('Produce', {
      acks: 1,
      topicData: [{ name, partitionData: ITEMS.map((index) => ({ index, records: null })) }],
    }),
  )
  await measure('Fetch from 32,000 partitions', () =>
    client.send('Fetch', { topics: [{ topic: name, partitions: ITEMS.map((partition) => ({ partition })) }] }, 12),
  )
  await measure('List 32,000 offsets', () =>
    client.send('ListOffsets', { topics: [{ name, partitions: ITEMS.map(() => ({ timestamp: -1 })) }] }),
  )
  await measure('Metadata of 32,000 topics', () =>
    client.send('Metadata', { allowAutoTopicCreation: false, topics: ITEMS.map((i) => ({ name: `n${i}` })) }),
  )
}
