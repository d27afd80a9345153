// Sends the same seeded requests to Apache Kafka and to Naru. With NARU_RECORD=1, it also rewrites the recording of
// Kafka's responses that the default tests use.

import { afterAll, expect, test } from 'bun:test'
import {
  compareTranscripts,
  RECORDED_SEED,
  RECORDING_PATH,
  transcribe,
  transcribeNaru,
} from '../../e2e/kafka/oracle/comparison.ts'
import { startApacheKafka } from './apache-kafka.ts'

const SEEDS = Array.from({ length: Number(process.env['NARU_ROUNDS'] ?? 2) }, (_, i) => RECORDED_SEED + i)
const cleanup = new AsyncDisposableStack()
afterAll(() => cleanup.disposeAsync())
const [port, oldPort] = await Promise.all([startApacheKafka(cleanup), startApacheKafka(cleanup, '3.9')])

test.each(SEEDS)('with seed %d, the responses differ from those of Kafka exactly as the manual says', async (seed) => {
  const kafka = await transcribe(port, seed, oldPort)
  if (seed === RECORDED_SEED && process.env['NARU_RECORD'] === '1')
    await Bun.write(RECORDING_PATH, Bun.gzipSync(JSON.stringify(kafka), { level: 9 }))
  expect(compareTranscripts(kafka, await transcribeNaru(seed))).toEqual({ unlisted: [], obsolete: [] })
})
