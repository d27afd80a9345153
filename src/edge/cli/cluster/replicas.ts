// The `naru cluster` subcommands that manage replica placement and partition leadership.
// Long operations return after starting unless `--wait` is given. Running `moves` or `drain` again shows their
// progress.

import { type Command, InvalidArgumentError } from 'commander'
import type {
  BalanceResultView,
  BrokerView,
  BrokerRemovalView,
  DiscardedView,
  PartitionReplicasView,
  ReassignmentsView,
  RecoveredPartitionView,
  ReplacedBrokerView,
} from '../../frontends/api/replication/index.ts'
import type { TopicView } from '../../wire/index.ts'
import { parseDurationOption } from '../duration.ts'
import { UsageError, print, printJson, printTable, QUIET_OPTION } from '../output.ts'
import { BrokerResponseError, ApiClient } from '../api-client.ts'
import type { AddRemoteSubcommand } from '../remote-command.ts'
import { retryUntilFailureDetected } from './failure-detection.ts'
import { formatReassignmentProgress, waitForReassignments } from './reassignment-progress.ts'

interface Options {
  server: string
  json?: boolean
  /** Maximum time to wait for reassignments, in milliseconds. */
  wait?: number
}

/** Registers the replica commands. `sub` creates a subcommand of `naru cluster` with the common options. */
export function addReplicaCommands(sub: AddRemoteSubcommand): void {
  const subWithWait = (usage: string, description: string): Command =>
    sub(usage, description)
      .option(
        '--wait <duration>',
        'wait up to this long for the replicas to move, such as 1h; exit with code 5 on timeout',
        parseDurationOption,
      )
      .option(QUIET_OPTION[0], 'do not show progress while waiting')

  subWithWait('drain', 'move partition leadership off a broker; repeat the command to see the progress')
    .argument('<broker>', 'broker ID', parseBrokerId)
    .option('--replicas', "also move the broker's replicas to other brokers")
    .option('--undo', 'stop draining, so that the broker can lead partitions and receive replicas again')
    .action(drain)

  sub('forget', 'unregister a stopped broker that has no replicas, or a broker whose disk was lost')
    .argument('<broker>', 'broker ID', parseBrokerId)
    .option('--lost', 'the broker is permanently lost: remove its replicas from all partitions')
    .option('--accept-data-loss', 'proceed even if the broker has the last up-to-date replica of a partition')
    .action(forget)

  sub('replace', 'let a broker that lost its disk rejoin under the same ID with an empty data directory')
    .argument('<broker>', 'broker ID', parseBrokerId)
    .option('--accept-data-loss', 'proceed even if the broker had the last up-to-date replica of a partition')
    .action(replace)

  sub(
    'balance',
    'move leadership back to the preferred (first) replica of each partition; the cluster also does this automatically ' +
      'if more than 10% of the partitions need such a move',
  )
    .option('--replicas', 'even out the number of replicas per broker, for example after adding a broker')
    .option('--dry-run', 'show the planned moves without performing them')
    .action(balance)

  subWithWait('reassign', 'move a partition to other brokers; the old replicas are removed after the new ones catch up')
    .argument('<topic>', 'topic name')
    .argument('<partition>', 'partition number', parsePartitionNumber)
    .argument(
      '[brokers]',
      'comma-separated broker IDs, such as 1,2,3; the first is the preferred leader',
      parseBrokerIds,
    )
    .option('--cancel', 'cancel the reassignment in progress')
    .action(reassign)

  sub('leader', 'transfer leadership of a partition to another in-sync replica')
    .argument('<topic>', 'topic name')
    .argument('<partition>', 'partition number', parsePartitionNumber)
    .argument('<broker>', 'broker ID', parseBrokerId)
    .action((topic: string, partition: number, broker: number, options: Options) =>
      setPartition('POST', `${partitionPath(topic, partition)}/leader`, { broker }, options),
    )

  sub('recover', 'force an unclean leader election if no in-sync replica is left; may lose acknowledged records')
    .argument('<topic>', 'topic name')
    .argument('<partition>', 'partition number', parsePartitionNumber)
    .argument('<broker>', 'ID of the broker to elect as leader', parseBrokerId)
    .requiredOption('--accept-data-loss', 'confirm that records missing from this replica will be lost')
    .action(recover)

  subWithWait('moves', 'list the partition reassignments in progress').action(moves)
}

