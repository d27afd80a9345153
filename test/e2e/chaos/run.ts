// Runs the chaos test: injects one or two faults per round into a cluster of compiled brokers under load. The cluster
// must recover without intervention after each round. At the end, the responses that clients received are checked
// against the stored log. Every broker must return each record once, in order and at its acknowledged offset, and the
// replicas on disk must be byte-identical.

import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readTopicIntoView } from '../soak/consumer.ts'
import { findConsumerMismatches, type LogView, findLedgerViolations } from '../soak/ledger.ts'
import { SeededRandom } from '../soak/seeded-random.ts'
import { Endurance, ENDURANCE_FAULT_KINDS, enduranceFlags, SURVIVOR } from './endurance.ts'
import { chooseFault } from './faults.ts'
import { CHAOS_GROUP, ChaosWorkload } from './workload.ts'
import { findReplicaDifferences } from './replica-bytes.ts'
import { ChaosCluster, CHAOS_TOPIC } from './chaos-cluster.ts'

export interface ChaosOptions {
  /**
   * Maximum number of rounds. The run also stops after the first round that ends more than `seconds` after the start.
   */
  readonly rounds?: number
  readonly seconds?: number
  readonly seed: number
  readonly brokers: number
  /** The fault kinds to inject. If the list is empty or omitted, all kinds are used. */
  readonly kinds?: readonly string[]
  /** Maximum delay between two requests of a producer. */
  readonly pauseMsMax?: number
  /** If true, the run has a light load, uses every feature and checks for leaks. It requires `seconds`. */
  readonly isEndurance?: boolean
  readonly report?: (line: string) => void
}

export interface ChaosRunStats {
  readonly rounds: number
  /** Number of injected faults by kind. */
  readonly faults: Readonly<Record<string, number>>
  readonly acknowledged: number
  /** Number of records in the log at the end of the run. Every reader has read this many. */
  readonly records: number
  readonly handled: number
  readonly topicLives: number
}

const PARTITIONS = 6
const SEGMENT_BYTES = 1 << 16
const DOUBLE_FAULT_PROBABILITY = 0.5
const PAUSE_MS_MAX = 60
const ROUND_GAP_MS_MAX = 600
const ENDURANCE_PAUSE_MS_MAX = 1_000
const ENDURANCE_ROUND_GAP_MS_MAX = 10_000
const CATCH_UP_TIMEOUT_MS = 60_000
/** Conventional exit code of a process that was terminated by SIGINT. */
const SIGINT_EXIT_CODE = 130

/** Runs the chaos test. Throws on the first violation and keeps the data folder for inspection. */
export async function runChaos(options: ChaosOptions): Promise<ChaosRunStats> {
  const { rounds: roundsMax = Infinity, seconds = Infinity, seed, brokers } = options
  const { isEndurance = false, report = () => {} } = options
  const { kinds = isEndurance ? ENDURANCE_FAULT_KINDS : [] } = options
  const { pauseMsMax = isEndurance ? ENDURANCE_PAUSE_MS_MAX : PAUSE_MS_MAX } = options
  const random = new SeededRandom(seed)
  const scratch = createScratchFolder('chaos')
  const stage = new ChaosCluster(scratch.folder, isEndurance ? enduranceFlags(scratch.folder) : [])
  const faults: Record<string, number> = {}
  let rounds = 0
  let isInterrupted = false
  const interrupt = (): void => {
    isInterrupted = true
    void stage.end().then(() => {
      scratch.remove()
      process.exit(SIGINT_EXIT_CODE)
    })
  }
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt)
  try {
    await stage.begin(brokers)
    await stage.call('PUT', `/v1/topics/${CHAOS_TOPIC}`, {
      partitions: PARTITIONS,
      config: { segmentBytes: SEGMENT_BYTES },
    })
    await stage.whole()
    const load = new ChaosWorkload(stage, random.fork(), PARTITIONS, `chaos-${seed}`, pauseMsMax)
    load.start()
    const endurance = isEndurance ? new Endurance(stage, seconds, report) : null
    await endurance?.start()
    const endsAtMs = Date.now() + seconds * 1_000
    while (rounds < roundsMax && Date.now() < endsAtMs) {
      rounds++
      const struck = await injectRoundFaults(stage, random, kinds, faults, isEndurance ? SURVIVOR : null)
      const struckAtMs = Date.now()
      await stage.whole()
      report(`round ${rounds}: ${struck}; recovered after ${Date.now() - struckAtMs} ms`)
      const failure = load.failure ?? endurance?.failure ?? null
      if (failure !== null) throw failure
      await Bun.sleep(random.between(0, isEndurance ? ENDURANCE_ROUND_GAP_MS_MAX : ROUND_GAP_MS_MAX))
    }
    await endurance?.verify()
    const records = await verifyWorkload(stage, load)
    const wrong = [...(await findReplicaDifferences(stage)), ...stage.errors, ...(endurance?.findGrowth() ?? [])]
    if (wrong.length > 0) throw new Error(wrong.join('\n'))
    await stage.end()
    scratch.remove()
    const acknowledged = load.ledgers.reduce((sum, { ackedCount }) => sum + ackedCount, 0)
    return { rounds, faults, acknowledged, records, handled: load.handled.count, topicLives: load.topics.count }
  } catch (error) {
    // An interrupt makes in-flight operations fail. Ignore the error and wait for the signal handler to exit the
    // process.
    if (isInterrupted) await new Promise<never>(() => {})
    report(`seed ${seed}, ${JSON.stringify(faults)}: failed; broker data and output are kept in ${scratch.folder}`)
    await stage.end()
    throw error
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
  }
}

