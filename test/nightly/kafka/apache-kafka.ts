// Runs a single broker of Apache Kafka.

import { $ } from 'bun'
import { join } from 'node:path'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { WireClient } from '../../support/kafka/wire-client.ts'
import { JAVA, writeProperties, javaWith } from './tools.ts'

/** Resolves to the broker's port. */
export async function startApacheKafka(cleanup: AsyncDisposableStack, version?: '3.9'): Promise<number> {
  const port = findFreePort()
  const { folder } = cleanup.adopt(createScratchFolder('kafka'), ({ remove }) => remove())
  const java = version === undefined ? JAVA : javaWith(`kafka-${version}`, folder)
  const controller = `127.0.0.1:${findFreePort()}`
  const file = writeProperties(join(folder, 'server.properties'), {
    'node.id': 1,
    'process.roles': 'broker,controller',
    'log.dirs': join(folder, 'data'),
    listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://${controller}`,
    'advertised.listeners': `PLAINTEXT://127.0.0.1:${port}`,
    'controller.listener.names': 'CONTROLLER',
    'controller.quorum.voters': `1@${controller}`,
    'auto.create.topics.enable': false,
    'log.cleaner.backoff.ms': 1_000,
    'log.retention.check.interval.ms': 1_000,
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.min.isr': 1,
    'transaction.state.log.num.partitions': 1,
    'transaction.abort.timed.out.transaction.cleanup.interval.ms': 200,
    'group.consumer.assignment.interval.ms': 0,
    'group.consumer.assignor.offload.enable': false,
  })
  await $`${java} kafka.tools.StorageTool format --cluster-id bmFydS1vcmFjbGUtdGVzdA --config ${file}`.quiet()
  const kafka = Bun.spawn([...java, 'kafka.Kafka', file], { stdout: 'ignore', stderr: 'ignore' })
  cleanup.defer(async () => {
    kafka.kill('SIGKILL')
    await kafka.exited
  })
  await pollUntilTrue(Date.now() + 120_000, async () => {
    using client = WireClient.connect(port)
    return (await client.send('Metadata', {})).brokers.length === 1
  })
  return port
}
