// `naru demo`: runs a temporary three-broker cluster with sample traffic, and optionally kills its brokers in turn.

import type { Command } from 'commander'
import { parseDurationOption } from '../duration.ts'
import {
  CommandError,
  EXIT_CODES,
  exitCodeForSignal,
  isTerminal,
  print,
  ProgressDisplay,
  UsageError,
} from '../output.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'
import { DEMO_BROKER_IDS, LocalCluster } from './local-cluster.ts'
import { SampleTraffic } from './sample-traffic.ts'

interface DemoOptions {
  port: number
  kafkaPort?: number
  chaos?: boolean
  duration?: number
}

const STATUS_INTERVAL_MS = 1_000
const FIRST_KILL_DELAY_MS = 2_000
const DOWNTIME_MS = 4_000
const UPTIME_MS = 8_000
const HEALTHY_TIMEOUT_MS = 60_000

export function addDemoCommand(program: Command): void {
  program
    .command('demo')
    .description('run three local brokers with sample traffic in a temporary folder; Ctrl-C removes everything')
    .option(
      '--port <port>',
      'port of the first broker and its console; 0 picks a free port',
      parseNonNegativeIntegerOption,
      7070,
    )
    .option(
      '--kafka-port <port>',
      'accept Kafka clients, on this port of the first broker; 0 picks a free port',
      parseNonNegativeIntegerOption,
    )
    .option('--chaos', 'kill a broker at intervals, and count the acknowledged records that are lost')
    .option(
      '--duration <duration>',
      'stop after this long, such as 1m; exit with code 1 if a record was lost',
      parseDurationOption,
    )
    .action(runDemo)
}

async function runDemo({ port, kafkaPort, chaos = false, duration = Infinity }: DemoOptions): Promise<void> {
  if (port > 65_535) throw new UsageError('--port must be an integer from 0 to 65535')
  if ((kafkaPort ?? 0) > 65_535) throw new UsageError('--kafka-port must be an integer from 0 to 65535')
  const cluster = new LocalCluster(port, kafkaPort)
  const display = new ProgressDisplay()
  process.on('exit', () => cluster.remove())
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      display.end()
      process.stderr.write('Stopped the brokers and removed their data.\n')
      process.exit(exitCodeForSignal(signal))
    })
  }
  await print(`Starting three brokers in ${cluster.folder}\n`)
  for (const id of DEMO_BROKER_IDS) await cluster.start(id)
  await waitUntilReplicated(cluster)
  const traffic = new SampleTraffic(cluster.urls)
  await traffic.createResources()
  const [url] = cluster.urls
  await print(
    `Console:  ${url}/\nBrokers:  ${cluster.urls.join(', ')}\n` +
      (kafkaPort === undefined ? '' : `Kafka:    ${cluster.kafkaAddresses.join()}\n`) +
      'Traffic:  topic orders, consumer group billing, queue emails, push queue shipping\n' +
      'Also:     results of queue emails (find the job order-1), state in topic last-orders, queue reports with a schedule\n' +
      'Failures: a few jobs and push deliveries fail on purpose; open a queue in the console to see why\n' +
      `Try:      curl '${url}/v1/topics/orders/records?from=-1'\n` +
      `          naru job add reports '{"report":"stock"}' --server ${url}\nPress Ctrl-C to stop.\n`,
  )
  const report = (line: string): Promise<void> => {
    display.end()
    return print(`${line}\n`)
  }
  const endMs = performance.now() + duration
  const showStatus = async (): Promise<void> => {
    while (performance.now() < endMs) {
      await Bun.sleep(STATUS_INTERVAL_MS)
      await traffic.checkForLoss()
      if (isTerminal) display.show(() => formatStatus(traffic))
      else await report(formatStatus(traffic))
    }
  }
  await Promise.race([traffic.run(), Promise.all([showStatus(), chaos && killInTurn(cluster, endMs, report)])])
  await traffic.stopProducing()
  const { audit } = traffic
  const deadlineMs = performance.now() + HEALTHY_TIMEOUT_MS
  const isUnchecked = (): boolean => audit.readBackCount + audit.lostCount < audit.acknowledgedCount
  for (await traffic.checkForLoss(); isUnchecked() && performance.now() < deadlineMs; await Bun.sleep(100)) {
    await traffic.checkForLoss()
  }
  await report(formatStatus(traffic))
  if (audit.lostCount > 0 || isUnchecked()) throw new CommandError('some acknowledged records could not be read back')
}

async function killInTurn(
  cluster: LocalCluster,
  endMs: number,
  report: (line: string) => Promise<void>,
): Promise<void> {
  const sleep = (ms: number): Promise<void> => Bun.sleep(Math.max(0, Math.min(ms, endMs - performance.now())))
  await sleep(FIRST_KILL_DELAY_MS)
  // Broker 1 serves the console, so it is killed last.
  for (let turn = 1; performance.now() < endMs; turn++) {
    const id = DEMO_BROKER_IDS[turn % DEMO_BROKER_IDS.length]
    await cluster.kill(id)
    await report(`Killed broker ${id} with SIGKILL`)
    await sleep(DOWNTIME_MS)
    await cluster.start(id)
    await report(`Restarted broker ${id}`)
    await waitUntilReplicated(cluster)
    await sleep(UPTIME_MS)
  }
}

/** Waits until every broker is in sync and votes in the metadata quorum, so that any one of them can fail. */
async function waitUntilReplicated({ urls }: LocalCluster): Promise<void> {
  const isReplicated = async (): Promise<boolean> => {
    for (const url of urls) if (!(await fetch(`${url}/readyz?inSync=true`)).ok) return false
    const { voters } = (await (await fetch(`${urls[0]}/v1/cluster`)).json()) as { voters?: readonly number[] }
    return voters?.length === urls.length
  }
  for (const deadlineMs = performance.now() + HEALTHY_TIMEOUT_MS; !(await isReplicated()); await Bun.sleep(100)) {
    if (performance.now() > deadlineMs) throw new CommandError('the brokers did not sync in time', EXIT_CODES.tryAgain)
  }
}

function formatStatus({ audit, consumedCount, jobCount }: SampleTraffic): string {
  return (
    `acknowledged ${audit.acknowledgedCount}  read back ${audit.readBackCount}  lost ${audit.lostCount}  ` +
    `consumed ${consumedCount}  jobs done ${jobCount}`
  )
}
