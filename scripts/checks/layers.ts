// Defines the layers and modules of `src`, and checks every import against them. Type imports count as imports.
//
// - A module imports only the modules and packages that it lists, and lists only modules in lower layers.
// - A module lists only modules of its own group or of a lower group.
// - A front end imports no other front end, and reaches the broker only through `edge/operations`.
// - A front end does not build the refusal for a missing grant. It asks `edge/operations`.
// - Other modules are imported through their entry point: `index.ts`, or the file itself for a single-file module.
// - A feature's `machine/` folder imports only its own files and `MACHINE_IMPORTS`.
// - The files and folders of a module do not form an import cycle.
//
//   bun scripts/checks/layers.ts            reports violations, and exits with code 1 if there are any
//   bun scripts/checks/layers.ts --write    updates the module table in src/README.md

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
const MACHINE_IMPORTS = [
  'core/foundation/base',
  'core/foundation/ports',
  'core/storage/record',
  'core/foundation/machine',
]

/** The folders that group the modules, lowest first. */
const GROUPS = [
  'core/foundation',
  'core/storage',
  'core/cluster',
  'core/data',
  'core/services',
  'core/broker',
  'core/health',
  'client',
  'edge',
  'main',
]

/** Lowest layer first. */
const LAYERS: readonly Layer[] = [
  {
    'core/foundation/base': {
      summary: 'Limits, ids, byte helpers, assertions and data structures',
      imports: [],
    },
  },
  {
    'core/foundation/ports': {
      summary: 'Interfaces to the disk, archive storage, clock, randomness, codecs, peers, metrics and logging',
      imports: ['core/foundation/base'],
    },
  },
  {
    'core/foundation/timers': {
      summary: 'Timers that share one clock callback',
      imports: ['core/foundation/base', 'core/foundation/ports'],
    },
    'core/foundation/access': {
      summary: 'Grants and quotas',
      imports: ['core/foundation/base'],
    },
    'core/storage/record': {
      summary: 'The record and batch formats, and key partitioning',
      imports: ['core/foundation/base', 'core/foundation/ports'],
    },
    'core/storage/volume': {
      summary: 'The data folder: identity, free space, group commit and the write-ahead journal',
      imports: ['core/foundation/base', 'core/foundation/ports'],
    },
    'core/foundation/machine': {
      summary: 'The runtime for replicated state machines',
      imports: ['core/foundation/base', 'core/foundation/ports'],
    },
  },
  {
    'core/storage/log': {
      summary: 'The segmented log: appends, reads, recovery, retention and compaction',
      imports: ['core/foundation/base', 'core/foundation/ports', 'core/storage/record', 'core/storage/volume'],
    },
    'core/cluster/raft': {
      summary: 'The Raft algorithm and its driver',
      imports: ['core/foundation/base', 'core/foundation/ports', 'core/storage/record'],
    },
    'core/cluster/metadata': {
      summary: 'The metadata state machine: topics, brokers, placement, elections and API keys',
      imports: ['core/foundation/base', 'core/foundation/access', 'core/foundation/machine'],
    },
  },
  {
    'core/cluster/raft-store': {
      summary: 'Storage for the Raft log, vote and snapshots',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/record',
        'core/storage/volume',
        'core/storage/log',
        'core/foundation/machine',
        'core/cluster/raft',
      ],
    },
    'core/storage/partition': {
      summary: 'One replica: its log, producer state, ISR and high watermark',
      imports: ['core/foundation/base', 'core/foundation/ports', 'core/storage/record', 'core/storage/log'],
    },
  },
  {
    'core/cluster/membership': {
      summary: 'Cluster membership: formation, registration, voters and calls to the controller',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/foundation/access',
        'core/storage/volume',
        'core/storage/log',
        'core/foundation/machine',
        'core/cluster/raft',
        'core/cluster/raft-store',
        'core/cluster/metadata',
      ],
    },
    'core/data/contracts': {
      summary: 'Interfaces, error types and wait queues shared by the data paths',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/volume',
        'core/storage/log',
        'core/cluster/metadata',
        'core/storage/partition',
      ],
    },
  },
  {
    'core/data/replicas': {
      summary: 'The local replicas and the routes to them',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/volume',
        'core/storage/log',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/data/contracts',
      ],
    },
    'core/data/forwarding': {
      summary: 'Appends, fetches and requests that are forwarded to another broker',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/log',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/data/contracts',
      ],
    },
  },
  {
    'core/data/replication': {
      summary: 'Follower fetches and ISR proposals',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/volume',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/replicas',
      ],
    },
    'core/data/repair': {
      summary: 'The background scrub and the repair of corrupt batches',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/log',
        'core/cluster/metadata',
        'core/data/replicas',
      ],
    },
    'core/data/fetch': {
      summary: 'The read path: fetch sessions and positions',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/log',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/storage/partition',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
      ],
    },
    'core/data/produce': {
      summary: 'The write path: partitioning, batching and idempotency keys',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/volume',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
      ],
    },
    'core/services/coordinator': {
      summary: 'Runs a state machine on each locally led partition of an internal topic',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/log',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
      ],
    },
  },
  {
    'core/services/keys': {
      summary: 'Reads and conditional writes of single keys in indexed topics',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/log',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/storage/partition',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/data/produce',
      ],
    },
    'core/services/groups': {
      summary: 'Consumer groups',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/data/fetch',
        'core/services/coordinator',
      ],
    },
    'core/services/schedules': {
      summary: 'Delayed records and recurring schedules',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/data/produce',
        'core/services/coordinator',
      ],
    },
  },
  {
    'core/services/transactions': {
      summary: 'Transactions',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/data/produce',
        'core/services/coordinator',
        'core/services/groups',
      ],
    },
    'core/services/archive': {
      summary: 'Tiered storage, metadata backup and restore',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/log',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/services/coordinator',
        'core/services/groups',
      ],
    },
  },
  {
    'core/services/topics': {
      summary: 'Topic commands, and the sealing and resuming of partitions',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/volume',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/replication',
        'core/services/coordinator',
        'core/services/archive',
        'core/storage/partition',
      ],
    },
    'core/services/attempts': {
      summary: 'The history of failed deliveries, push requests and rejected webhook deliveries',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/services/coordinator',
      ],
    },
    'core/services/redelivery': {
      summary: 'Copies records for consumer group retries and dead-letter topics',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/groups',
        'core/services/transactions',
        'core/services/schedules',
      ],
    },
  },
  {
    'core/services/queues': {
      summary: 'Queues, with their dead letters and job results',
      imports: [
        'core/storage/partition',
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/forwarding',
        'core/data/fetch',
        'core/data/produce',
        'core/services/coordinator',
        'core/services/groups',
        'core/services/transactions',
        'core/services/schedules',
        'core/services/redelivery',
        'core/services/attempts',
        'core/services/keys',
        'core/storage/log',
      ],
    },
  },
  {
    'core/services/erasure': {
      summary: 'Erases the records of keys, with their jobs and copies',
      imports: [
        'core/services/attempts',
        'core/services/archive',
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/cluster/metadata',
        'core/storage/record',
        'core/storage/log',
        'core/storage/partition',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/coordinator',
        'core/services/keys',
        'core/services/schedules',
        'core/services/redelivery',
        'core/services/queues',
      ],
    },
    'core/services/tickets': {
      summary: 'Revokes the tickets of users on every broker',
      imports: [
        'core/foundation/base',
        'core/foundation/timers',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/services/coordinator',
      ],
    },
    'core/services/changes': {
      summary: 'Who uses a topic, and what a change will do to them',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/cluster/metadata',
        'core/storage/record',
        'core/data/fetch',
        'core/services/coordinator',
        'core/services/groups',
        'core/services/schedules',
        'core/services/redelivery',
        'core/services/queues',
      ],
    },
  },
  {
    'core/services/backup': {
      summary: 'Consistent cuts for online backups, and the restore of a backup',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/foundation/machine',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/services/coordinator',
        'core/services/schedules',
        'core/services/queues',
        'core/services/redelivery',
        'core/services/groups',
        'core/services/changes',
        'core/services/erasure',
        'core/storage/partition',
      ],
    },
  },
  {
    'core/broker': {
      summary: 'Assembles the core modules into a broker',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/timers',
        'core/storage/record',
        'core/storage/volume',
        'core/storage/log',
        'core/cluster/raft',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/replication',
        'core/data/forwarding',
        'core/data/repair',
        'core/data/fetch',
        'core/data/produce',
        'core/services/keys',
        'core/services/topics',
        'core/services/coordinator',
        'core/services/groups',
        'core/services/transactions',
        'core/services/schedules',
        'core/services/redelivery',
        'core/services/attempts',
        'core/services/queues',
        'core/services/tickets',
        'core/services/changes',
        'core/services/erasure',
        'core/services/archive',
        'core/services/backup',
      ],
    },
  },
  {
    'core/health': {
      summary: 'Health findings and their catalogue',
      imports: [
        'core/foundation/base',
        'core/cluster/metadata',
        'core/data/replicas',
        'core/services/redelivery',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/fetch',
        'core/services/coordinator',
        'core/services/transactions',
        'core/broker',
      ],
    },
  },
  {
    'edge/config': {
      summary: 'The settings of `naru serve`',
      imports: ['core/foundation/base', 'core/cluster/metadata'],
      packages: ['zod'],
    },
    'edge/host': {
      summary: 'The ports implemented on Bun, and the data folder lock',
      imports: ['core/foundation/base', 'core/foundation/ports'],
      packages: [
        '@aws-sdk/credential-provider-http',
        '@smithy/credential-provider-imds',
        'bun',
        'croner',
        'node',
        'zod',
      ],
    },
    'edge/wire': {
      summary: 'Formats shared by all transports: record bodies, JSON, problems and cursors',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/access',
        'core/storage/record',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/groups',
        'core/services/schedules',
        'core/services/redelivery',
        'core/services/queues',
        'core/services/changes',
        'core/services/erasure',
        'core/broker',
        'core/health',
      ],
      packages: ['@hono/zod-openapi', 'node', 'papaparse'],
    },
    client: {
      summary: 'The `naru-client` package: producer, consumer and queue worker',
      imports: ['core/foundation/base', 'core/storage/record'],
      packages: [GENERATED_CLIENT],
    },
    'edge/console': {
      summary: 'The web console, API reference and manual',
      imports: ['core/foundation/base', 'core/foundation/access', 'core/cluster/metadata', 'core/services/queues'],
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
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/cluster/metadata',
        'core/data/replicas',
        'core/data/replication',
        'core/services/transactions',
        'core/broker',
        'core/health',
      ],
      packages: ['bun', 'node', 'prom-client'],
    },
  },
  {
    'edge/auth': {
      summary: 'Authentication and authorization',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/access',
        'core/cluster/metadata',
        'edge/host',
        'edge/wire',
      ],
      packages: ['jose', 'node', 'zod'],
    },
    'edge/outbound': {
      summary: 'The requests of queues that push to a URL: signatures, address policy and connections',
      imports: ['core/foundation/base', 'core/foundation/ports', 'core/storage/record', 'edge/wire'],
      packages: ['node'],
    },
    'edge/peer': {
      summary: 'Authenticated connections between brokers',
      imports: ['core/foundation/base', 'core/foundation/ports', 'edge/host'],
      packages: ['node', 'zod'],
    },
  },
  {
    'edge/operations': {
      summary: 'The operations that all front ends share',
      imports: [
        'core/foundation/access',
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/produce',
        'core/services/coordinator',
        'core/services/groups',
        'core/services/keys',
        'core/services/schedules',
        'core/services/transactions',
        'core/services/queues',
        'core/services/changes',
        'core/services/attempts',
        'core/broker',
        'edge/wire',
        'edge/auth',
        'edge/outbound',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/http': {
      summary: 'Building blocks for HTTP handlers: bodies, queries, content negotiation and responses',
      imports: [
        'core/foundation/base',
        'core/foundation/access',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/replicas',
        'core/data/contracts',
        'core/health',
        'edge/wire',
        'edge/auth',
        'edge/operations',
      ],
      packages: ['@hono/zod-openapi', 'content-type', 'negotiator'],
    },
  },
  {
    'edge/frontends/api/schedules': {
      summary: 'Routes for delayed records and recurring schedules',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/produce',
        'core/services/schedules',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
      ],
      packages: ['@hono/zod-openapi'],
    },
    'edge/frontends/api/archive': {
      summary: 'Routes for archive status and restore',
      imports: ['core/foundation/ports', 'core/services/archive', 'edge/wire', 'edge/http'],
      packages: ['@hono/zod-openapi'],
    },
    'edge/frontends/api/backup': {
      summary: 'Routes for backup and restore',
      imports: ['core/foundation/base', 'core/services/backup', 'edge/wire', 'edge/http'],
      packages: ['@hono/zod-openapi'],
    },
    'edge/frontends/api/admin': {
      summary: 'Routes for topics, the cluster, access, health and statistics',
      imports: [
        'core/foundation/base',
        'core/foundation/access',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/data/replicas',
        'core/services/erasure',
        'core/health',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
  },
  {
    'edge/frontends/api/records': {
      summary: 'Routes that produce and fetch records',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/record',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/keys',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
    'edge/frontends/api/replication': {
      summary: 'Routes for brokers, replica placement and verification',
      imports: [
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/repair',
        'edge/operations',
        'edge/wire',
        'edge/http',
        'edge/frontends/api/admin',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/frontends/api/webhooks': {
      summary: 'Routes that manage inbound webhooks and receive their deliveries',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/produce',
        'core/services/attempts',
        'core/health',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
        'edge/frontends/api/admin',
      ],
      packages: ['@hono/zod-openapi', 'node'],
    },
    'edge/frontends/api/queues': {
      summary: 'Routes for queues',
      imports: [
        'core/foundation/base',
        'core/cluster/metadata',
        'core/services/attempts',
        'core/services/queues',
        'edge/wire',
        'edge/auth',
        'edge/outbound',
        'edge/operations',
        'edge/http',
        'edge/frontends/api/records',
      ],
      packages: ['@hono/zod-openapi'],
    },
    'edge/frontends/api/groups': {
      summary: 'Routes for consumer groups',
      imports: [
        'core/foundation/base',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/fetch',
        'core/services/groups',
        'core/services/redelivery',
        'edge/wire',
        'edge/operations',
        'edge/auth',
        'edge/http',
        'edge/frontends/api/records',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/frontends/sqs': {
      summary: 'The Amazon SQS API',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/access',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/produce',
        'core/services/queues',
        'core/services/redelivery',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
      ],
      packages: ['node'],
    },
    'edge/frontends/api/transactions': {
      summary: 'Routes for transactions',
      imports: [
        'core/foundation/base',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/produce',
        'core/services/transactions',
        'edge/wire',
        'edge/auth',
        'edge/operations',
        'edge/http',
        'edge/frontends/api/records',
        'edge/frontends/api/groups',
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
    'edge/frontends/kafka': {
      summary: 'The optional listener for Kafka clients',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/access',
        'core/storage/record',
        'core/cluster/metadata',
        'core/storage/partition',
        'core/cluster/membership',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/groups',
        'core/services/transactions',
        'edge/wire',
        'edge/auth',
        'edge/operations',
      ],
      packages: ['node', 'hash-wasm', 'hysnappy', 're2js'],
    },
    'edge/frontends/subscriptions': {
      summary: 'Delivery over WebSockets and server-sent events',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/record',
        'core/cluster/metadata',
        'core/data/contracts',
        'core/data/replicas',
        'core/data/fetch',
        'core/data/produce',
        'core/services/groups',
        'core/services/queues',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/operations',
      ],
      packages: ['@hono/zod-openapi'],
    },
  },
  {
    'edge/server': {
      summary: 'The HTTP server: route table, proxying and tracing',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/cluster/metadata',
        'core/broker',
        'core/health',
        'edge/config',
        'edge/wire',
        'edge/console',
        'edge/auth',
        'edge/operations',
        'edge/http',
        'edge/frontends/api/schedules',
        'edge/frontends/api/archive',
        'edge/frontends/api/backup',
        'edge/frontends/api/admin',
        'edge/frontends/api/records',
        'edge/frontends/api/replication',
        'edge/frontends/api/webhooks',
        'edge/frontends/api/queues',
        'edge/frontends/api/groups',
        'edge/frontends/sqs',
        'edge/frontends/api/transactions',
        'edge/documents',
        'edge/frontends/subscriptions',
      ],
      packages: ['@hono/zod-openapi', 'hono', 'node'],
    },
  },
  {
    'edge/node': {
      summary: 'Starts and stops a broker process',
      imports: [
        'core/foundation/base',
        'core/foundation/ports',
        'core/storage/volume',
        'core/storage/log',
        'core/cluster/raft-store',
        'core/cluster/metadata',
        'core/cluster/membership',
        'core/broker',
        'core/health',
        'edge/operations',
        'edge/config',
        'edge/host',
        'edge/wire',
        'edge/auth',
        'edge/http',
        'edge/outbound',
        'edge/frontends/kafka',
        'edge/frontends/subscriptions',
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
        'core/foundation/base',
        'core/foundation/ports',
        'core/foundation/access',
        'core/storage/record',
        'core/cluster/metadata',
        'core/services/backup',
        'core/services/queues',
        'core/services/changes',
        'edge/config',
        'edge/host',
        'edge/wire',
        'client',
        'edge/auth',
        'edge/operations',
        'edge/frontends/api/schedules',
        'edge/frontends/api/archive',
        'edge/frontends/api/backup',
        'edge/frontends/api/replication',
        'edge/frontends/api/webhooks',
        'edge/frontends/api/queues',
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

/** Reports each module that is in no group, or that lists an import from a higher group. */
export function checkGroups(modules: ReadonlyMap<string, Pick<Module, 'imports'>> = MODULES): string[] {
  return [...modules].flatMap(([name, { imports }]) => {
    if (groupRank(name) < 0) return [`${name} is not in any group`]
    const higher = imports.filter((other) => groupRank(other) > groupRank(name))
    return higher.map((other) => `${name} lists ${other}, which is in a higher group`)
  })
}

/** Reports each front end that lists another front end or the unrestricted broker. */
export function checkFrontEnds(modules: ReadonlyMap<string, Pick<Module, 'imports'>> = MODULES): string[] {
  const frontEndOf = (name: string): string | undefined => /^edge\/frontends\/([^/]+)/.exec(name)?.[1]
  return [...modules].flatMap(([name, { imports }]) => {
    const own = frontEndOf(name)
    const forbidden = imports.filter(
      (other) => own !== undefined && (other === 'core/broker' || (frontEndOf(other) ?? own) !== own),
    )
    return forbidden.map((other) => `${name} lists ${other}, but front ends share code only through edge/operations`)
  })
}

/** Reports each grant check that a front end or an HTTP helper makes by itself. `path` is relative to `src`. */
export function checkGrantChecks(path: string, source: string): string[] {
  if (!/^edge\/(frontends|http)\//.test(path)) return []
  const calls = source.match(/(?<=\.)(topics|group|cluster|positions)Refusal\b|\bcaller\.refusal\b/g) ?? []
  return calls.map(
    (call) => `src/${path} uses ${call}. Declare the permission in src/edge/operations/rules/catalogue.ts`,
  )
}

/** Returns the position of a module's group in `GROUPS`, or -1 if it has none. */
function groupRank(name: string): number {
  return GROUPS.findIndex((group) => `${name}/`.startsWith(`${group}/`))
}

/** Reports each import of one file that is not allowed. `path` is relative to `src`. */
export function checkImports(path: string, source: string): string[] {
  const name = findModule(path)
  if (name === undefined) return [`src/${path} is not in any module. Add its module to scripts/checks/layers.ts`]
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
  const machine = /^core\/services\/[^/]+\/machine\//.exec(path)?.[0]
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
    ...checkGroups(),
    ...checkFrontEnds(),
    ...[...tree].flatMap(([path, source]) => checkImports(path, source)),
    ...[...tree].flatMap(([path, source]) => checkGrantChecks(path, source)),
    ...findCycles(tree).map((members) => `import cycle between ${members.map((node) => `src/${node}`).join(', ')}`),
  ]
}

/** Returns the module that contains `path`, which is relative to `src`. */
export function findModule(path: string): string | undefined {
  const parts = path.replace(/\.tsx?$/, '').split('/')
  return [4, 3, 2, 1].map((depth) => parts.slice(0, depth).join('/')).find((name) => MODULES.has(name))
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
  const rows = [...MODULES]
    .sort(([a], [b]) => groupRank(a) - groupRank(b))
    .map(([name, { summary }]) => `| \`${name}\` | ${summary} |`)
  const table = ['| Module | Purpose |', '|---|---|', ...rows].join('\n')
  return readme.replace(/(?<=<!-- modules -->\n)[\s\S]*?(?=\n<!-- \/modules -->)/, () => table)
}

export function readTree(src: string): Tree {
  const paths = [...new Glob('**/*.{ts,tsx}').scanSync(src)].map((path) => path.replaceAll('\\', '/')).sort()
  const sources = paths.filter((path) => !path.endsWith('.d.ts'))
  return new Map(sources.map((path) => [path, readFileSync(join(src, path), 'utf8')]))
}

if (import.meta.main) {
  const src = join(import.meta.dir, '../../src')
  if (process.argv.includes('--write')) {
    const readme = join(src, 'README.md')
    writeFileSync(readme, withModuleTable(readFileSync(readme, 'utf8')))
  } else {
    const violations = checkTree(readTree(src))
    for (const violation of violations) console.error(violation)
    if (violations.length > 0) process.exit(1)
  }
}
