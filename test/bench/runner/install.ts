// Installs the other systems from their package registries, and builds the load generator.

import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { runCommand } from './processes.ts'

export const VERSIONS = {
  kafka: '4.4.0',
  nats: '2.15.4',
  natsClient: '3.4.0',
  redis: '8.8.0',
  bullmq: '6.9.14',
  ioredis: '6.2.0',
  celery: '5.7.0',
} as const

export type Peer = 'kafka' | 'nats' | 'redis'

export interface ToolPaths {
  readonly cache: string
  readonly kafkaLibraries: string
  readonly natsServer: string
  readonly redisServer: string
  /** The npm prefix that contains BullMQ and the JavaScript client of NATS. */
  readonly npmPrefix: string
  readonly loadGenerator: string
}

const KAFKA_POM = `<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>naru</groupId>
  <artifactId>compare</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${VERSIONS.kafka}</version>
    </dependency>
  </dependencies>
</project>
`

/** Installs each of `peers` into `cache`, unless the pinned version is already there. */
export async function installTools(cache: string, peers: readonly Peer[]): Promise<ToolPaths> {
  const paths: ToolPaths = {
    cache,
    kafkaLibraries: join(cache, 'kafka/libs'),
    natsServer: join(cache, 'bin/nats-server'),
    redisServer: join(cache, 'redis/bin/redis-server'),
    npmPrefix: join(cache, 'js'),
    loadGenerator: join(cache, 'bin/loadgen'),
  }
  const installers = { kafka: installKafka, nats: installNats, redis: installRedisAndBullMq }
  for (const peer of peers) await installers[peer](paths)
  return paths
}

export async function buildLoadGenerator({ cache, loadGenerator }: ToolPaths): Promise<void> {
  const source = join(import.meta.dir, 'loadgen')
  await install('the load generator', ['go', 'build', '-C', source, '-o', loadGenerator], goEnvironment(cache))
}

async function installKafka({ cache, kafkaLibraries }: ToolPaths): Promise<void> {
  if (existsSync(join(kafkaLibraries, `kafka_2.13-${VERSIONS.kafka}.jar`))) return
  const pom = join(cache, 'kafka/pom.xml')
  // The libraries of an earlier version would stay on the class path.
  rmSync(kafkaLibraries, { recursive: true, force: true })
  await Bun.write(pom, KAFKA_POM)
  const properties = [`-Dmaven.repo.local=${join(cache, 'm2')}`, `-DoutputDirectory=${kafkaLibraries}`]
  await install('Kafka', ['mvn', '--batch-mode', '--file', pom, ...properties, 'dependency:copy-dependencies'])
}

async function installNats({ cache, natsServer, npmPrefix }: ToolPaths): Promise<void> {
  const { nats, natsClient } = VERSIONS
  if (!reportsVersion(natsServer, nats))
    await install('NATS', ['go', 'install', `github.com/nats-io/nats-server/v2@v${nats}`], goEnvironment(cache))
  await installPackages(npmPrefix, {
    '@nats-io/jetstream': natsClient,
    '@nats-io/kv': natsClient,
    '@nats-io/transport-node': natsClient,
  })
}

async function installRedisAndBullMq({ cache, redisServer, npmPrefix }: ToolPaths): Promise<void> {
  if (!reportsVersion(redisServer, VERSIONS.redis)) {
    const options = ['--yes', '--prefix', join(cache, 'redis'), '--channel', 'conda-forge']
    await install('Redis', ['micromamba', 'create', ...options, `redis-server=${VERSIONS.redis}`])
  }
  await installPackages(npmPrefix, { bullmq: VERSIONS.bullmq, ioredis: VERSIONS.ioredis })
}

async function installPackages(prefix: string, versions: Record<string, string>): Promise<void> {
  const missing = Object.entries(versions).flatMap(([name, version]) => {
    const manifest = join(prefix, 'node_modules', name, 'package.json')
    const isInstalled = existsSync(manifest) && readFileSync(manifest, 'utf8').includes(`"version": "${version}"`)
    return isInstalled ? [] : [`${name}@${version}`]
  })
  if (missing.length === 0) return
  const options = ['--prefix', prefix, '--save-exact', '--ignore-scripts', '--no-audit']
  await install(missing.join(' and '), ['npm', 'install', ...options, ...missing])
}

function reportsVersion(executable: string, version: string): boolean {
  return existsSync(executable) && Bun.spawnSync([executable, '--version']).stdout.includes(version)
}

function goEnvironment(cache: string): Record<string, string> {
  return { GOPATH: join(cache, 'go'), GOBIN: join(cache, 'bin'), GOFLAGS: '-modcacherw -buildvcs=false' }
}

async function install(subject: string, command: string[], env: Record<string, string> = {}): Promise<void> {
  if (Bun.which(command[0]) === null) throw new Error(`Cannot install ${subject}: ${command[0]} is not on PATH`)
  console.error(`Installing ${subject}`)
  await runCommand(command, { env })
}
