// Runs frameworks and Kafka's command-line tools against three brokers.

import { $ } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import type { TopicView } from '../../../src/edge/wire/index.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'
import { kafkaPortOf, WireClient } from '../../support/kafka/wire-client.ts'
import { ClientProcess, PYTHON_CLIENTS } from './client-process.ts'
import { JAVA } from './tools.ts'

const cluster = await ClusterProcesses.start(3, ['--kafka-port', '0'])
afterAll(() => cluster.end())
const broker = cluster.broker(1)
const address = `127.0.0.1:${kafkaPortOf(broker)}`

test('Spring Kafka moves a rejected record to a dead-letter topic, with its stack trace', async () => {
  await $`${JAVA} SpringDeadLetters ${address}`.quiet()
  const records = await broker.readAll('invoices-dlt')
  expect(records).toMatchObject([{ value: 'bad' }])
  expect(JSON.stringify(records)).toContain('rejected '.repeat(2_000))
})

test('FastStream passes a message through two handlers', async () => {
  using program = new ClientProcess([...PYTHON_CLIENTS, 'faststream', 'double', 'numbers', 'doubled'], {
    KAFKA_BROKERS: address,
  })
  expect(await program.finish()).toEqual(['42'])
  expect(await broker.readValues('doubled')).toEqual([{ n: 42 }])
})

test('the command-line tools manage topics, settings, records and groups', async () => {
  const tool = (name: string, args: string, input = '') =>
    $`${JAVA} org.apache.kafka.tools.${name} --bootstrap-server ${address} ${args.split(' ')} < ${new Blob([input])}`.text()
  const groups = (args: string) => tool('consumer.group.ConsumerGroupCommand', `--group shell ${args}`)

  await tool('ConsoleProducer', '--topic lines', 'one\ntwo\nthree\n')
  expect(await tool('consumer.ConsoleConsumer', '--topic lines --group shell --from-beginning --max-messages 2')).toBe(
    'one\ntwo\n',
  )
  expect(await groups('--describe')).toMatch(/shell +lines +\d +2 +3 +1/)
  await groups('--reset-offsets --to-earliest --all-topics --execute')
  expect(await groups('--describe')).toMatch(/shell +lines +\d +0 +3 +3/)
  const newer = '--include lin.* --group shell --command-property group.protocol=consumer --max-messages 1'
  expect(await tool('consumer.ConsoleConsumer', newer)).toBe('one\n')
  expect(await groups('--delete')).toContain('successful')
  expect(await tool('GetOffsetShell', '--topic lines')).toMatch(/lines:\d:3/)

  await tool('TopicCommand', '--create --topic managed --partitions 2 --config segment.ms=3600000')
  await tool('TopicCommand', '--alter --topic managed --partitions 4')
  await tool('ConfigCommand', '--alter --topic managed --add-config retention.ms=7200000')
  expect(await tool('TopicCommand', '--describe --topic managed')).toMatch(
    /PartitionCount: 4\s+ReplicationFactor: 3.*retention.ms=7200000/,
  )
  await tool('TopicCommand', '--delete --topic managed')
  expect(await tool('TopicCommand', '--list')).not.toContain('managed')
})

test('the reassignment tool moves a partition and verifies the move, and a cancellation undoes the next one', async () => {
  const home = await cluster.controller()
  const [fast, stalled] = [1, 2, 3].filter((id) => id !== home)
  const describe = () => cluster.broker(home).call<TopicView>('GET', '/v1/topics/moved')
  await broker.call('PUT', '/v1/topics/moved', { partitions: 1, replicationFactor: 2 })
  await broker.produce('moved', [{ value: 'kept' }])
  const file = join(cluster.folder, 'move.json')
  await Bun.write(
    file,
    JSON.stringify({ version: 1, partitions: [{ topic: 'moved', partition: 0, replicas: [home] }] }),
  )
  const tool = (action: string) =>
    $`${JAVA} org.apache.kafka.tools.reassign.ReassignPartitionsCommand --bootstrap-server ${address} --reassignment-json-file ${file} ${action}`.text()
  await tool('--execute')
  await waitUntil(async () => (await describe()).partitions[0].replicas.length === 1)
  expect(await tool('--verify')).toContain('Clearing topic-level throttles')

  using client = WireClient.connect(kafkaPortOf(cluster.broker(home)))
  const move = (replicas: number[] | null) =>
    client.send('AlterPartitionReassignments', { topics: [{ name: 'moved', partitions: [{ replicas }] }] })
  using resume = new DisposableStack()
  process.kill(cluster.broker(stalled).pid, 'SIGSTOP')
  resume.defer(() => void process.kill(cluster.broker(stalled).pid, 'SIGCONT'))
  await move([fast, stalled])
  await waitUntil(async () => (await describe()).partitions[0].isr.includes(fast))
  await move(null)
  expect(await describe()).toMatchObject({ replicationFactor: 1, partitions: [{ replicas: [home] }] })
  expect(await cluster.broker(home).readValues('moved')).toEqual(['kept'])
})
