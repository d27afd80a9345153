// The composition root. Starts a broker from its settings and shuts it down gracefully.
//
// Startup locks the data directory, opens the port, recovers the broker and then accepts requests. On SIGTERM or
// SIGINT, the broker transfers leadership where possible, stops accepting requests, responds to waiting requests and
// lets running ones finish. It then syncs and closes all files, closes the peer connections and releases the lock.

import { Broker } from '../../core/broker/index.ts'
import { ACCESS_LEVEL, isVacant, NEWEST_FEATURE_LEVEL } from '../../core/cluster/index.ts'
import { isSegmentPath } from '../../core/log/index.ts'
import type { Disk, Events, Meter } from '../../core/ports/index.ts'
import { JOURNAL_PATH, JournaledDisk } from '../../core/volume/index.ts'
import type { Config } from '../config.ts'
import {
  type Certificates,
  descriptorLimit,
  filesWithin,
  folderFault,
  hostClock,
  hostCodec,
  hostCronTimes,
  HostDisk,
  hostEvents,
  hostRandom,
  LOCK_FILES,
  lockFolder,
  openArchive,
  partitionsWithin,
  preferNewestListener,
  tightenFolder,
} from '../host/index.ts'
import { Gate } from '../auth/index.ts'
import { type HttpServer, listen, SpanExport, Tracer } from '../server/index.ts'
import { EventLog, HttpCounts, LoopWatch, MetricsRegistry, watchBroker, watchProcess } from '../metrics/index.ts'
import { BOOK_FILES, PEER_PATH } from '../peer/index.ts'
import { Push, type PushOptions } from '../push/index.ts'
import { type ClusterLink, type LinkHooks, linkToCluster } from './cluster-link.ts'
import { adminKeyOf, auditOf, quotasOf, quotasView, settleAccess, tokensOf } from './access.ts'
import { Connections } from './connections.ts'
import { startMonitoring } from './monitoring.ts'
import {
  adminKeyRenewal,
  certificateRenewal,
  certificatesOf,
  onRenewal,
  secretRenewal,
  trustRenewal,
} from './renewal.ts'
import { NotStarted, orNotStarted, UNUSABLE } from './not-started.ts'
import { BUILD, settingsText, withoutSecrets } from './settings.ts'
import { Sockets } from './sockets.ts'
import { topicDefaultsOf } from './topic-defaults.ts'

/** Interval between heartbeats on push connections. It is shorter than the idle timeout of common proxies. */
const HEARTBEAT_MS = 15_000
/** A socket is closed if it receives nothing, not even a pong, for this many seconds. */
const IDLE_S = 60
const FOREIGN_FILES = [...LOCK_FILES, JOURNAL_PATH, ...BOOK_FILES]

/**
 * Throws if an environment variable enables Bun's debugger, which also works in compiled executables. `BUN_BE_BUN`
 * cannot be rejected here, because it prevents this code from running.
 */
function refuseDebugger(): void {
  const { BUN_OPTIONS: options = '', ...others } = process.env
  const isSet = ([name, value]: [string, string | undefined]): boolean => name.startsWith('BUN_INSPECT') && value !== ''
  const name = options.includes('--inspect') ? 'BUN_OPTIONS' : Object.entries(others).find(isSet)?.[0]
  if (name !== undefined)
    throw new NotStarted(`a broker cannot run with the debugger enabled. Unset the environment variable ${name}.`)
}

/** Returns true if standard error is a terminal that should get coloured output. Follows https://no-color.org. */
function hasColour(): boolean {
  return process.stderr.isTTY && (process.env['NO_COLOR'] ?? '') === '' && process.env['TERM'] !== 'dumb'
}

