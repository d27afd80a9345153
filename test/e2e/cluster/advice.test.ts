// Causes real faults, runs the commands that the health report advises exactly as printed, and checks that they work.

import { expect, test } from 'bun:test'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { HealthFinding } from '../../../src/core/health/index.ts'
import { findingView, type HealthReportView } from '../../../src/edge/wire/index.ts'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

const WAIT_TIMEOUT_MS = 90_000
const TOPICS = ['clicks', 'mail', 'orders']

type Cause = NonNullable<HealthReportView['causes']>[number]

const health = (broker: BrokerProcess): Promise<HealthReportView> => broker.call('GET', '/v1/health')

const commandsIn = ({ doNext }: { doNext: string }): string[] =>
  [...doNext.matchAll(/`naru ([^`]+)`/g)].map(([, line]) => line)

/** The advice for a stopped broker offers two alternatives: replacing its disk, and removing it. */
const isReplacement = (line: string): boolean => line.startsWith('cluster replace')
const removalCommands = (cause: Cause): string[] => commandsIn(cause).filter((line) => !isReplacement(line))

async function expectSuccess(broker: BrokerProcess, lines: readonly string[]): Promise<void> {
  expect(lines.length).toBeGreaterThan(0)
  for (const line of lines) {
    const err = line.includes('remove-voter') ? expect.stringMatching(/^.*either of its two voters.*\n$/) : ''
    expect({ line, ...(await broker.cli(...line.split(' '))) }).toMatchObject({ line, code: 0, err })
  }
}

/** Waits until the report has exactly one cause, with the given code and number of related findings. */
async function waitForSingleCause(broker: BrokerProcess, code: string, relatedCount: number): Promise<Cause> {
  let causes: Cause[] = []
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    causes = (await health(broker)).causes!
    return causes.length === 1 && causes[0].code === code && causes[0].related.length === relatedCount
  })
  return causes[0]
}

function waitUntilHealthy(broker: BrokerProcess): Promise<void> {
  return pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await health(broker)).status === 'ok')
}

async function createTopics(broker: BrokerProcess): Promise<void> {
  for (const topic of TOPICS) {
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 3, replicationFactor: 3 })
      return true
    })
  }
  await waitUntilHealthy(broker)
}

test('the health report lists a stopped voter once, and its recommended commands remove the voter from the cluster', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await createTopics(broker)
    await cluster.kill(3)
    const cause = await waitForSingleCause(broker, 'broker-down', TOPICS.length)
    expect(cause.related.map(({ subject }) => subject.topic!).sort()).toEqual(TOPICS)
    const { code, out } = await broker.cli('cluster', 'health')
    expect([code, out.match(/^(warning|critical): .*/gm)]).toEqual([3, [`warning: ${cause.what}`]])
    expect(out).toContain('\n  - Topic orders has out-of-sync replicas in partitions 0, 1, 2 (waiting for broker 3)\n')

    await expectSuccess(broker, commandsIn(cause.related[0]))
    await expectSuccess(broker, removalCommands(cause))
    await waitUntilHealthy(broker)
    expect(await broker.call('POST', '/v1/topics/orders/records', { value: 1 })).toMatchObject({ count: 1 })
  })
})

test('the recommended command lets a broker rejoin after it has lost its disk', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await createTopics(broker)
    await cluster.kill(3)
    rmSync(join(cluster.folder, '3'), { recursive: true })
    const cause = await waitForSingleCause(broker, 'broker-down', TOPICS.length)
    expect((await broker.cli('cluster', 'health')).out).toContain('If its disk is lost, run `naru cluster replace 3`')
    await expectSuccess(broker, commandsIn(cause).filter(isReplacement))
    await cluster.startBroker(3)
    await waitUntilHealthy(broker)
    expect(await broker.call('GET', '/v1/brokers/3')).toMatchObject({ state: 'live', replicas: 9 })
  })
})

test('health reports a lost quorum as a single cause, and recovers when the stopped voters restart', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await createTopics(broker)
    await Promise.all([cluster.kill(2), cluster.kill(3)])
    const cause = await waitForSingleCause(broker, 'no-controller', 2)
    expect(cause.related.map(({ what }) => what).sort()).toEqual([
      'Broker 1 cannot reach broker 2',
      'Broker 1 cannot reach broker 3',
    ])
    await expectSuccess(broker, commandsIn(cause).slice(0, 1))
    await Promise.all([cluster.startBroker(2), cluster.startBroker(3)])
    await waitUntilHealthy(broker)
  })
})

test('if a broker has the last copy of a partition, the recommended commands remove it only with --accept-data-loss', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    const broker = cluster.broker(1)
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
      await broker.call('PUT', '/v1/topics/single', { partitions: 3, replicationFactor: 1 })
      return true
    })
    await cluster.kill(3)
    const cause = await waitForSingleCause(broker, 'broker-down', 1)
    expect(cause).toMatchObject({ severity: 'critical', related: [{ code: 'partitions-offline' }] })
    await expectSuccess(broker, commandsIn(cause.related[0]))

    expect(cause.doNext).toContain('`--accept-data-loss`')
    const commands = removalCommands(cause)
    const removal = commands.pop()!
    await expectSuccess(broker, commands)
    expect(await broker.cli(...removal.split(' '))).toMatchObject({ code: 1 })
    await expectSuccess(broker, [`${removal} --accept-data-loss`])
    await waitUntilHealthy(broker)
  })
})

// These findings appear only after several minutes, so the test builds their advice for resources that it creates.
test('the recommended commands succeed for a stuck group, a hot partition, a full queue, low disk space and mixed versions', async () => {
  const data = createScratchFolder('advice')
  const broker = await BrokerProcess.start({ data: data.folder })
  const follow = (code: HealthFinding['code'], subject: HealthFinding['subject']): Promise<void> =>
    expectSuccess(broker, commandsIn(findingView({ code, subject, what: '' })))
  try {
    await broker.call('POST', '/v1/topics/orders/records', { key: 'a', value: 1 })
    await broker.call('PUT', '/v1/groups/billing/members/one', { topics: ['orders'] })
    await broker.call('PUT', '/v1/topics/orders/queues/mail', {})
    await broker.call('POST', '/v1/topics/orders/queues/mail/receive')
    await follow('group-stuck', { group: 'billing', topic: 'orders', partitions: [0] })
    await follow('partition-hot', { topic: 'orders', partitions: [0] })
    await follow('queue-full', { topic: 'orders', queue: 'mail', partitions: [0] })
    await follow('disk-low', { broker: 1 })
    await follow('mixed-versions', {})
  } finally {
    await broker.stop()
    data.remove()
  }
})