async function drain(broker: number, options: Options & { replicas?: boolean; undo?: boolean }): Promise<void> {
  const remote = new ApiClient(options)
  const path = `/v1/brokers/${broker}/drain`
  if (options.wait !== undefined && (options.replicas !== true || options.undo === true)) {
    throw new UsageError('--wait waits for replicas to move, so it requires --replicas and cannot be used with --undo')
  }
  let drained =
    options.undo === true
      ? await remote.call<BrokerView>('DELETE', path)
      : await remote.call<BrokerView>('POST', path, options.replicas === true ? { replicas: true } : {})
  if (options.wait !== undefined) {
    const countLeft = async (): Promise<number> => {
      drained = await remote.call<BrokerView>('GET', `/v1/brokers/${broker}`)
      return drained.replicas
    }
    await waitForReassignments(remote, {
      waitMs: options.wait,
      isOf: ({ removing }) => removing.includes(broker),
      countLeft,
    })
  }
  if (options.json === true) return printJson(drained)
  const { id, drains, leads, replicas, moving } = drained
  const moves = moving > 0 ? `, ${moving} of them moving` : ''
  await print(`broker ${id} (draining: ${drains}) leads ${leads} partitions and has ${replicas} replicas${moves}\n`)
}

async function forget(broker: number, options: Options & { lost?: boolean; acceptDataLoss?: boolean }): Promise<void> {
  const query = new URLSearchParams()
  if (options.lost === true) query.set('lost', 'true')
  if (options.acceptDataLoss === true) query.set('acceptDataLoss', 'true')
  const path = query.size === 0 ? `/v1/brokers/${broker}` : `/v1/brokers/${broker}?${query.toString()}`
  const remote = new ApiClient(options)
  const request = (): Promise<BrokerRemovalView> => remote.call('DELETE', path)
  // Each request handles only as many partitions as fit in one controller decision, so repeat until none is left.
  let forgotten = await retryUntilFailureDetected('broker-is-live', request)
  while (forgotten.left > 0) {
    const { discarded = [], discardedCount = 0 } = forgotten
    forgotten = await request()
    if (discardedCount === 0) continue
    forgotten.discarded = [...discarded, ...(forgotten.discarded ?? [])]
    forgotten.discardedCount = discardedCount + (forgotten.discardedCount ?? 0)
  }
  if (options.json === true) return printJson(forgotten)
  await print(`removed broker ${broker} from the cluster\n`)
  await printDiscarded(forgotten)
}

async function replace(broker: number, options: Options & { acceptDataLoss?: boolean }): Promise<void> {
  const body = { acceptDataLoss: options.acceptDataLoss === true }
  const remote = new ApiClient(options)
  const request = (): Promise<ReplacedBrokerView> => remote.call('POST', `/v1/brokers/${broker}/replace`, body)
  const replaced = await retryUntilFailureDetected('broker-is-live', request).catch((error: unknown) => {
    if (error instanceof BrokerResponseError && error.code === 'no-leader') {
      error.message += ' If a majority of the voters is permanently lost, see `naru cluster recover-quorum --help`.'
    }
    throw error
  })
  if (options.json === true) return printJson(replaced)
  await print(
    `broker ${broker} can now join with an empty data directory; it copies its replicas from the other brokers\n`,
  )
  await printDiscarded(replaced)
}

/** Lists the partitions that have lost their last up-to-date replica, and says what remains to be done. */
async function printDiscarded({ discarded = [], discardedCount = 0 }: DiscardedView): Promise<void> {
  if (discardedCount === 0) return
  const count = `${discardedCount} partition${discardedCount === 1 ? '' : 's'}`
  await print(`\ndiscarded the last up-to-date replica of ${count}:\n`)
  await printTable(
    ['TOPIC', 'PARTITION', 'LEADER', 'LOST RECORDS'],
    discarded.map(({ topic, partition, leader, resumedAt }) => {
      const unknown = leader === null ? 'unknown (offline)' : 'all that are not archived'
      return [topic, partition, leader, resumedAt === null ? unknown : `from offset ${resumedAt} onward`]
    }),
  )
  if (discardedCount > discarded.length) await print(`and ${discardedCount - discarded.length} more\n`)
  if (discarded.some(({ leader }) => leader === null))
    await print('to bring an offline partition back with an out-of-sync replica, see `naru cluster recover --help`\n')
}

async function balance(options: Options & { dryRun?: boolean; replicas?: boolean }): Promise<void> {
  const what = options.replicas === true ? 'replicas' : 'leaders'
  const body = { what, ...(options.dryRun === true && { dryRun: true }) }
  const balanced = await new ApiClient(options).call<BalanceResultView>('POST', '/v1/cluster/balance', body)
  if (options.json === true) return printJson(balanced)
  if (balanced.moves.length === 0) {
    return print(what === 'leaders' ? 'leadership is already balanced\n' : 'replicas are already balanced\n')
  }
  await printTable(
    ['TOPIC', 'PARTITION', 'FROM', 'TO'],
    balanced.moves.map(({ topic, partition, from, to }) => [topic, partition, from, to]),
  )
}