export async function serve(config: Config): Promise<void> {
  refuseDebugger()
  const isText = config.logFormat === 'text' || (config.logFormat === 'auto' && process.stderr.isTTY)
  const format = !isText ? 'json' : hasColour() ? 'coloured' : 'text'
  const metrics = new MetricsRegistry()
  // If standard error is closed or its disk is full, log lines are lost but the broker keeps serving.
  process.stderr.on('error', () => {})
  const lines = hostEvents(format, (line) => void process.stderr.write(line), Date.now)
  const log = new EventLog(metrics, lines)
  const { events } = log
  // A broker connects only to other brokers, and never through a proxy.
  process.env['NO_PROXY'] = '*'
  // Restricts all new files to the owner, including those that the lock database creates.
  process.umask(0o077)
  const adminKey = adminKeyOf(config)
  const tokens = tokensOf(config)
  const audit = auditOf(config, hostClock, metrics)
  const certificates = certificatesOf(config)
  const fault = folderFault(config.data)
  if (fault !== null) {
    throw new NotStarted(`cannot write to the data directory ${config.data}: ${fault}`, UNUSABLE)
  }
  const lock = lockFolder(config.data)
  if (lock.kind === 'held') {
    throw new NotStarted(
      `the data directory ${config.data} is in use by another broker (${lock.holder}). Stop that broker or use a ` +
        'different --data.',
    )
  }
  if (lock.kind === 'link')
    throw new NotStarted(`the lock file ${lock.path} is a link instead of a regular file. Remove it.`)
  const halt = (why: string, error: unknown): void => {
    events.error('halt', { why, error: String(error) })
    process.exit(70)
  }
  // After a broken invariant, continuing could acknowledge records that are not stored.
  process.removeAllListeners('uncaughtException')
  process.removeAllListeners('unhandledRejection')
  process.on('uncaughtException', (error) => halt('uncaught exception', error.stack ?? error))
  process.on('unhandledRejection', (error) => halt('unhandled rejection', error instanceof Error ? error.stack : error))
  events.info('starting', { version: BUILD.version, settings: settingsText(config) })
  const { tightened, refused } = tightenFolder(config.data)
  if (tightened > 0) events.info('data-folder-tightened', { tightened })
  if (refused > 0) events.warn('data-folder-open', { refused, why: 'owned by another user' })
  const descriptors = descriptorLimit()
  const filesMax = filesWithin(descriptors)
  const files = await orNotStarted(async () => new HostDisk(config.data, filesMax))
  const disk = await openDisk(files, events)
  const loop = new LoopWatch(metrics)
  const clock = loop.marked(hostClock)
  const sockets = new Sockets(IDLE_S, loop)
  const connections = new Connections(descriptors, files.openFiles)
  let startBlocker: string | null = null
  const server = listening(config, sockets, connections, certificates, () => startBlocker)
  connections.begin(server.port)
  let broker: Broker | null = null
  const hooks: LinkHooks = {
    acceptPeers: (acceptor) => sockets.openToPeers(acceptor, clock),
    setStartBlocker(explanation) {
      startBlocker = explanation
    },
    directoryOf(nodeId) {
      const registered = broker?.image.broker(nodeId) ?? null
      return registered === null || isVacant(registered) ? null : registered.directoryId
    },
    speaksOld: () => (broker?.image.featureLevel ?? 0) < ACCESS_LEVEL,
  }
  const tls = certificates && (() => certificates.ofClient)
  const link = await orNotStarted(() =>
    linkToCluster(config, disk, server.url, FOREIGN_FILES, events, metrics, hooks, tls),
  )
  link?.transport.start()
  broker = await startBroker(disk, loop, config, partitionsWithin(filesMax), link, events, metrics, halt)
  await settleAccess(broker, config, adminKey, events)
  const gate = new Gate(broker, clock, adminKey, link?.marks, tokens)
  const push = startPush({ broker, gate, audit, clock, events, meter: metrics }, config)
  sockets.openToClients(push)
  watchAll(metrics, broker, disk, link, config)
  metrics.gauge('naru_http_connections', () => connections.count)
  metrics.gauge('naru_http_connections_limit', () => connections.connectionsMax)
  metrics.gauge('naru_log_open_files', () => files.openFiles.count)
  metrics.gauge('naru_log_open_files_limit', () => filesMax)
  metrics.gauge('naru_partitions_limit', () => partitionsWithin(filesMax))
  const monitor = startMonitoring(broker, metrics, log, config)
  const spans = spanExportOf(config, broker, events, metrics)
  server.open(broker, {
    monitor,
    gate,
    audit,
    ...quotasOf(config, hostClock),
    events,
    push,
    limits: {
      openFilesMax: filesMax,
      connectionsMax: connections.connectionsMax,
      ...quotasView(config),
    },
    counts: new HttpCounts(metrics, loop),
    meter: metrics,
    metrics: (accept) => metrics.page(accept),
    certificates,
    askPeer: link === null ? undefined : (url, init) => link.requests.fetch(url, init),
    tracer: spans && new Tracer(spans, config.traceRatio),
  })
  link?.requests.open((request) => server.answer(request))
  const renewals = [
    ...(certificates === null ? [] : [certificateRenewal(certificates, server, events)]),
    ...(tokens === null ? [] : [trustRenewal(tokens, gate, events)]),
    ...(adminKey === null ? [] : [adminKeyRenewal(config.adminKeyFile, adminKey, gate, events)]),
    ...(link === null ? [] : [secretRenewal(link.secrets, events)]),
    () => audit?.reopen(),
  ]
  if (certificates !== null) metrics.gauge('naru_tls_not_after_seconds', () => certificates.notAfterMs / 1_000)
  const endRenewal = onRenewal(renewals)
  const unwatch = loop.start()
  events.info('listening', { url: server.url, port: server.port })
  await endOf(server, connections, push, broker, link, config, events)
  monitor.end()
  await spans?.close()
  unwatch()
  endRenewal()
  connections.end()
  await disk.close()
  events.info('stopped')
  lock.release()
}

