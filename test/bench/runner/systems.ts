// The configuration of each compared system.

import { mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { type Peer, type ToolPaths, VERSIONS } from './install.ts'
import { runCommand } from './processes.ts'

export const HOST = '127.0.0.1'

export type Protocol = 'naru' | Peer

/** Whether an acknowledgement waits for a disk sync, or only for a write to the page cache. */
export type Durability = 'synced' | 'unsynced'

export interface ServerNode {
  readonly id: number
  /** A folder for the node's configuration, log and data. */
  readonly folder: string
  readonly port: number
  /** The port for traffic between servers. Naru does not use it. */
  readonly clusterPort: number
}

export interface System {
  readonly name: string
  /** Distinguishes configurations that have the same name. */
  readonly variant?: string
  readonly protocol: Protocol
  /** The entry file of Naru's client. */
  readonly client?: string
  /** The setting that selects each durability, as Markdown. */
  readonly durability: Readonly<Record<Durability, string>>
  /** Whether durability is a topic setting, so that one server can be measured with both. */
  readonly hasTopicDurability: boolean
  /** Prepares the node's folder, and returns the command that starts the server. */
  configure(node: ServerNode, cluster: readonly ServerNode[], durability: Durability): Promise<string[]> | string[]
}

export function defineNaru(name: string, executable: string, client: string): System {
  return {
    name,
    client,
    protocol: 'naru',
    durability: { synced: '`flush: group` (default)', unsynced: '`flush: os`' },
    hasTopicDurability: true,
    configure({ id, folder, port }, cluster) {
      const command = [executable, 'serve', '--data', join(folder, 'data'), '--host', HOST, '--port', `${port}`]
      if (cluster.length === 1) return command
      const secretFile = join(folder, 'secret')
      writeFileSync(secretFile, `secret-of-the-cluster-at-port-${cluster[0].port}`, { mode: 0o600 })
      command.push('--node-id', `${id}`, '--cluster-secret-file', secretFile)
      return id === 1 ? command : [...command, '--join', `${HOST}:${cluster[0].port}`]
    },
  }
}

export function definePeer(peer: Peer, tools: ToolPaths): System {
  return { kafka: defineKafka, nats: defineNats, redis: defineRedis }[peer](tools)
}

/** The heap and collector options of `kafka-server-start.sh`. */
const KAFKA_JVM_OPTIONS = [
  '-Xms1G',
  '-Xmx1G',
  '-XX:+UseG1GC',
  '-XX:MaxGCPauseMillis=20',
  '-XX:InitiatingHeapOccupancyPercent=35',
  '-XX:+ExplicitGCInvokesConcurrent',
  '-XX:MaxInlineLevel=15',
  '-Djava.awt.headless=true',
  '-Djava.net.preferIPv4Stack=true',
]
const KAFKA_CLUSTER_ID = Buffer.from('naru-compare-run').toString('base64url')

function defineKafka({ kafkaLibraries }: ToolPaths): System {
  const java = ['java', '-cp', join(kafkaLibraries, '*')]
  return {
    name: `Kafka ${VERSIONS.kafka}`,
    protocol: 'kafka',
    durability: { synced: '`flush.messages=1`', unsynced: 'No flush setting (default)' },
    hasTopicDurability: true,
    async configure({ id, folder, port, clusterPort }, cluster) {
      const properties = {
        'node.id': id,
        'process.roles': 'broker,controller',
        'log.dirs': join(folder, 'data'),
        listeners: `PLAINTEXT://${HOST}:${port},CONTROLLER://${HOST}:${clusterPort}`,
        'advertised.listeners': `PLAINTEXT://${HOST}:${port}`,
        'controller.listener.names': 'CONTROLLER',
        'controller.quorum.voters': cluster.map((node) => `${node.id}@${HOST}:${node.clusterPort}`).join(','),
        'min.insync.replicas': Math.min(2, cluster.length),
        // With the default of three, no group could form on one broker.
        'offsets.topic.replication.factor': cluster.length,
        'group.initial.rebalance.delay.ms': 0,
        'auto.create.topics.enable': false,
        'num.network.threads': Math.max(2, Math.floor(availableParallelism() / 2)),
        'replica.fetch.max.bytes': 8 * 1024 * 1024,
        // Let the kernel size the socket buffers.
        'socket.send.buffer.bytes': -1,
        'socket.receive.buffer.bytes': -1,
        'replica.socket.receive.buffer.bytes': -1,
        // Use Naru's session timeout instead of the default of nine seconds, which would dominate the failover time.
        'broker.session.timeout.ms': 3_000,
        'broker.heartbeat.interval.ms': 500,
        // Remove a deleted topic's files before the next measurement starts.
        'log.segment.delete.delay.ms': 100,
        'log.initial.task.delay.ms': 100,
      }
      const file = join(folder, 'server.properties')
      const lines = Object.entries(properties).map(([name, value]) => `${name}=${value}\n`)
      writeFileSync(file, lines.join(''))
      const format = ['kafka.tools.StorageTool', 'format', '--cluster-id', KAFKA_CLUSTER_ID, '--config', file]
      await runCommand([...java, '-XX:TieredStopAtLevel=1', ...format], { cwd: folder })
      return [...java, ...KAFKA_JVM_OPTIONS, 'kafka.Kafka', file]
    },
  }
}

function defineNats({ natsServer }: ToolPaths): System {
  return {
    name: `NATS ${VERSIONS.nats}`,
    protocol: 'nats',
    durability: { synced: '`sync_interval: always`', unsynced: '`sync_interval: 2m` (default)' },
    hasTopicDurability: false,
    configure({ id, folder, port, clusterPort }, cluster, durability) {
      const routes = cluster.map((node) => `nats://${HOST}:${node.clusterPort}`)
      const clusterSettings = { name: 'compare', listen: `${HOST}:${clusterPort}`, routes, no_advertise: true }
      const settings = {
        server_name: `node-${id}`,
        listen: `${HOST}:${port}`,
        jetstream: { store_dir: join(folder, 'data'), sync_interval: durability === 'synced' ? 'always' : '2m' },
        cluster: cluster.length === 1 ? undefined : clusterSettings,
      }
      const file = join(folder, 'nats.conf')
      writeFileSync(file, JSON.stringify(settings, null, 2))
      return [natsServer, '--config', file]
    },
  }
}

/** NATS, with JetStream only if `isStored` is set. The node's port accepts WebSockets. */
export function defineWebSocketNats(tools: ToolPaths, isStored = false): System {
  return {
    ...defineNats(tools),
    name: isStored ? `JetStream ${VERSIONS.nats}, synced` : `Core NATS ${VERSIONS.nats}, not stored`,
    configure({ folder, port, clusterPort }) {
      const file = join(folder, 'nats.conf')
      const jetstream = isStored && { store_dir: join(folder, 'data'), sync_interval: 'always' }
      const settings = { jetstream, listen: `${HOST}:${clusterPort}`, websocket: { host: HOST, port, no_tls: true } }
      writeFileSync(file, JSON.stringify(settings, null, 2))
      return [tools.natsServer, '--config', file]
    },
  }
}

/** Delays each sync of a system. Go bypasses the C library, so this uses `strace`, which stops only at syncs. */
export function withSlowSyncs(system: System, delayMs: number): System {
  // A new thread stops at every call until its first traced one, so trace the calls with which C and Go threads start.
  const traced = 'fsync,fdatasync,set_robust_list,sigaltstack'
  const injection = ['-e', `trace=${traced}`, '-e', `inject=fsync,fdatasync:delay_enter=${delayMs}ms`]
  // With -D, the server remains the child process, so that it receives the signals.
  const strace = ['strace', '-Dfqq', '--seccomp-bpf', '-o', '/dev/null', ...injection]
  return { ...system, configure: async (...setup) => [...strace, ...(await system.configure(...setup))] }
}

function defineRedis({ redisServer }: ToolPaths): System {
  return {
    name: `Redis ${VERSIONS.redis}`,
    protocol: 'redis',
    durability: { synced: '`appendfsync always`', unsynced: '`appendfsync everysec`' },
    hasTopicDurability: false,
    configure({ folder, port }, _, durability) {
      const dir = join(folder, 'data')
      mkdirSync(dir)
      const settings = {
        bind: HOST,
        port,
        dir,
        appendonly: 'yes',
        appendfsync: durability === 'synced' ? 'always' : 'everysec',
        // A snapshot or a log rewrite would fork in the middle of a measurement.
        save: '',
        'auto-aof-rewrite-percentage': 0,
      }
      return [redisServer, ...Object.entries(settings).flatMap(([name, value]) => [`--${name}`, `${value}`])]
    },
  }
}
