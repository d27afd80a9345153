// Entry point of scripts/soak, which runs long versions of the end-to-end stress tests.

import { parseArgs } from 'node:util'
import { FAULT_KINDS } from './chaos/faults.ts'
import { runChaos } from './chaos/run.ts'
import { runArchiveSoak } from './soak/archive-run.ts'
import { runCrashSoak } from './soak/crash-run.ts'
import {
  type FailoverScenario,
  FAILOVER_LATENCY_TARGETS,
  formatFailoverTable,
  runFailoverSoak,
} from './soak/failover-run.ts'
import { runGroupChurn } from './soak/group-run.ts'
import { runQueueSoak } from './soak/queue-run.ts'
import { runScheduleSoak } from './soak/schedule-run.ts'
import { runTransactionSoak } from './soak/transaction-run.ts'

const HELP = `Usage: scripts/soak [MODE] [OPTIONS]

Runs one long stress test against the executable. Without a mode, it repeatedly kills one broker under load and
verifies the data after each restart.

Modes:
  --groups SECONDS   Run 200 group members that join, leave and crash on 64 partitions. Runs for SECONDS with
                     at-least-once delivery, then for SECONDS with at-most-once delivery.
  --transactions N   Copy N records in transactions while the workers and three brokers crash.
  --queues N         Process N jobs with 100 receivers that hang and crash, while three brokers crash.
  --schedules N      Deliver N scheduled records while three brokers crash.
  --archive GB       Archive a topic of GB gigabytes, then read all of it with six kinds of reader concurrently.
  --failovers N      Run each failover scenario N times on three brokers and print how long clients waited.
  --cluster SECONDS  Inject faults into a replicated cluster under a mixed client load for SECONDS.

Options:
  --seed S           Seed for random choices (default: random). Timing is not reproduced. Ignored by --failovers.
  --rounds N         Without a mode: number of kill and restart rounds (default: 50).
  --up MS            Without a mode: longest time under load before each kill (default: 1500).
  --minutes N        With --schedules: period over which the records become due (default: 10).
  --older FILE       With --failovers: executable to upgrade from. Without it, rolling upgrades are skipped.
  --brokers N        With --cluster: number of brokers (default: 3 for half of the time, then 5).
  --endurance        With --cluster: run three brokers under a light load that uses every feature, take two backups,
                     and check that memory and open descriptors stay flat. Linux only.
  --fault NAME       With --failovers or --cluster: inject only this fault. May be repeated.
  --help             Print this help.

Faults for --failovers: ${Object.keys(FAILOVER_LATENCY_TARGETS).join(', ')}
Faults for --cluster: ${FAULT_KINDS.join(', ')}

Environment:
  NARU_BINARY        Executable to test (default: dist/naru).`

const { values: options } = parseArgs({
  options: {
    rounds: { type: 'string', default: '50' },
    seed: { type: 'string' },
    up: { type: 'string', default: '1500' },
    groups: { type: 'string' },
    transactions: { type: 'string' },
    queues: { type: 'string' },
    schedules: { type: 'string' },
    minutes: { type: 'string', default: '10' },
    archive: { type: 'string' },
    failovers: { type: 'string' },
    fault: { type: 'string', multiple: true },
    older: { type: 'string' },
    cluster: { type: 'string' },
    brokers: { type: 'string' },
    endurance: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
if (options.help) {
  console.log(HELP)
  process.exit(0)
}

const seed = Number(options.seed ?? Math.floor(Math.random() * 2 ** 32))
if (options.groups !== undefined) {
  for (const delivery of ['at-least-once', 'at-most-once'] as const) {
    const figures = await runGroupChurn({
      seed,
      members: 200,
      partitions: 64,
      churnMs: Number(options.groups) * 1_000,
      delivery,
      kill: true,
      report: (line) => console.log(line),
    })
    console.log(`${delivery}: ${JSON.stringify(figures)}`)
  }
  process.exit(0)
}
if (options.transactions !== undefined) {
  const figures = await runTransactionSoak({
    records: Number(options.transactions),
    seed,
    report: (line) => console.log(line),
  })
  console.log(
    `seed ${seed}: every input was copied exactly once and in key order, and every transaction was atomic: ${JSON.stringify(figures)}`,
  )
  process.exit(0)
}
if (options.schedules !== undefined) {
  const figures = await runScheduleSoak({
    records: Number(options.schedules),
    spanMs: Number(options.minutes) * 60_000,
    seed,
    report: (line) => console.log(line),
  })
  console.log(
    `seed ${seed}: every record was delivered once and not early, unless it was cancelled: ${JSON.stringify(figures)}`,
  )
  process.exit(0)
}
if (options.archive !== undefined) {
  const figures = await runArchiveSoak({
    bytes: Number(options.archive) * 1e9,
    seed,
    report: (line) => console.log(line),
  })
  console.log(
    `seed ${seed}: every record was read in order and unchanged, and corruption was reported: ${JSON.stringify(figures)}`,
  )
  process.exit(0)
}
if (options.queues !== undefined) {
  const figures = await runQueueSoak({ jobs: Number(options.queues), seed, report: (line) => console.log(line) })
  console.log(
    `seed ${seed}: every job was acknowledged or dead-lettered, and no acknowledged job was redelivered: ${JSON.stringify(figures)}`,
  )
  process.exit(0)
}
if (options.failovers !== undefined) {
  const faults = options.fault as FailoverScenario[] | undefined
  const unknown = faults?.find((fault) => !(fault in FAILOVER_LATENCY_TARGETS))
  if (unknown !== undefined) throw new Error(`--fault: unknown fault "${unknown}"`)
  const figures = await runFailoverSoak({
    rounds: Number(options.failovers),
    ...(faults && { faults }),
    older: options.older,
    report: (line) => console.log(line),
  })
  console.log(formatFailoverTable(figures))
  process.exit(0)
}
if (options.cluster !== undefined) {
  const counts = options.brokers !== undefined ? [Number(options.brokers)] : options.endurance ? [3] : [3, 5]
  for (const brokers of counts) {
    const { rounds, faults, acknowledged, records, handled, topicLives } = await runChaos({
      seconds: Number(options.cluster) / counts.length,
      seed,
      brokers,
      ...(options.fault && { kinds: options.fault }),
      isEndurance: options.endurance,
      report: (line) => console.log(line),
    })
    console.log(
      `seed ${seed}, ${brokers} brokers, ${rounds} rounds: ${JSON.stringify(faults)}\n` +
        `${acknowledged} records acknowledged, ${records} in the log; no broker or reader has lost, duplicated, ` +
        `reordered or misplaced records; ${handled} processed by the group, ${topicLives} topics created and deleted; replicas are byte-identical`,
    )
  }
  process.exit(0)
}
const figures = await runCrashSoak({
  rounds: Number(options.rounds),
  seed,
  upMsMax: Number(options.up),
  report: (line) => console.log(line),
})
console.log(
  `${figures.kills} kills in ${figures.rounds} rounds: ${figures.acked} records acknowledged, all read back once and in order; ` +
    `${figures.records} in the log`,
)
process.exit(0)