function watchAll(
  metrics: MetricsRegistry,
  broker: Broker,
  disk: JournaledDisk,
  link: ClusterLink | null,
  { rack, metricsTop }: Config,
): void {
  watchProcess(metrics)
  const facts = { ...BUILD, rack, featureLevelNewest: NEWEST_FEATURE_LEVEL, namesMax: metricsTop }
  watchBroker(metrics, broker, facts)
  metrics.gauges('naru_peer_up', () =>
    [...broker.image.brokers()]
      .filter(({ nodeId }) => nodeId !== broker.identity.nodeId)
      .map(({ nodeId }) => [{ peer: String(nodeId) }, link?.transport.isUp(nodeId) === true ? 1 : 0]),
  )
  metrics.gauge('naru_journal_used_bytes', () => disk.fill?.usedBytes ?? 0)
  metrics.gauge('naru_journal_size_bytes', () => disk.fill?.sizeBytes ?? 0)
}

/** Creates the trace exporter. Returns null if no OTLP endpoint is configured. */
function spanExportOf(
  { otlpEndpoint: endpoint }: Config,
  { identity: { clusterId, nodeId } }: Broker,
  events: Events,
  meter: Meter,
): SpanExport | null {
  const { version } = BUILD
  const collector = withoutSecrets(endpoint)
  return endpoint === '' ? null : new SpanExport({ endpoint, collector, clusterId, nodeId, version, events, meter })
}

async function openDisk(files: HostDisk, events: Events): Promise<JournaledDisk> {
  return orNotStarted(() => JournaledDisk.open(files, { codec: hostCodec, random: hostRandom, events }, isSegmentPath))
}

function listening(
  config: Config,
  sockets: Sockets,
  connections: Connections,
  certificates: Certificates | null,
  startBlocker: () => string | null,
): HttpServer {
  try {
    return listen(config, {
      websocket: sockets.websocket,
      peerPath: PEER_PATH,
      startBlocker,
      upgradePeer: (request, connection) => {
        connections.letInPeer(request, connection)
        return sockets.upgradePeer(request, connection)
      },
      connectionRefusalOf: (request, connection) => connections.refusalOf(request, connection),
      certificates,
      preferNewest: (port, listeners) => preferNewestListener(port, listeners, descriptorLimit()),
    })
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new NotStarted(`cannot listen on ${config.host}:${config.port}: ${why}`, UNUSABLE)
  }
}

async function startBroker(
  disk: Disk,
  loop: LoopWatch,
  config: Config,
  partitionsMax: number,
  link: ClusterLink | null,
  events: Events,
  meter: Meter,
  halt: (why: string, error: unknown) => void,
): Promise<Broker> {
  return orNotStarted(() =>
    Broker.start({
      disk,
      clock: loop.marked(hostClock),
      random: hostRandom,
      codec: loop.markedCodec(hostCodec),
      cronTimes: hostCronTimes,
      meter,
      events,
      settings: {
        autoCreateTopics: config.autoCreateTopics,
        topicDefaults: topicDefaultsOf(config),
        foreignFiles: FOREIGN_FILES,
        raisePolicy: config.featureLevel,
        partitionsMax,
        trackedGroupsMax: config.metricsTop,
        replicationBytesPerS: config.replicationBytesPerS,
        scrub: { intervalMs: config.scrubIntervalMs, bytesPerS: config.scrubBytesPerS },
        ...(config.archive === ''
          ? null
          : { archive: { archive: openArchive(config), cacheBytes: config.archiveCacheBytes } }),
      },
      ...(link === null ? null : { cluster: link.cluster }),
      metadataSnapshotBytes: config.metadataSnapshotBytes,
      halt,
    }),
  )
}

function startPush(
  parts: Pick<PushOptions, 'broker' | 'gate' | 'audit' | 'clock' | 'events' | 'meter'>,
  config: Config,
): Push {
  return new Push({
    ...parts,
    nodeId: parts.broker.identity.nodeId,
    connectionsMax: config.pushConnectionsMax,
    slowMs: config.slowMs,
    heartbeatMs: HEARTBEAT_MS,
    idleS: IDLE_S,
  })
}

/**
 * Waits for SIGTERM or SIGINT, and resolves when the broker has shut down gracefully. A second signal exits
 * immediately.
 */
async function endOf(
  server: HttpServer,
  connections: Connections,
  push: Push,
  broker: Broker,
  link: ClusterLink | null,
  config: Config,
  events: Events,
): Promise<void> {
  const signal = await new Promise<string>((resolve) => {
    process.once('SIGTERM', () => resolve('SIGTERM'))
    process.once('SIGINT', () => resolve('SIGINT'))
  })
  process.once('SIGTERM', () => process.exit(130))
  process.once('SIGINT', () => process.exit(130))
  events.info('stopping', { signal })
  // Transfer leadership before the port closes, so that rejected clients can find a leader on another broker.
  await broker.giveUpLeads()
  broker.stopTakingWork()
  connections.drain()
  const close = async (): Promise<void> => {
    await broker.close()
    link?.transport.close()
  }
  await Promise.all([push.drain(config.drainMs), server.stop(config.drainMs, close)])
}
