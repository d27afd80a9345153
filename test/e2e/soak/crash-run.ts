// Soak test that repeatedly kills the broker with SIGKILL under load and verifies its data after each restart.
//
// In each round, producers of every kind write and a consumer follows, until the broker is killed after a random time.
// Sometimes the next process is also killed during startup. The test then restarts the broker on the same folder, reads
// all records through the public API, and compares them with the producers' acknowledgements and the consumer's
// records.

import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { LiveConsumer, readTopicIntoView } from './consumer.ts'
import { findConsumerMismatches, LogView, ProducerLedger, findLedgerViolations } from './ledger.ts'
import {
  JsonProducer,
  IdempotentNdjsonProducer,
  StreamingNdjsonProducer,
  type SoakProducer,
  type SoakProducerDeps,
  IdempotentRawProducer,
  RawProducer,
  SequenceNumberProducer,
} from './producers.ts'
import { SeededRandom } from './seeded-random.ts'
import { RestartableBroker } from './restartable-broker.ts'

export interface CrashSoakOptions {
  rounds: number
  seed: number
  /** Longest time that a broker runs before it is killed. */
  upMsMax: number
  report: (line: string) => void
}

export interface CrashSoakResult {
  rounds: number
  kills: number
  records: number
  acked: number
}

const TOPIC = 'soak'
/**
 * Partition counts to choose from. With few partitions each file is synced directly, and with many they are synced
 * through the shared journal.
 */
const PARTITIONS = [1, 3, 40]
/** Segments are small, so that some kills happen during a segment roll. */
const SEGMENT_BYTES = [64 << 10, 256 << 10]
const UP_MS_MIN = 50
const STARTUP_KILL_PROBABILITY = 0.3
const KILL_IN_START_MS_MAX = 150
const CATCH_UP_MS_MAX = 30_000

const PRODUCER_KINDS: readonly { name: string; make: (world: SoakProducerDeps) => SoakProducer }[] = [
  { name: 'raw', make: (world) => new RawProducer(world) },
  { name: 'raw', make: (world) => new RawProducer(world) },
  { name: 'raw with key', make: (world) => new IdempotentRawProducer(world) },
  { name: 'JSON', make: (world) => new JsonProducer(world) },
  { name: 'JSON', make: (world) => new JsonProducer(world) },
  { name: 'NDJSON with key', make: (world) => new IdempotentNdjsonProducer(world) },
  { name: 'NDJSON stream', make: (world) => new StreamingNdjsonProducer(world) },
  { name: 'sequences', make: (world) => new SequenceNumberProducer(world) },
  { name: 'sequences', make: (world) => new SequenceNumberProducer(world) },
]

/** Runs the crash soak test. Throws at the first violation and keeps the data folder for inspection. */
export async function runCrashSoak({ rounds, seed, upMsMax, report }: CrashSoakOptions): Promise<CrashSoakResult> {
  const random = new SeededRandom(seed)
  const partitionCount = random.pick(PARTITIONS)
  const segmentBytes = random.pick(SEGMENT_BYTES)
  const scratch = createScratchFolder('soak')
  const site = new RestartableBroker(scratch.folder)
  const ledgers = PRODUCER_KINDS.map(({ name }, id) => new ProducerLedger(id, name))
  const live = new LogView(partitionCount)
  const consumer = new LiveConsumer(site, TOPIC, live)
  const producers = PRODUCER_KINDS.map(({ make }, id) =>
    make({
      site,
      topic: TOPIC,
      partitionCount,
      random: random.fork(),
      ledger: ledgers[id],
      runName: `soak-${seed}`,
    }),
  )
  let failure: Error | null = null
  let kills = 0
  try {
    await site.start()
    await site.broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions: partitionCount, config: { segmentBytes } })
    report(`seed ${seed}: ${partitionCount} partitions, segments of ${segmentBytes >> 10} KiB`)
    consumer.start()
    for (const producer of producers) producer.start((error) => (failure ??= error))
    for (let round = 1; round <= rounds; round++) {
      const upMs = random.between(UP_MS_MIN, upMsMax)
      site.letProducersIn()
      await Bun.sleep(upMs)
      await site.kill()
      kills++
      while (random.chance(STARTUP_KILL_PROBABILITY)) {
        await site.startAndKill(random.between(1, KILL_IN_START_MS_MAX))
        kills++
      }
      const startedAt = performance.now()
      await site.start()
      const startMs = performance.now() - startedAt
      const stored = await verifyStoredRecords(site, ledgers, live, consumer)
      if (failure !== null) throw failure as Error
      report(
        `round ${round}/${rounds}: up ${upMs} ms, started in ${startMs.toFixed(0)} ms, ${stored.recordCount} records`,
      )
    }
    site.letProducersIn()
    for (const producer of producers) await producer.stop()
    if (failure !== null) throw failure as Error
    const stored = await verifyStoredRecords(site, ledgers, live, consumer)
    await consumer.stop()
    const acked = ledgers.reduce((sum, ledger) => sum + ledger.ackedCount, 0)
    for (const { kind, sent, ackedCount } of ledgers)
      report(`  ${kind.padEnd(16)} ${sent} sent, ${ackedCount} acknowledged`)
    await site.kill()
    scratch.remove()
    return { rounds, kills, records: stored.recordCount, acked }
  } catch (error) {
    const output = outputOf(site)
    await site.kill()
    report(`seed ${seed}; data kept in ${scratch.folder}\n${output}`)
    throw error
  }
}

/**
 * Reads all records and compares them with the producers' ledgers and the live consumer. Producers are blocked or
 * stopped while this runs.
 */
async function verifyStoredRecords(
  site: RestartableBroker,
  ledgers: readonly ProducerLedger[],
  live: LogView,
  consumer: LiveConsumer,
): Promise<LogView> {
  const stored = new LogView(live.partitions.length)
  await readTopicIntoView(site.broker.url, TOPIC, stored)
  const caughtUp = async (): Promise<boolean> => consumer.failure !== null || live.recordCount >= stored.recordCount
  await pollUntilTrue(Date.now() + CATCH_UP_MS_MAX, caughtUp)
  if (consumer.failure !== null) throw consumer.failure
  const wrong = [...findLedgerViolations(ledgers, stored), ...findConsumerMismatches(live, stored)]
  if (wrong.length > 0) throw new Error(wrong.join('\n'))
  return stored
}

function outputOf(site: RestartableBroker): string {
  try {
    return site.broker.output
  } catch {
    return '(no broker was running)'
  }
}
