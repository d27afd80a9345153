// naru cluster drain, forget, balance, leader, reassign, recover, moves: where the data of partitions is and which broker leads them, from
// feature level 2 on. What takes time is begun, and waited for only with `--wait`; `moves` and `drain` asked again say how far it is.

import { type Command, InvalidArgumentError } from 'commander'
import type {
  BalanceView,
  BrokerView,
  ForgottenView,
  PartitionReplicasView,
  ReassignmentsView,
  RecoveredView,
  TopicView,
} from '../../wire/index.ts'
import { durationOf } from '../operate/duration.ts'
import { Misused, print, printJson, printTable, QUIET } from '../output.ts'
import { Remote } from '../remote.ts'
import { figuresOf, moved } from './moving.ts'

interface Options {
  server: string
  json?: boolean
  /** In ms. */
  wait?: number
}

/** `sub` makes a command of `naru cluster` with the options that all of them have. */
export function addReplicaCommands(sub: (usage: string, description: string) => Command): void {
  const lasting = (usage: string, description: string): Command =>
    sub(usage, description)
      .option(
        '--wait <duration>',
        'wait up to so long until it is over, such as 1h; ends with 5 where it is not',
        durationOf,
      )
      .option(QUIET[0], 'no progress while it waits')

  lasting('drain', 'take the leads from a broker, and with --replicas its data; asked again, says how far it is')
    .argument('<broker>', 'its number', brokerNumber)
    .option('--replicas', 'move its data to other brokers, too')
    .option('--undo', 'let it lead and take replicas again')
    .action(drain)

  sub('forget', 'forget a broker that is stopped and holds nothing, or one that was lost with its disk')
    .argument('<broker>', 'its number', brokerNumber)
    .option('--lost', 'it will not come back: take its replicas off all partitions')
    .option('--accept-data-loss', 'also where it holds the last good replica')
    .action(forget)

  sub('balance', 'give leads back to the first replica of each partition; it happens by itself when many are off')
    .option(
      '--replicas',
      'move data from the brokers that hold most to those that hold least, as to one that has joined',
    )
    .option('--dry-run', 'only say what would be moved')
    .action(balance)

  lasting('reassign', 'move a partition to other brokers: they catch up first, then the others go')
    .argument('<topic>', 'its name')
    .argument('<partition>', 'its number', partitionNumber)
    .argument('[brokers]', 'as 1,2,3: the one that is to lead first', brokerNumbers)
    .option('--cancel', 'take a move back')
    .action(reassign)

  sub('leader', 'let another replica that is in sync lead a partition')
    .argument('<topic>', 'its name')
    .argument('<partition>', 'its number', partitionNumber)
    .argument('<broker>', 'its number', brokerNumber)
    .action((topic: string, partition: number, broker: number, options: Options) =>
      setPartition('POST', `${pathOf(topic, partition)}/leader`, { broker }, options),
    )

  sub('recover', 'let a replica lead that may miss acknowledged records, where no other is left')
    .argument('<topic>', 'its name')
    .argument('<partition>', 'its number', partitionNumber)
    .argument('<broker>', 'whose replica is to lead', brokerNumber)
    .requiredOption('--accept-data-loss', 'what this replica does not have is lost')
    .action(recover)

  lasting('moves', 'partitions whose data is being moved or added to brokers').action(moves)
}

async function drain(broker: number, options: Options & { replicas?: boolean; undo?: boolean }): Promise<void> {
  const remote = new Remote(options)
  const path = `/v1/brokers/${broker}/drain`
  if (options.wait !== undefined && (options.replicas !== true || options.undo === true)) {
    throw new Misused('--wait goes with --replicas: leads are taken and given back at once')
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
    await moved(remote, { waitMs: options.wait, isOf: ({ removing }) => removing.includes(broker), countLeft })
  }
  if (options.json === true) return printJson(drained)
  const { id, drains, leads, replicas, moving } = drained
  const moves = moving > 0 ? `, ${moving} of them moving` : ''
  await print(`broker ${id} drains ${drains}: it leads ${leads} partitions and holds ${replicas}${moves}\n`)
}

