// Installs the other systems from their package registries, and builds the load generator.

import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { runCommand } from './processes.ts'

export const VERSIONS = {
  kafka: '4.4.0',
  nats: '2.15.3',
  redis: '8.8.0',
  bullmq: '6.7.6',
  ioredis: '6.2.0',
  celery: '5.7.0',
} as const

export type Peer = 'kafka' | 'nats' | 'redis'

export interface ToolPaths {
  readonly cache: string
  readonly kafkaLibraries: string
  readonly natsServer: string
  readonly redisServer: string
  /** The npm prefix that contains BullMQ. */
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

async function installNats({ cache, natsServer }: ToolPaths): Promise<void> {
  if (reportsVersion(natsServer, VERSIONS.nats)) return
  await install('NATS', ['go', 'install', `github.com/nats-io/nats-server/v2@v${VERSIONS.nats}`], goEnvironment(cache))
}

async function installRedisAndBullMq({ cache, redisServer, npmPrefix }: ToolPaths): Promise<void> {
  if (!reportsVersion(redisServer, VERSIONS.redis)) {
    const options = ['--yes', '--prefix', join(cache, 'redis'), '--channel', 'conda-forge']
    await install('Redis', ['micromamba', 'create', ...options, `redis-server=${VERSIONS.redis}`])
  }
  const manifest = join(npmPrefix, 'node_modules/bullmq/package.json')
  if (existsSync(manifest) && readFileSync(manifest, 'utf8').includes(`"version": "${VERSIONS.bullmq}"`)) return
  const packages = [`bullmq@${VERSIONS.bullmq}`, `ioredis@${VERSIONS.ioredis}`]
  await install('BullMQ', ['npm', 'install', '--prefix', npmPrefix, '--ignore-scripts', '--no-audit', ...packages])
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
