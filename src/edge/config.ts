// Every setting of the broker, once: flag, environment variable, default, bounds, and what it is for. Settings of topics are the table of
// core/cluster; here are only the defaults for them.
//
// A value comes from the flag, else from the environment, else from the file named by --config (JSON, the settings' names as keys), else
// it is the default. The result is frozen, and nothing else in the process reads the environment. `naru serve --help` prints this table.

import { z } from 'zod'

const SECOND_MS = 1_000
const HOUR_MS = 3_600 * SECOND_MS
const KIB = 1024
const MIB = 1024 * KIB

/** A whole number within bounds. Text has to be digits only, for `Number` would take an empty word for zero. */
const whole = (min: number, max: number) =>
  z
    .union(
      [
        z.number(),
        z
          .string()
          .regex(/^\d{1,15}$/)
          .transform(Number),
      ],
      { error: `expected a whole number from ${min} to ${max}` },
    )
    .pipe(
      z
        .number()
        .int()
        .min(min, { error: `must be at least ${min}` })
        .max(max, { error: `must be at most ${max}` }),
    )

/** The parts of a setting that is a number, so that its bounds are checked and shown from one place. */
const amount = (argument: 'number' | 'ms' | 'bytes', min: number, max: number) => ({
  schema: whole(min, max),
  argument,
  bounds: { min, max },
})

/** A part of a whole. */
const share = z.coerce
  .string()
  .regex(/^(?:0(?:\.\d{1,9})?|1)$/, 'expected a number from 0 to 1')
  .transform(Number)

const flag = z
  .union([z.boolean(), z.enum(['true', 'false', ''])])
  .transform((value) => value === true || value === 'true' || value === '')
const list = z.union([
  z.array(z.string()),
  z.string().transform((text) => text.split(',').filter((part) => part !== '')),
])