async function forget(broker: number, options: Options & { lost?: boolean; acceptDataLoss?: boolean }): Promise<void> {
  const query = new URLSearchParams()
  if (options.lost === true) query.set('lost', 'true')
  if (options.acceptDataLoss === true) query.set('acceptDataLoss', 'true')
  const path = query.size === 0 ? `/v1/brokers/${broker}` : `/v1/brokers/${broker}?${query.toString()}`
  const remote = new Remote(options)
  // Each request takes so many partitions as fit one decision.
  let forgotten = await remote.call<ForgottenView>('DELETE', path)
  while (forgotten.left > 0) forgotten = await remote.call<ForgottenView>('DELETE', path)
  if (options.json === true) return printJson(forgotten)
  await print(`broker ${broker} is forgotten\n`)
}

async function balance(options: Options & { dryRun?: boolean; replicas?: boolean }): Promise<void> {
  const what = options.replicas === true ? 'replicas' : 'leaders'
  const body = { what, ...(options.dryRun === true && { dryRun: true }) }
  const balanced = await new Remote(options).call<BalanceView>('POST', '/v1/cluster/balance', body)
  if (options.json === true) return printJson(balanced)
  if (balanced.moves.length === 0) {
    return print(
      what === 'leaders'
        ? 'every partition is led by its first replica that can\n'
        : 'no move would make it more even\n',
    )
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
  const path = `${pathOf(topic, partition)}/replicas`
  if (options.cancel === true) return setPartition('DELETE', path, undefined, options)
  if (brokers === undefined) throw new Misused('give the brokers, as 1,2,3, or --cancel')
  return setPartition('PUT', path, { replicas: brokers }, options)
}

async function setPartition(
  method: 'PUT' | 'POST' | 'DELETE',
  path: string,
  body: object | undefined,
  options: Options,
): Promise<void> {
  const remote = new Remote(options)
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
    await moved(remote, { waitMs: options.wait, isOf, countLeft })
  }
  if (options.json === true) return printJson(set)
  await printReplicas([set])
}

async function recover(topic: string, partition: number, broker: number, options: Options): Promise<void> {
  const path = `${pathOf(topic, partition)}/recover`
  const recovered = await new Remote(options).call<RecoveredView>('POST', path, { broker, acceptDataLoss: true })
  if (options.json === true) return printJson(recovered)
  const { lostFrom } = recovered
  const from = lostFrom === null ? 'that it did not have' : `from offset ${lostFrom} on`
  await print(`broker ${broker} leads ${topic}/${partition}; records ${from} are lost\n`)
}

async function moves(options: Options): Promise<void> {
  const remote = new Remote(options)
  if (options.wait !== undefined) await moved(remote, { waitMs: options.wait, isOf: () => true })
  const { reassignments } = await remote.call<ReassignmentsView>('GET', '/v1/reassignments')
  if (options.json === true) return printJson({ reassignments })
  if (reassignments.length === 0) return print('nothing moves\n')
  await printTable(
    ['TOPIC', 'PARTITION', 'DONE', 'TO GO', 'REPLICAS', 'ADDING', 'REMOVING'],
    reassignments.map((move) => [
      ...[move.topic, move.partition, ...figuresOf(move)],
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

function pathOf(topic: string, partition: number): string {
  return `/v1/topics/${encodeURIComponent(topic)}/partitions/${partition}`
}

export function brokerNumber(text: string): number {
  if (!/^[1-9][0-9]{0,6}$/.test(text)) throw new InvalidArgumentError('give the number of a broker')
  return Number(text)
}

function brokerNumbers(text: string): number[] {
  return text.split(',').map(brokerNumber)
}

function partitionNumber(text: string): number {
  if (!/^[0-9]{1,5}$/.test(text)) throw new InvalidArgumentError('give the number of a partition')
  return Number(text)
}
