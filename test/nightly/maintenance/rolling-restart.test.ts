// Restarts every broker in turn and then replaces one, under applications of every kind. None of them may notice.

import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import {
  type Application,
  PLAIN_APPLICATIONS,
  SHIPPED_APPLICATIONS,
  startApplications,
} from '../../e2e/maintenance/applications.ts'
import { Stage } from '../../e2e/maintenance/stage.ts'
import { PROFILES } from '../../support/broker-host.ts'
import { binaryPath, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { installInNewEnvironment, PYTHON_CLIENT } from '../../support/python.ts'
import { testRequiring } from '../../support/requirements.ts'

/** Longer than `--drain-ms`. */
const SLOW_JOB_MS = 12_000

const { folder, remove } = createScratchFolder('maintenance-python')
afterAll(remove)
const requirements = await Bun.file(join(import.meta.dir, '../kafka/requirements.txt')).text()
const python = await installInNewEnvironment(folder, PYTHON_CLIENT, /^confluent-kafka.*/m.exec(requirements)![0])

const inPython =
  (kind: string): Application =>
  async (stage, name) => {
    const tally = await stage.declare(name, kind === 'worker' ? { order: 'key', leaseMs: 60_000 } : undefined)
    const kafka = Array.from(stage.kafkaPorts.values(), (port) => `127.0.0.1:${port}`).join()
    const command = [python, join(import.meta.dir, 'applications.py'), kind, name, kafka, `${stage.slowJobMs}`]
    const { stdin } = stage.spawn(command, (line) => {
      const { sent, received, attempt, position, problem } = JSON.parse(line)
      if (sent !== undefined) tally.sent.add(sent)
      if (received !== undefined) tally.receive(received, attempt, position)
      if (problem !== undefined) tally.notice(problem)
      if (!stage.isSending) void stdin.end()
    })
  }

const PYTHON_APPLICATIONS = { 'python-worker': inPython('worker'), 'python-group': inPython('group') }
const KAFKA_APPLICATIONS = { 'kafka-classic': inPython('classic'), 'kafka-consumer': inPython('consumer') }

for (const [name, conditions] of Object.entries({ local: undefined, cloud: PROFILES.cloud }))
  testRequiring('haproxy', 'C compiler')(
    `no application notices a rolling restart or the replacement of a broker (${name})`,
    async () => {
      await using stage = new Stage()
      stage.slowJobMs = SLOW_JOB_MS
      await stage.startCluster(conditions)
      const all = { ...SHIPPED_APPLICATIONS, ...PLAIN_APPLICATIONS, ...PYTHON_APPLICATIONS, ...KAFKA_APPLICATIONS }
      await startApplications(stage, all)
      for (const id of [1, 2, 3]) await stage.restart(id)
      await stage.balance()
      await stage.replaceBroker()
      await stage.whenAllProgress()
      expect(await stage.finish()).toEqual([])
    },
    900_000,
  )

/** Node's `fetch` keeps its connections, and does not repeat a post whose connection is reset. */
const nodePosts: Application = async (stage, name) => {
  const tally = await stage.declare(name)
  stage.spawn(['node', join(import.meta.dir, 'kept-connections.mjs'), name], (line) =>
    /^\d+$/.test(line) ? tally.receive(line) : tally.notice(line),
  )
}

testRequiring('haproxy', 'node')(
  'no application notices a rolling restart behind a TCP balancer (local)',
  async () => {
    await using stage = new Stage()
    stage.slowJobMs = SLOW_JOB_MS
    stage.balancerMode = 'tcp'
    await stage.startCluster()
    const all = { ...SHIPPED_APPLICATIONS, ...PLAIN_APPLICATIONS, ...PYTHON_APPLICATIONS, 'node-posts': nodePosts }
    await startApplications(stage, all)
    for (const id of [1, 2, 3]) await stage.restart(id)
    await stage.whenAllProgress()
    expect(await stage.finish()).toEqual([])
  },
  600_000,
)

testRequiring('haproxy')(
  'librdkafka reaches a new leader before it loses its last connection (local)',
  async () => {
    await using stage = new Stage()
    await stage.startCluster()
    const copies = Object.entries(KAFKA_APPLICATIONS).flatMap(([name, start]) =>
      Array.from({ length: 6 }, (_, n) => [`${name}-${n}`, start]),
    )
    await startApplications(stage, Object.fromEntries(copies))
    await stage.restartDrainedPeers()
    await stage.restart(3)
    await stage.whenAllProgress()
    expect(await stage.finish()).toEqual([])
  },
  300_000,
)

test('the restart of a standalone broker spends no attempt and repeats nothing in Python (local)', async () => {
  await using stage = new Stage()
  stage.slowJobMs = SLOW_JOB_MS
  await stage.startStandalone()
  await startApplications(stage, PYTHON_APPLICATIONS)
  await waitUntil(() => stage.tally('python-worker').received.has(20))
  await stage.restartStandalone()
  await stage.whenAllProgress()
  expect(await stage.finish()).toEqual([])
}, 300_000)

test('librdkafka reads if its coordinator is drained during the assignment callback (local)', async () => {
  await using stack = new AsyncDisposableStack()
  const cluster = stack.adopt(new ClusterProcesses(), (one) => one.end())
  const ports = [findFreePort(), findFreePort(), findFreePort()]
  for (const [at, port] of ports.entries()) await cluster.startBroker(at + 1, ['--kafka-port', `${port}`])
  await cluster.settled(3)
  const kafka = ports.map((port) => `127.0.0.1:${port}`).join()
  const script = join(import.meta.dir, 'drained_assignment.py')
  const env = { ...process.env, NARU_SERVER: cluster.broker(1).url }
  expect(await Bun.$`${python} ${script} ${kafka} ${binaryPath()}`.env(env).json()).toEqual({ stalled: [] })
}, 300_000)
