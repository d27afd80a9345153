// A proxy that makes a real broker's responses deterministic, so that CLI output can be compared exactly. It replaces
// time-dependent values with constants and generated ids with aliases.
//
// Requests that need several brokers, an archive or a fault get canned responses. test/e2e/replicas and
// test/e2e/archive run those commands against real clusters.

import type {
  BalanceResultView,
  BrokerView,
  BrokerRemovalView,
  ReassignmentsView,
  RecoveredPartitionView,
} from '../../../src/edge/frontends/api/replication/index.ts'
import type { HealthReportView, VotersView } from '../../../src/edge/wire/index.ts'
import type {
  ArchiveRestoreProgressView,
  ArchiveVerifyResultView,
} from '../../../src/edge/frontends/api/archive/index.ts'

const FIXED_TIME = '2030-01-02T03:04:05.678Z'
const MIB = 1 << 20
const REPLICAS = {
  topic: 'orders',
  partition: 0,
  leader: 2,
  replicas: [2, 3, 4],
  adding: [4],
  removing: [3],
  isr: [2, 3],
}

/** Replacement values by JSON field name, applied at any depth of a response. */
const FIXED_FIELD_VALUES: Readonly<Record<string, unknown>> = {
  bytes: 1_536,
  inBytesPerS: 3 * MIB,
  outBytesPerS: 512,
  lagMs: 95_000,
  ageMs: 2_500,
  waitMs: 40,
  runMs: 1_200,
  series: {
    inBytesPerS: [3 * MIB],
    outBytesPerS: [512],
    requestsPerS: [1_200],
    produceP99Ms: [4],
    cpuCores: [0.25],
    memoryBytes: [96 * MIB],
    diskFreeBytes: [50_000 * MIB],
  },
}

const BUSY_WORKERS = {
  limitedBy: 'workers',
  limitDetail: 'All workers are busy: add workers, raise their concurrency or speed up the handler.',
}

const DEAD_RECORD: HealthReportView['findings'][number] = {
  code: 'queue-dead',
  severity: 'warning',
  subject: { topic: 'orders', queue: 'mail' },
  since: FIXED_TIME,
  what: 'Queue mail of orders has 1 dead record',
  runbook: '/docs/runbooks',
  doNext: 'Look at it: `naru queue records orders mail`.',
}

const CANNED_RESPONSES: Readonly<Record<string, object>> = {
  'GET /v1/health': {
    status: 'degraded',
    clusterStatus: 'ok',
    broker: 1,
    version: '1.0.0',
    now: FIXED_TIME,
    findings: [DEAD_RECORD],
    causes: [{ ...DEAD_RECORD, scope: 'queue', related: [] }],
  } satisfies HealthReportView,
  'GET /v1/reassignments': {
    reassignments: [
      { ...REPLICAS, bytes: 900 * MIB, bytesToGo: 300 * MIB },
      { ...REPLICAS, partition: 11, bytes: null, bytesToGo: null },
    ],
  } satisfies ReassignmentsView,
  'POST /v1/cluster/balance': {
    left: 0,
    dryRun: true,
    moves: [{ topic: 'orders', partition: 0, from: 3, to: 2 }],
  } satisfies BalanceResultView,
  'POST /v1/brokers/3/drain': {
    id: 3,
    state: 'live',
    address: 'http://three:7070',
    rack: null,
    drains: 'replicas',
    leads: 0,
    replicas: 12,
    moving: 2,
  } satisfies BrokerView,
  'DELETE /v1/cluster/voters/3': { voters: [1, 2, 4] } satisfies VotersView,
  'DELETE /v1/brokers/3': { broker: 3, left: 0 } satisfies BrokerRemovalView,
  'POST /v1/topics/orders/partitions/0/recover': {
    ...REPLICAS,
    lostFrom: 4,
    resumedAt: 4,
  } satisfies RecoveredPartitionView,
  'POST /v1/archive/verify': {
    objects: 3,
    bytes: 150 * MIB,
    damaged: [],
    nextOffset: null,
  } satisfies ArchiveVerifyResultView,
  'POST /v1/archive/restore': {
    state: 'done',
    objects: 6,
    bytes: 300 * MIB,
    topics: 2,
    emptyTopics: 1,
    groups: 1,
    unknownObjects: 0,
    seenAt: FIXED_TIME,
    lastRecordAt: FIXED_TIME,
  } satisfies ArchiveRestoreProgressView,
}

/** Starts the proxy for the broker at `url`. `aliases` maps each stable alias to the id that the broker generated. */
export function startDeterministicProxy(url: string, aliases: Readonly<Record<string, string>>): Bun.Server<undefined> {
  const named = new Map(Object.entries(aliases).map(([alias, id]) => [id, alias]))
  const steady = (member: string, value: unknown): unknown => {
    // The fixture's worker sends one request, so it counts as silent once the commands have run for some seconds.
    if ((value as { limitedBy?: string } | null)?.limitedBy === 'silent-workers')
      return { ...(value as object), ...BUSY_WORKERS }
    return FIXED_FIELD_VALUES[member] ?? named.get(value as string) ?? value
  }
  return Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    idleTimeout: 0,
    fetch: async (request) => {
      const { method, headers } = request
      const { pathname, search } = new URL(request.url)
      const body = await request.bytes()
      const canned = CANNED_RESPONSES[`${method} ${pathname}`]
      if (canned !== undefined) return Response.json(canned)
      const path = pathname.replaceAll(/[^/]+/g, (part) => aliases[part] ?? part)
      headers.delete('transfer-encoding')
      // The rates are replaced, and the order of the real ones depends on timing.
      const query = search.replace('sort=in&', 'stats=true&')
      const answer = await fetch(url + path + query, { method, headers, proxy: '', ...(body.length > 0 && { body }) })
      if (answer.headers.get('content-type')?.startsWith('application/json') !== true) return answer
      const kept = [...answer.headers].filter(([name]) => name === 'naru-offset')
      return Response.json(JSON.parse(await answer.text(), steady), { status: answer.status, headers: kept })
    },
  })
}
