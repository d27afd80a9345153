// Sends the same seeded requests to Apache Kafka and to Naru. With NARU_RECORD=1, it also rewrites the recording of
// Kafka's responses that the default tests use.

import { $ } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import {
  compareTranscripts,
  RECORDED_SEED,
  RECORDING_PATH,
  transcribe,
  transcribeNaru,
} from '../../e2e/kafka/oracle/comparison.ts'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { WireClient } from '../../support/kafka/wire-client.ts'
import { JAVA, writeProperties } from './tools.ts'

const SEEDS = Array.from({ length: Number(process.env['NARU_ROUNDS'] ?? 5) }, (_, i) => RECORDED_SEED + i)
const cleanup = new AsyncDisposableStack()
const port = findFreePort()

beforeAll(async () => {
  const { folder } = cleanup.adopt(createScratchFolder('kafka'), ({ remove }) => remove())
  const controller = `127.0.0.1:${findFreePort()}`
  const file = writeProperties(join(folder, 'server.properties'), {
    'node.id': 1,
    'process.roles': 'broker,controller',
    'log.dirs': join(folder, 'data'),
    listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://${controller}`,
    'controller.listener.names': 'CONTROLLER',
    'controller.quorum.voters': `1@${controller}`,
    'auto.create.topics.enable': false,
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
  })
  await $`${JAVA} kafka.tools.StorageTool format --cluster-id bmFydS1vcmFjbGUtdGVzdA --config ${file}`.quiet()
  const kafka = Bun.spawn([...JAVA, 'kafka.Kafka', file], { stdout: 'ignore', stderr: 'ignore' })
  cleanup.defer(async () => {
    kafka.kill('SIGKILL')
    await kafka.exited
  })
  await pollUntilTrue(Date.now() + 120_000, async () => {
    using client = WireClient.connect(port)
    return (await client.send('Metadata', {})).brokers.length === 1
  })
})
afterAll(() => cleanup.disposeAsync())

test.each(SEEDS)('with seed %d, the responses differ from those of Kafka exactly as the manual says', async (seed) => {
  const kafka = await transcribe(port, seed)
  if (seed === RECORDED_SEED && process.env['NARU_RECORD'] === '1')
    await Bun.write(RECORDING_PATH, Bun.gzipSync(JSON.stringify(kafka), { level: 9 }))
  expect(compareTranscripts(kafka, await transcribeNaru(seed))).toEqual({ unlisted: [], obsolete: [] })
})
