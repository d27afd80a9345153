// Defines the layers and modules of `src`, and checks every import against them. Type imports count as imports.
//
// - A module imports only the modules and packages that it lists, and lists only modules in lower layers.
// - Other modules are imported through their entry point: `index.ts`, or the file itself for a single-file module.
// - A feature's `machine/` folder imports only its own files and `MACHINE_IMPORTS`.
// - The files and folders of a module do not form an import cycle.
//
//   bun scripts/layers.ts            reports violations, and exits with code 1 if there are any
//   bun scripts/layers.ts --write    updates the module table in src/README.md

import { Glob } from 'bun'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, posix } from 'node:path'

interface Module {
  /** Shown in the module table of src/README.md. */
  readonly summary: string
  readonly imports: readonly string[]
  /** `bun` and `node` stand for all built-in modules of that runtime. */
  readonly packages?: readonly string[]
}

/** The modules of one layer, by their path relative to `src`. */
type Layer = Readonly<Record<string, Module>>

/** The source text of each file, by its `/`-separated path relative to `src`. */
export type Tree = ReadonlyMap<string, string>

/** The HTTP client generated from the OpenAPI document. It is outside `src`, so modules list it as a package. */
const GENERATED_CLIENT = 'openapi/client'

/** A state machine must replay identically on every broker, so it may not depend on the rest of the broker. */
const MACHINE_IMPORTS = ['core/base', 'core/ports', 'core/record', 'core/machine']