/** A name as a Host header gives it, with a wildcard for the first label or the last ones. */
const HOST_NAME = /^(?:\*\.)?[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*(?:\.\*)?$/
const hostNames = list.refine((names) => names.every((name) => HOST_NAME.test(name)), {
  error: 'expected host names without ports, such as naru.example.org, *.example.org or naru.*',
})

const ARCHIVE_URL = /^(?:file:\/\/\/[^?#]+|s3:\/\/[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](?:\/[A-Za-z0-9!_.*()/-]*)?)$/

interface Setting {
  /** Takes what a flag, a variable or the file gives, and makes the value of it. */
  schema: z.ZodType
  /** What the help calls the flag's value: its unit, or its kind. */
  argument: string
  /** Of a number, both included. */
  bounds?: { readonly min: number; readonly max: number }
  default: unknown
  /** For the operator: what it does, and why one would change it. */
  about: string
}

/** By name in camel case: `drainMs` is the flag `--drain-ms` and the variable `NARU_DRAIN_MS`. */
export const SETTINGS = {
  // Where it is, and who may reach it.
  data: {
    schema: z.string().min(1),
    argument: 'folder',
    default: './data',
    about: 'folder where all data is kept; one process at a time owns it',
  },
  host: {
    schema: z.string().min(1),
    argument: 'address',
    default: '127.0.0.1',
    about:
      'address to listen on; 0.0.0.0 is all addresses. Where other machines get in, say who may do what: --admin-key-file or --access',
  },
  port: { ...amount('number', 0, 65_535), default: 7070, about: 'port to listen on; 0 takes one that is free' },
  http2: {
    schema: flag,
    argument: 'true|false',
    default: true,
    about: 'serve HTTP/2 beside HTTP/1.1 on the same port; false where a proxy in front has trouble with it',
  },
  tlsCert: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'certificate chain (PEM) to serve TLS with; goes with --tls-key. A new one is taken up within a minute, or at once on SIGHUP, and ' +
      'connections go on',
  },
  tlsKey: { schema: z.string(), argument: 'file', default: '', about: 'private key of the certificate (PEM)' },
  tlsClientCa: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'authorities (PEM) of which one has to have signed the certificate that a client shows, or it is not let in at all; who it is ' +
      'and what it may do its key says. Other brokers show the certificate that they serve',
  },
  hosts: {
    schema: hostNames,
    argument: 'names',
    default: [],
    about:
      'names by which clients reach this broker, without ports and separated by commas, beside IP addresses, localhost and the ' +
      'hosts of --advertise and --host. *.example.org and naru.* stand for all names with that end or beginning. A request for ' +
      'another Host is refused, so that a web page cannot reach the broker under a name of its own',
  },
  access: {
    schema: z.enum(['auto', 'open', 'required']),
    argument: 'auto|open|required',
    default: 'auto',
    about:
      'whether requests of a new cluster need a key; later PUT /v1/access changes it. open: whoever reaches the port may do all. auto: ' +
      'required with --admin-key-file, otherwise open, and then only on loopback',
  },
  adminKeyFile: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'file with a key that may do everything on this broker, whatever else is known of keys: naru key new makes one. Every broker of a ' +
      'cluster is given the same',
  },
  jwtFile: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'issuers whose tokens (JWT) are good here beside keys, and what their roles may do, as JSON: see /docs/manual/security. Every ' +
      'broker of a cluster is given the same; a change is taken up within a minute, or at once on SIGHUP',
  },
  allowOrigins: {
    schema: list,
    argument: 'origins',
    default: [],
    about:
      'origins of web pages that may write, such as https://app.example.org, separated by commas, or * for all; the pages that ' +
      'this broker serves itself always may',
  },

  // The cluster it belongs to.
  join: {
    schema: list,
    argument: 'host:port,…',
    default: [],
    about:
      'brokers of the cluster to join, any of them. With it this broker never forms a cluster of its own; without it an empty ' +
      'data folder does',
  },
  nodeId: {
    ...amount('number', 0, 1_000_000),
    default: 0,
    about:
      'number of this broker, which no other of the cluster has; 0 takes the one in the data folder, or 1 for an empty one',
  },
  clusterSecretFile: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'file with a secret of 16 characters or more that all brokers of the cluster share. Without it no other broker can join. A second ' +
      'line takes its place: see /docs/manual/clusters',
  },
  advertise: {
    schema: z.union([z.literal(''), z.url({ protocol: /^https?$/, error: 'expected a URL, http://… or https://…' })]),
    argument: 'url',
    default: '',
    about:
      'where other brokers and clients reach this one; the address it listens on unless given. Needed where that is 0.0.0.0, or ' +
      'is not reachable from outside a container',
  },
  rack: {
    schema: z.string().max(64),
    argument: 'name',
    default: '',
    about: 'rack or zone that this broker stands in: replicas of a partition are spread over as many as there are',
  },
  featureLevel: {
    schema: z.enum(['lone', 'auto', 'hold']),
    argument: 'lone|auto|hold',
    default: 'lone',
    about:
      'when the newest feature level is taken up. lone: by a new cluster and by a broker alone at its start, by several with naru ' +
      'cluster upgrade. auto: also by several by themselves, once all of them have been able to for an hour. hold: never by itself, so ' +
      'that the version before can come back',
  },
  replicationBytesPerS: {
    ...amount('bytes', 0, 1024 * 1024 * MIB),
    default: 0,
    about:
      'bytes a second that this broker sends to replicas that catch up or move, all together. 0: as fast as it goes; replicas in sync ' +
      'come first in any case, and are never held back. To set where moves take the network or the disks that clients need',
  },
  metadataSnapshotBytes: {
    ...amount('bytes', 16 * KIB, 1024 * MIB),
    default: 16 * MIB,
    about:
      'growth of the metadata log after which a snapshot takes its place. A smaller one makes starts shorter, a larger one spares ' +
      'a broker that was away from being sent the whole snapshot',
  },

  // Topics.
  autoCreateTopics: {
    schema: flag,
    argument: 'true|false',
    default: true,
    about: 'whether a produce to a topic that is not there creates it; false where a misspelt name should be refused',
  },
  topicDefaults: {
    schema: list,
    argument: 'key=value,…',
    default: [],
    about:
      'settings of topics that do not set their own, such as retentionMs=86400000, and partitions=N for new topics',
  },

  // The archive.
  archive: {
    schema: z.union([
      z.literal(''),
      z.string().regex(ARCHIVE_URL, { error: 'expected file:///folder or s3://bucket/prefix' }),
    ]),
    argument: 'url',
    default: '',
    about:
      'where closed segments of topics with archive=copy are copied, and read from once they are gone here: file:///mnt/archive, or ' +
      's3://bucket/prefix. The same for every broker of the cluster, and for no other cluster',
  },
  archiveEndpoint: {
    schema: z.union([z.literal(''), z.url({ protocol: /^https?$/, error: 'expected a URL, http://… or https://…' })]),
    argument: 'url',
    default: '',
    about: 'where S3-compatible storage answers that is not that of AWS',
  },
  archiveRegion: {
    schema: z.string().regex(/^[A-Za-z0-9-]{1,64}$/),
    argument: 'name',
    default: 'us-east-1',
    about: 'region of the bucket; auto for Cloudflare R2',
  },
  archiveKeyFile: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'file with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…, read again when they are refused; where no file ' +
      'is named, the environment has them',
  },
  archiveCacheBytes: {
    ...amount('bytes', 16 * MIB, 1024 * 1024 * MIB),
    default: 64 * MIB,
    about:
      'memory for what is read of the archive, so that readers of one place share it and find the next records on their way. More where ' +
      'many read old records at once',
  },

  // What one client may take of it.
  requestBytesMax: {
    ...amount('bytes', MIB, 1024 * MIB),
    default: 16 * MIB,
    about:
      'largest request body that is taken whole, which needs as much memory. Streamed uploads (lines, split=lines) have no bound',
  },
  bodyMs: {
    ...amount('ms', 100, HOUR_MS),
    default: 30 * SECOND_MS,
    about: 'how long a body that is taken whole may take to arrive, and a second more for each 64 KiB of it; then 408',
  },
  uploadIdleMs: {
    ...amount('ms', 100, HOUR_MS),
    default: 60 * SECOND_MS,
    about: 'how long a streamed upload may send nothing; then it is ended, and answered with what was kept of it',
  },
  pushConnectionsMax: {
    ...amount('number', 1, 1_000_000),
    default: 20_000,
    about: 'WebSockets and event streams open at once; more are refused with 503. Each takes a file descriptor',
  },
  slowMs: {
    ...amount('ms', 100, HOUR_MS),
    default: 30 * SECOND_MS,
    about:
      'how long a WebSocket or event stream may take nothing of what it was sent before it is closed; its client resumes',
  },

  quotaRequestsPerS: {
    ...amount('number', 0, 1_000_000),
    default: 0,
    about:
      'requests a second that each principal may make of this broker, in bursts of two seconds; without a key each address. More are ' +
      'refused with 429. 0: without bound',
  },
  quotaProduceBytesPerS: {
    ...amount('bytes', 0, 1024 * 1024 * MIB),
    default: 0,
    about: 'the same for bytes that are produced; streamed uploads go on more slowly instead. 0: without bound',
  },
  quotaFetchBytesPerS: {
    ...amount('bytes', 0, 1024 * 1024 * MIB),
    default: 0,
    about:
      'the same for bytes that are fetched; what is followed or pushed goes on more slowly instead. 0: without bound',
  },
  quotaWaiting: {
    ...amount('number', 0, 1_000_000),
    default: 10_000,
    about:
      'sockets, streams and waiting requests that each principal may have at once, where requests need a key; more are refused with 429. ' +
      '0: without bound',
  },

  // The process.
  auditFile: {
    schema: z.string(),
    argument: 'file',
    default: '',
    about:
      'file to which a line is added for each administrative change and each refusal for want of a right: who, from where, what. Opened ' +
      'again on SIGHUP',
  },
  drainMs: {
    ...amount('ms', 0, 600 * SECOND_MS),
    default: 10 * SECOND_MS,
    about: 'how long requests under way may go on after SIGTERM; less than what the supervisor waits before it kills',
  },
  metricsTop: {
    ...amount('number', 0, 1_000),
    default: 100,
    about:
      'how many topics, queues and consumer groups have series of their own in /metrics: the busiest, or those used lately; the rest ' +
      'are counted in the totals only. 0 where a page of metrics has to stay short',
  },
  accessLog: {
    schema: z.enum(['off', 'errors', 'slow', 'all']),
    argument: 'off|errors|slow|all',
    default: 'off',
    about:
      'requests that get a line in the log: those that were refused, those that took longer than --slow-request-ms, or all. ' +
      'Naru-Request-Id of an answer is in its line',
  },
  slowRequestMs: {
    ...amount('ms', 1, HOUR_MS),
    default: SECOND_MS,
    about: 'how long a request takes that --access-log slow writes down. What waits for records on purpose is none',
  },
  otlpEndpoint: {
    schema: z.string().regex(/^$|^https?:\/\/[^\s/?#]+/, 'expected a URL such as http://localhost:4318'),
    argument: 'url',
    default: '',
    about:
      'collector that traces of requests are sent to, as OTLP over HTTP, such as http://localhost:4318. Empty: there are none. A request ' +
      'with traceparent says itself whether it is traced',
  },
  traceRatio: {
    schema: share,
    argument: 'number',
    bounds: { min: 0, max: 1 },
    default: 0,
    about: 'share of the requests without traceparent that are traced where --otlp-endpoint is set, such as 0.01',
  },
  logFormat: {
    schema: z.enum(['auto', 'text', 'json']),
    argument: 'auto|text|json',
    default: 'auto',
    about: 'form of event lines on standard error; auto is text on a terminal, else JSON, one object a line',
  },
} as const satisfies Record<string, Setting>

export type SettingName = keyof typeof SETTINGS
/** Where a value may come from. The first that has one wins. */
const SOURCES = ['flag', 'variable', 'file', 'default'] as const
export type Config = Readonly<{ [Name in SettingName]: z.output<(typeof SETTINGS)[Name]['schema']> }> & {
  readonly sources: Readonly<Record<SettingName, (typeof SOURCES)[number]>>
}

export type ConfigResult = { kind: 'config'; config: Config } | { kind: 'invalid'; problems: string[] }

/** `drainMs` → `--drain-ms`. */
export const flagOf = (name: string): string => `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`
/** `drainMs` → `NARU_DRAIN_MS`. */
export const variableOf = (name: string): string =>
  `NARU_${name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`

/**
 * What is wrong is told all at once, each by the name that it was given under. A member of the file that is no setting is wrong too, for
 * it is most likely a misspelt one.
 */
export function resolveConfig(
  flags: Readonly<Record<string, unknown>>,
  environment: Readonly<Record<string, string | undefined>>,
  file: Readonly<Record<string, unknown>>,
): ConfigResult {
  const problems: string[] = []
  const sources: Record<string, string> = {}
  const values: Record<string, unknown> = { sources }
  for (const name of Object.keys(file)) {
    if (!Object.hasOwn(SETTINGS, name)) problems.push(`the config file has a setting "${name}" that does not exist`)
  }
  for (const [name, setting] of Object.entries(SETTINGS)) {
    const given = {
      flag: flags[name],
      variable: environment[variableOf(name)],
      file: file[name],
      default: setting.default,
    }
    const called = { flag: flagOf(name), variable: variableOf(name), file: `"${name}" of the config file`, default: '' }
    const source = SOURCES.find((one) => given[one] !== undefined)!
    sources[name] = source
    const parsed = setting.schema.safeParse(given[source])
    if (parsed.success) values[name] = parsed.data
    else problems.push(`${called[source]}: ${parsed.error.issues.map((issue) => issue.message).join('; ')}`)
  }
  if ((values['tlsCert'] === '') !== (values['tlsKey'] === '')) {
    problems.push('--tls-cert and --tls-key are given together or not at all')
  }
  if (values['tlsCert'] === '' && values['tlsClientCa'] !== '') problems.push('--tls-client-ca needs --tls-cert')
  if (Array.isArray(values['join']) && values['join'].length > 0 && values['clusterSecretFile'] === '') {
    problems.push('--join needs --cluster-secret-file: the secret of the cluster')
  }
  return problems.length > 0
    ? { kind: 'invalid', problems }
    : { kind: 'config', config: Object.freeze(values) as Config }
}