async function reassign(
  topic: string,
  partition: number,
  brokers: number[] | undefined,
  options: Options & { cancel?: boolean },
): Promise<void> {
  const path = `${partitionPath(topic, partition)}/replicas`
  if (options.cancel === true) return setPartition('DELETE', path, undefined, options)
  if (brokers === undefined) throw new UsageError('specify the target broker IDs, such as 1,2,3, or pass --cancel')
  return setPartition('PUT', path, { replicas: brokers }, options)
}

async function setPartition(
  method: 'PUT' | 'POST' | 'DELETE',
  path: string,
  body: object | undefined,
  options: Options,
): Promise<void> {
  const remote = new ApiClient(options)
  let set = await remote.call<PartitionReplicasView>(method, path, body)
  if (options.wait !== undefined) {
    const { topic, partition } = set
    const countLeft = async (): Promise<number> => {
      const { partitions } = await remote.call<TopicView>('GET', `/v1/topics/${encodeURIComponent(topic)}`)
      const { leader, replicas, adding, removing, isr } = partitions.find((one) => one.partition === partition) ?? set
      set = { topic, partition, leader, replicas, adding, removing, isr }
      return adding.length + removing.length === 0 ? 0 : 1
    }
    const isOf = (move: PartitionReplicasView): boolean => move.topic === topic && move.partition === partition
    await waitForReassignments(remote, { waitMs: options.wait, isOf, countLeft })
  }
  if (options.json === true) return printJson(set)
  await printReplicas([set])
}

async function recover(topic: string, partition: number, broker: number, options: Options): Promise<void> {
  const path = `${partitionPath(topic, partition)}/recover`
  const remote = new ApiClient(options)
  const request = (): Promise<RecoveredPartitionView> => remote.call('POST', path, { broker, acceptDataLoss: true })
  const recovered = await retryUntilFailureDetected('has-leader', request)
  if (options.json === true) return printJson(recovered)
  const { lostFrom, uncertainFrom } = recovered
  const from = lostFrom === null ? 'missing from its replica' : `from offset ${lostFrom} onward`
  await print(`broker ${broker} leads ${topic}/${partition}; records ${from} are lost\n`)
  if (uncertainFrom !== undefined)
    await print(
      `the remaining records from offset ${uncertainFrom} onward may differ from those that were acknowledged\n`,
    )
}

async function moves(options: Options): Promise<void> {
  const remote = new ApiClient(options)
  if (options.wait !== undefined) await waitForReassignments(remote, { waitMs: options.wait, isOf: () => true })
  const { reassignments } = await remote.call<ReassignmentsView>('GET', '/v1/reassignments')
  if (options.json === true) return printJson({ reassignments })
  if (reassignments.length === 0) return print('no reassignments in progress\n')
  await printTable(
    ['TOPIC', 'PARTITION', 'DONE', 'REMAINING', 'REPLICAS', 'ADDING', 'REMOVING'],
    reassignments.map((move) => [
      move.topic,
      move.partition,
      ...formatReassignmentProgress(move),
      ...[move.replicas, move.adding, move.removing].map((brokers) => brokers.join(',')),
    ]),
  )
}

function printReplicas(partitions: readonly PartitionReplicasView[]): Promise<void> {
  return printTable(
    ['TOPIC', 'PARTITION', 'LEADER', 'REPLICAS', 'IN SYNC', 'ADDING', 'REMOVING'],
    partitions.map(({ topic, partition, leader, replicas, isr, adding, removing }) => [
      topic,
      partition,
      leader,
      replicas.join(','),
      isr.join(','),
      adding.join(','),
      removing.join(','),
    ]),
  )
}

function partitionPath(topic: string, partition: number): string {
  return `/v1/topics/${encodeURIComponent(topic)}/partitions/${partition}`
}

export function parseBrokerId(text: string): number {
  if (!/^[1-9][0-9]{0,6}$/.test(text)) throw new InvalidArgumentError('Expected a broker ID (a positive integer).')
  return Number(text)
}

function parseBrokerIds(text: string): number[] {
  return text.split(',').map(parseBrokerId)
}

function parsePartitionNumber(text: string): number {
  if (!/^[0-9]{1,5}$/.test(text)) throw new InvalidArgumentError('Expected a partition number (0 or greater).')
  return Number(text)
}