/** Lowest layer first. */
const LAYERS: readonly Layer[] = [
  {
    'core/base': {
      summary: 'Limits, ids, byte helpers, assertions and data structures',
      imports: [],
    },
    'core/ports': {
      summary: 'Interfaces to the disk, archive storage, clock, randomness, codecs, peers, metrics and logging',
      imports: [],
    },
  },
  {
    'core/timers': {
      summary: 'Timers that share one clock callback',
      imports: ['core/base', 'core/ports'],
    },
    'core/access': {
      summary: 'Grants and quotas',
      imports: ['core/base'],
    },
    'core/record': {
      summary: 'The record and batch formats, and key partitioning',
      imports: ['core/base', 'core/ports'],
    },
    'core/volume': {
      summary: 'The data folder: identity, free space, group commit and the write-ahead journal',
      imports: ['core/base', 'core/ports'],
    },
    'core/machine': {
      summary: 'The runtime for replicated state machines',
      imports: ['core/base', 'core/ports'],
    },
  },
  {
    'core/log': {
      summary: 'The segmented log: appends, reads, recovery, retention and compaction',
      imports: ['core/base', 'core/ports', 'core/record', 'core/volume'],
    },
    'core/raft': {
      summary: 'The Raft algorithm and its driver',
      imports: ['core/base', 'core/ports', 'core/record'],
    },
    'core/cluster': {
      summary: 'The metadata state machine: topics, brokers, placement, elections and API keys',
      imports: ['core/base', 'core/access', 'core/machine'],
    },
  },
  {
    'core/quorum': {
      summary: 'Storage for the Raft log, vote and snapshots',
      imports: ['core/base', 'core/ports', 'core/record', 'core/volume', 'core/log', 'core/machine', 'core/raft'],
    },
    'core/partition': {
      summary: 'One replica: its log, producer state, ISR and high watermark',
      imports: ['core/base', 'core/ports', 'core/record', 'core/log'],
    },
  },
  {
    'core/control': {
      summary: 'Cluster membership: formation, registration, voters and calls to the controller',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/access',
        'core/volume',
        'core/log',
        'core/machine',
        'core/raft',
        'core/quorum',
        'core/cluster',
      ],
    },
    'core/contracts': {
      summary: 'Interfaces, error types and wait queues shared by the data paths',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/volume',
        'core/log',
        'core/cluster',
        'core/partition',
      ],
    },
  },
  {
    'core/replicas': {
      summary: 'The local replicas and the routes to them',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/volume',
        'core/log',
        'core/cluster',
        'core/partition',
        'core/contracts',
      ],
    },
    'core/remote': {
      summary: 'Appends, fetches and requests that are forwarded to another broker',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/log',
        'core/cluster',
        'core/partition',
        'core/contracts',
      ],
    },
  },
  {
    'core/replication': {
      summary: 'Follower fetches and ISR proposals',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/volume',
        'core/cluster',
        'core/partition',
        'core/control',
        'core/replicas',
      ],
    },
    'core/repair': {
      summary: 'The background scrub and the repair of corrupt batches',
      imports: ['core/base', 'core/ports', 'core/timers', 'core/log', 'core/cluster', 'core/replicas'],
    },
    'core/fetch': {
      summary: 'The read path: fetch sessions and positions',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/cluster',
        'core/control',
        'core/partition',
        'core/contracts',
        'core/replicas',
        'core/remote',
      ],
    },
    'core/produce': {
      summary: 'The write path: partitioning, batching and idempotency keys',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/volume',
        'core/cluster',
        'core/partition',
        'core/control',
        'core/contracts',
        'core/replicas',
        'core/remote',
      ],
    },
    'core/coordinator': {
      summary: 'Runs a state machine on each locally led partition of an internal topic',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/log',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/remote',
      ],
    },
  },
  {
    'core/keys': {
      summary: 'Reads and conditional writes of single keys in indexed topics',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/log',
        'core/cluster',
        'core/control',
        'core/partition',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/produce',
      ],
    },
    'core/groups': {
      summary: 'Consumer groups',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/fetch',
        'core/coordinator',
      ],
    },
    'core/schedules': {
      summary: 'Delayed records and recurring schedules',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/machine',
        'core/cluster',
        'core/control',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/produce',
        'core/coordinator',
      ],
    },
  },
  {
    'core/transactions': {
      summary: 'Transactions',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/machine',
        'core/cluster',
        'core/partition',
        'core/control',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/produce',
        'core/coordinator',
        'core/groups',
      ],
    },
    'core/archive': {
      summary: 'Tiered storage, metadata backup and restore',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/log',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/coordinator',
        'core/groups',
      ],
    },
  },
  {
    'core/backup': {
      summary: 'Consistent cuts for online backups, and the restore of a backup',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/coordinator',
        'core/groups',
      ],
    },
    'core/attempts': {
      summary: 'The history of failed deliveries, push requests and rejected webhook deliveries',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/coordinator',
      ],
    },
    'core/redelivery': {
      summary: 'Copies records for consumer group retries and dead-letter topics',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/fetch',
        'core/produce',
        'core/groups',
        'core/transactions',
        'core/schedules',
      ],
    },
  },
  {
    'core/queues': {
      summary: 'Queues',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/machine',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/remote',
        'core/fetch',
        'core/produce',
        'core/coordinator',
        'core/groups',
        'core/transactions',
        'core/schedules',
        'core/redelivery',
        'core/attempts',
        'core/keys',
      ],
    },
  },
  {
    'core/broker': {
      summary: 'Assembles the core modules into a broker',
      imports: [
        'core/base',
        'core/ports',
        'core/timers',
        'core/record',
        'core/volume',
        'core/log',
        'core/raft',
        'core/cluster',
        'core/partition',
        'core/control',
        'core/contracts',
        'core/replicas',
        'core/replication',
        'core/remote',
        'core/repair',
        'core/fetch',
        'core/produce',
        'core/keys',
        'core/coordinator',
        'core/groups',
        'core/transactions',
        'core/schedules',
        'core/redelivery',
        'core/attempts',
        'core/queues',
        'core/archive',
        'core/backup',
      ],
    },
  },
  {
    'core/health': {
      summary: 'Health findings and their catalogue',
      imports: [
        'core/base',
        'core/cluster',
        'core/partition',
        'core/control',
        'core/fetch',
        'core/transactions',
        'core/broker',
      ],
    },
  },
  {
    'edge/config': {
      summary: 'The settings of `naru serve`',
      imports: ['core/cluster'],
      packages: ['zod'],
    },
    'edge/host': {
      summary: 'The ports implemented on Bun, and the data folder lock',
      imports: ['core/base', 'core/ports'],
      packages: ['bun', 'croner', 'node', 'zod'],
    },
    'edge/wire': {
      summary: 'Formats shared by all transports: record bodies, JSON, problems and cursors',
      imports: [
        'core/base',
        'core/ports',
        'core/access',
        'core/record',
        'core/cluster',
        'core/partition',
        'core/contracts',
        'core/replicas',
        'core/fetch',
        'core/produce',
        'core/broker',
        'core/health',
      ],
      packages: ['@hono/zod-openapi', 'node', 'papaparse'],
    },
    client: {
      summary: 'The `naru-client` package: producer, consumer and queue worker',
      imports: ['core/base', 'core/record'],
      packages: [GENERATED_CLIENT],
    },
    'edge/console': {
      summary: 'The web console, API reference and manual',
      imports: ['core/access', 'core/cluster', 'core/queues'],
      packages: [
        '@preact/signals',
        '@tanstack/virtual-core',
        'minisearch',
        'node',
        GENERATED_CLIENT,
        'preact',
        'swagger-ui-dist',
        'uplot',
      ],
    },
    'edge/metrics': {
      summary: 'The metric catalogue, collectors and statistics',
      imports: ['core/ports', 'core/cluster', 'core/replicas', 'core/replication', 'core/broker', 'core/health'],
      packages: ['bun', 'node', 'prom-client'],
    },
  },
  {
    'edge/auth': {
      summary: 'Authentication and authorization',
      imports: ['core/base', 'core/ports', 'core/access', 'core/cluster', 'edge/host', 'edge/wire'],
      packages: ['jose', 'node', 'zod'],
    },
    'edge/outbound': {
      summary: 'The requests of queues that push to a URL: signatures, address policy and connections',
      imports: ['core/base', 'core/ports', 'core/record', 'edge/wire'],
      packages: ['node'],
    },
    'edge/peer': {
      summary: 'Authenticated connections between brokers',
      imports: ['core/base', 'core/ports', 'edge/host'],
      packages: ['node', 'zod'],
    },
  },
  {
    'edge/http': {
      summary: 'Building blocks for HTTP handlers: bodies, queries, content negotiation and responses',
      imports: [
        'core/base',
        'core/access',
        'core/record',
        'core/cluster',
        'core/contracts',
        'core/produce',
        'core/broker',
        'core/health',
        'edge/wire',
        'edge/auth',
      ],
      packages: ['@hono/zod-openapi', 'content-type', 'negotiator'],
    },
  },
  {
    'edge/api/schedules': {
      summary: 'Routes for delayed records and recurring schedules',
      imports: [
        'core/base',
        'core/ports',
        'core/record',
        'core/cluster',
        'core/contracts',
        'core/produce',
        'core/transactions',
        'core/schedules',
        'core/broker',
        'edge/wire',
        'edge/auth',
        'edge/http',
      ],
      packages: ['@hono/zod-openapi'],
    },
    'edge/api/archive': {
      summary: 'Routes for archive status and restore',
      imports: ['core/ports', 'core/archive', 'edge/wire', 'edge/http'],
      packages: ['@hono/zod-openapi'],
    },
    'edge/api/backup': {
      summary: 'Routes for backup and restore',
      imports: ['core/base', 'core/backup', 'edge/wire', 'edge/http'],
      packages: ['@hono/zod-openapi'],
    },
    'edge/api/admin': {
      summary: 'Routes for topics, the cluster, access, health and statistics',
      imports: [
        'core/base',
        'core/access',
        'core/cluster',
        'core/control',
        'core/replicas',
        'core/health',
        'edge/wire',
        'edge/auth',
        'edge/http',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
  },
  {
    'edge/api/records': {
      summary: 'Routes that produce and fetch records',
      imports: [
        'core/base',
        'core/ports',
        'core/record',
        'core/contracts',
        'core/replicas',
        'core/fetch',
        'core/produce',
        'core/keys',
        'core/broker',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/schedules',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
    'edge/api/replication': {
      summary: 'Routes for brokers, replica placement and verification',
      imports: [
        'core/cluster',
        'core/partition',
        'core/control',
        'core/repair',
        'core/broker',
        'edge/wire',
        'edge/http',
        'edge/api/admin',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/api/webhooks': {
      summary: 'Routes that manage inbound webhooks and receive their deliveries',
      imports: [
        'core/base',
        'core/ports',
        'core/attempts',
        'core/cluster',
        'core/contracts',
        'core/produce',
        'core/broker',
        'core/health',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/admin',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
    'edge/api/queues': {
      summary: 'Routes for queues',
      imports: [
        'core/base',
        'core/attempts',
        'core/record',
        'core/cluster',
        'core/queues',
        'edge/wire',
        'edge/auth',
        'edge/outbound',
        'edge/http',
        'edge/api/records',
      ],
      packages: ['@hono/zod-openapi'],
    },
    'edge/api/groups': {
      summary: 'Routes for consumer groups',
      imports: [
        'core/base',
        'core/cluster',
        'core/contracts',
        'core/fetch',
        'core/groups',
        'core/redelivery',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/records',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/api/sqs': {
      summary: 'The Amazon SQS API',
      imports: [
        'core/base',
        'core/ports',
        'core/access',
        'core/record',
        'core/cluster',
        'core/contracts',
        'core/produce',
        'core/queues',
        'core/broker',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/schedules',
        'edge/api/queues',
      ],
      packages: ['node'],
    },
    'edge/api/transactions': {
      summary: 'Routes for transactions',
      imports: [
        'core/base',
        'core/cluster',
        'core/contracts',
        'core/produce',
        'core/transactions',
        'core/broker',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/records',
        'edge/api/groups',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/documents': {
      summary: 'The API documents that the broker serves',
      imports: [],
      packages: ['node'],
    },
    'edge/push': {
      summary: 'Delivery over WebSockets and server-sent events',
      imports: [
        'core/base',
        'core/ports',
        'core/record',
        'core/cluster',
        'core/contracts',
        'core/replicas',
        'core/fetch',
        'core/produce',
        'core/groups',
        'core/queues',
        'core/broker',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/api/schedules',
        'edge/api/groups',
        'edge/api/transactions',
        'edge/api/queues',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/server': {
      summary: 'The HTTP server: route table, proxying and tracing',
      imports: [
        'core/base',
        'core/ports',
        'core/cluster',
        'core/broker',
        'core/health',
        'edge/config',
        'edge/wire',
        'edge/console',
        'edge/auth',
        'edge/http',
        'edge/api/schedules',
        'edge/api/records',
        'edge/api/groups',
        'edge/api/transactions',
        'edge/api/queues',
        'edge/api/archive',
        'edge/api/backup',
        'edge/api/admin',
        'edge/api/replication',
        'edge/api/webhooks',
        'edge/api/sqs',
        'edge/push',
        'edge/documents',
      ],
      packages: ['@hono/zod-openapi', 'hono', 'node'],
    },
  },
  {
    'edge/node': {
      summary: 'Starts and stops a broker process',
      imports: [
        'core/base',
        'core/ports',
        'core/volume',
        'core/log',
        'core/quorum',
        'core/cluster',
        'core/control',
        'core/broker',
        'core/health',
        'edge/config',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/outbound',
        'edge/push',
        'edge/server',
        'edge/peer',
        'edge/metrics',
      ],
      packages: ['node'],
    },
  },
  {
    'edge/cli': {
      summary: 'The commands of the `naru` executable',
      imports: [
        'core/base',
        'core/access',
        'core/record',
        'core/ports',
        'core/cluster',
        'core/queues',
        'core/backup',
        'edge/config',
        'edge/host',
        'edge/wire',
        'client',
        'edge/auth',
        'edge/api/schedules',
        'edge/api/groups',
        'edge/api/transactions',
        'edge/api/queues',
        'edge/api/archive',
        'edge/api/backup',
        'edge/api/replication',
        'edge/api/webhooks',
        'edge/node',
      ],
      packages: ['@hono/zod-openapi', 'bun', 'commander', 'node', 'yaml', GENERATED_CLIENT],
    },
  },
  {
    main: {
      summary: 'The process entry point, `src/main.ts`',
      imports: ['edge/cli'],
    },
  },
]

const MODULES = new Map(LAYERS.flatMap((layer) => Object.entries(layer)))

/** Reports each module that lists an import that is not in a lower layer. */
export function checkLayers(layers: readonly Readonly<Record<string, Pick<Module, 'imports'>>>[] = LAYERS): string[] {
  const lower = new Set<string>()
  const violations: string[] = []
  for (const layer of layers) {
    for (const [name, { imports }] of Object.entries(layer)) {
      for (const other of imports) {
        if (!lower.has(other)) violations.push(`${name} lists ${other}, which is not in a lower layer`)
      }
    }
    for (const name of Object.keys(layer)) lower.add(name)
  }
  return violations
}

/** Reports each import of one file that is not allowed. `path` is relative to `src`. */
export function checkImports(path: string, source: string): string[] {
  const name = findModule(path)
  if (name === undefined) return [`src/${path} is not in any module. Add its module to scripts/layers.ts`]
  return parseImports(source).flatMap((specifier) => {
    const reason = checkImport(path, name, specifier)
    return reason === null ? [] : [`src/${path} imports ${specifier}: ${reason}`]
  })
}

/** Returns the reason why the import is not allowed, or null if it is allowed. */
function checkImport(path: string, name: string, specifier: string): string | null {
  const { imports, packages = [] } = MODULES.get(name)!
  if (!specifier.startsWith('.')) {
    const used = packageName(specifier)
    return packages.includes(used) ? null : `${name} may not use the package ${used}`
  }
  const target = posix.join(posix.dirname(path), specifier)
  const other = findModule(target)
  const machine = /^core\/[^/]+\/machine\//.exec(path)?.[0]
  if (machine !== undefined && !target.startsWith(machine) && !MACHINE_IMPORTS.includes(other ?? '')) {
    return `a state machine may import only ${MACHINE_IMPORTS.join(', ')}`
  }
  if (other === name) return null
  if (other === undefined) {
    const isClient = packages.includes(GENERATED_CLIENT) && target.startsWith(`../${GENERATED_CLIENT}/`)
    return isClient || target === '../package.json' ? null : 'the file is not in any module'
  }
  if (!imports.includes(other)) return `${name} may not import ${other}`
  const isEntryPoint = target === `${other}/index.ts` || target === `${other}.ts`
  return isEntryPoint ? null : `import ${other} through its entry point, index.ts`
}

/**
 * Finds import cycles within modules, and returns the sorted members of each. In every folder, each subfolder is one
 * node and each file is its own node. A cycle between files in different folders therefore appears as a cycle in their
 * closest common folder. Cycles between modules are already ruled out by the layers.
 */
export function findCycles(tree: Tree): string[][] {
  const edges = new Map<string, Set<string>>()
  for (const [path, source] of tree) {
    for (const specifier of parseImports(source)) {
      if (!specifier.startsWith('.')) continue
      const target = posix.join(posix.dirname(path), specifier)
      if (!tree.has(target) || findModule(target) !== findModule(path)) continue
      const [from, to] = siblingNodes(path, target)
      edges.set(from, (edges.get(from) ?? new Set<string>()).add(to))
    }
  }
  const reachable = new Map([...edges.keys()].map((node) => [node, reachableFrom(node, edges)]))
  const cycles: string[][] = []
  for (const [node, others] of reachable) {
    const members = [...others].filter((other) => reachable.get(other)?.has(node) === true).sort()
    if (members[0] === node) cycles.push(members)
  }
  return cycles
}

/** Returns the two entries of the closest common folder that contain the given files. Folders end with a slash. */
function siblingNodes(from: string, to: string): [string, string] {
  const [left, right] = [from, to].map((path) => path.split(/(?<=\/)/))
  let depth = 1
  while (depth < left.length && left[depth - 1] === right[depth - 1]) depth++
  return [left.slice(0, depth).join(''), right.slice(0, depth).join('')]
}

/** The result includes `start` only if it is part of a cycle. */
function reachableFrom(start: string, edges: ReadonlyMap<string, ReadonlySet<string>>): Set<string> {
  const reached = new Set(edges.get(start))
  for (const node of reached) for (const next of edges.get(node) ?? []) reached.add(next)
  return reached
}

/** Runs every check, and returns one message for each violation. */
export function checkTree(tree: Tree): string[] {
  return [
    ...checkLayers(),
    ...[...tree].flatMap(([path, source]) => checkImports(path, source)),
    ...findCycles(tree).map((members) => `import cycle between ${members.map((node) => `src/${node}`).join(', ')}`),
  ]
}

/** Returns the module that contains `path`, which is relative to `src`. */
export function findModule(path: string): string | undefined {
  const parts = path.replace(/\.tsx?$/, '').split('/')
  return [3, 2, 1].map((depth) => parts.slice(0, depth).join('/')).find((name) => MODULES.has(name))
}

function packageName(specifier: string): string {
  const runtime = /^(node(?=:)|bun(?=:|$))/.exec(specifier)?.[0]
  return runtime ?? specifier.split('/', specifier.startsWith('@') ? 2 : 1).join('/')
}

/** Bun's import scanner drops type imports, so this uses a pattern. It relies on the formatter's quoting and spacing. */
function parseImports(source: string): string[] {
  const code = source.replace(/^\s*(\/\/|\*|\/\*).*$/gm, '')
  return [...code.matchAll(/\bfrom '([^']+)'|\bimport\(\s*'([^']+)'|^import '([^']+)'/gm)].map(
    (match) => match[1] ?? match[2] ?? match[3],
  )
}

/** Replaces the text between the `modules` markers of src/README.md with the current module table. */
export function withModuleTable(readme: string): string {
  const rows = LAYERS.flatMap((layer, index) =>
    Object.entries(layer).map(([name, { summary }]) => `| ${index} | \`${name}\` | ${summary} |`),
  )
  const table = ['| Layer | Module | Purpose |', '|---|---|---|', ...rows].join('\n')
  return readme.replace(/(?<=<!-- modules -->\n)[\s\S]*?(?=\n<!-- \/modules -->)/, () => table)
}

export function readTree(src: string): Tree {
  const paths = [...new Glob('**/*.{ts,tsx}').scanSync(src)].map((path) => path.replaceAll('\\', '/')).sort()
  const sources = paths.filter((path) => !path.endsWith('.d.ts'))
  return new Map(sources.map((path) => [path, readFileSync(join(src, path), 'utf8')]))
}

if (import.meta.main) {
  const src = join(import.meta.dir, '../src')
  if (process.argv.includes('--write')) {
    const readme = join(src, 'README.md')
    writeFileSync(readme, withModuleTable(readFileSync(readme, 'utf8')))
  } else {
    const violations = checkTree(readTree(src))
    for (const violation of violations) console.error(violation)
    if (violations.length > 0) process.exit(1)
  }
}