/** Injects one or two faults. The broker `survivor` is not killed. */
export async function injectRoundFaults(
  stage: ChaosCluster,
  random: SeededRandom,
  kinds: readonly string[],
  faults: Record<string, number>,
  survivor: number | null,
): Promise<string> {
  const chosen = [chooseFault(stage, random, kinds)]
  if (random.chance(DOUBLE_FAULT_PROBABILITY)) chosen.push(chooseFault(stage, random, kinds))
  const isTooMuch = chosen.some(({ isGeneral }) => isGeneral) || chosen.every(({ isLasting }) => isLasting)
  const together = isTooMuch ? chosen.slice(0, 1) : chosen
  const ids = together.some(({ kind }) => kind === 'kill') ? stage.ids.filter((id) => id !== survivor) : stage.ids
  const first = random.between(0, ids.length - 1)
  const told = together.map(async (fault, i) => {
    const id = ids[(first + i) % ids.length]
    faults[fault.kind] = (faults[fault.kind] ?? 0) + 1
    return `${fault.kind} of ${id} (${await fault.strike(stage, id, random.fork(), together.toSpliced(i, 1))})`
  })
  return (await Promise.all(told)).join(' and ')
}

/** Stops the workload and checks its history against the stored log. Resolves to the number of stored records. */
async function verifyWorkload(stage: ChaosCluster, load: ChaosWorkload): Promise<number> {
  await load.stopProducing()
  await stage.whole()
  const startOffsets = (await stage.topic()).partitions.map(({ logStartOffset }) => logStartOffset ?? 0)
  const [stored, ...others] = await Promise.all(
    stage.ids.map(async (id) => {
      const view = load.firstView.upTo(startOffsets)
      await readTopicIntoView(stage.urlOf(id), CHAOS_TOPIC, view)
      return view
    }),
  )
  const wrong = findLedgerViolations(load.ledgers, stored)
  for (const other of others)
    wrong.push(...findConsumerMismatches(other, stored), ...findConsumerMismatches(stored, other))
  for (const [reader, view] of load.views) {
    const isThere = async (): Promise<boolean> => load.failure !== null || view.recordCount >= stored.recordCount
    await pollUntilTrue(Date.now() + CATCH_UP_TIMEOUT_MS, isThere).catch(() =>
      wrong.push(`${reader}: did not reach the end of the log`),
    )
    wrong.push(...findConsumerMismatches(view, stored).map((difference) => `${reader}: ${difference}`))
  }
  const { failure } = load
  if (failure !== null) wrong.push(String(failure))
  wrong.push(...(await findGroupViolations(stage, load, stored)))
  await load.stopReading()
  if (wrong.length > 0) throw new Error(wrong.join('\n'))
  return stored.recordCount
}

/**
 * Checks that the group processed every record and committed the end offset of every partition. Returns the violations.
 */
async function findGroupViolations(stage: ChaosCluster, load: ChaosWorkload, stored: LogView): Promise<string[]> {
  let places: { partition: number; nextOffset: number | null }[] = []
  const isAtEnd = async (): Promise<boolean> => {
    places = (await stage.call<{ partitions: typeof places }>('GET', `/v1/groups/${CHAOS_GROUP}`)).partitions
    return places.every(({ partition, nextOffset }) => nextOffset === stored.partitions[partition].length)
  }
  const faults: string[] = []
  await pollUntilTrue(Date.now() + CATCH_UP_TIMEOUT_MS, isAtEnd).catch(() => {
    faults.push(`the group did not reach the end of the log: ${JSON.stringify(places)}`)
  })
  for (const [partition, { length }] of stored.partitions.entries()) {
    const missed = load.handled.missedBelow(partition, length)
    if (missed.length > 0) faults.push(`records were never processed: ${missed.slice(0, 20).join()} (${missed.length})`)
  }
  return faults
}
