// `naru cluster`: shows the brokers, controller and voters, changes the voter set and raises the feature level. The
// commands work against any broker, which forwards changes to the controller.

import { type Command, InvalidArgumentError } from 'commander'
import { NEWEST_FEATURE_LEVEL } from '../../../core/cluster/metadata/index.ts'
import type {
  BrokerListView,
  ClusterView,
  EventListView,
  HealthReportView,
  FeatureLevelUpgradeView,
  VotersView,
} from '../../wire/index.ts'
import { isTerminal, print, printJson, printTable, warn } from '../output.ts'
import { ApiClient } from '../api-client.ts'
import { CLUSTER_SERVER_OPTION_HELP, createRemoteSubcommandFactory } from '../remote-command.ts'
import { addHealthCommand } from '../operate/health.ts'
import { addChangesCommand } from './change-list.ts'
import { addRecoverQuorumCommand } from './recover-quorum.ts'
import { addReplicaCommands, parseBrokerId } from './replicas.ts'

interface ClusterOptions {
  server: string
  json?: boolean
}

export function addClusterCommand(program: Command): void {
  const cluster = program.command('cluster').description('inspect and manage brokers, voters and partition replicas')
  const sub = createRemoteSubcommandFactory(cluster, { serverHelp: CLUSTER_SERVER_OPTION_HELP })

  sub('status', 'show the brokers, the controller and the voters')
    .addHelpText(
      'after',
      `
To create a three-broker cluster on one host, give each broker the same secret:
  (umask 077; openssl rand -hex 32 > secret)
  naru serve --cluster-secret-file secret --data one &
  naru serve --cluster-secret-file secret --data two --port 7071 --node-id 2 --join localhost:7070 &
  naru serve --cluster-secret-file secret --data three --port 7072 --node-id 3 --join localhost:7070 &
When the third broker joins, all three become voters, and the metadata quorum
tolerates the failure of one broker.`,
    )
    .action(status)

  sub(
    'add-voter',
    'add a broker to the metadata quorum (the quorum grows to 3 and then 5 voters automatically as brokers join)',
  )
    .argument('<broker>', 'broker ID', parseBrokerId)
    .action((broker: number, options: ClusterOptions) => changeVoter('PUT', broker, options))

  sub(
    'remove-voter',
    'remove a permanently lost broker from the metadata quorum; a live non-voting broker, if available, becomes a voter instead',
  )
    .argument('<broker>', 'broker ID', parseBrokerId)
    .action((broker: number, options: ClusterOptions) => changeVoter('DELETE', broker, options))

  sub('events', 'show which brokers were recently fenced, impaired or elected, and why')
    .option('--broker <id>', 'show what this broker has seen since it started', parseBrokerId)
    .action(listEvents)

  addChangesCommand(sub)
  addHealthCommand(sub)
  addReplicaCommands(sub)
  addRecoverQuorumCommand(cluster)

  sub('upgrade', 'raise the feature level after all brokers run the new version (cannot be undone)')
    .option('--level <number>', 'feature level to activate (default: the newest)', parseFeatureLevel)
    .option('--dry-run', 'check whether the upgrade is possible without performing it')
    .action(upgrade)
}

/** Prints the cluster summary, its brokers and its health, with a hint if a newer feature level is available. */
async function status(options: ClusterOptions): Promise<void> {
  const remote = new ApiClient(options)
  const cluster = await remote.call<ClusterView>('GET', '/v1/cluster')
  const { brokers } = await remote.call<BrokerListView>('GET', '/v1/brokers')
  const report = await remote.call<HealthReportView>('GET', '/v1/health')
  if (options.json === true) return printJson({ ...cluster, brokers, status: report.status })
  const { featureLevel, featureLevelNewest } = cluster
  const level =
    featureLevel < featureLevelNewest
      ? `, feature level ${featureLevel} of ${featureLevelNewest} (raise it with naru cluster upgrade)`
      : ''
  const controller = cluster.controller === null ? 'no controller' : `controller is broker ${cluster.controller}`
  const { clusterId, topics, partitions } = cluster
  await print(
    `${formatHealthSummary(report, cluster)}\n${clusterId}: ${controller}, ${topics} topics, ${partitions} partitions${level}\n\n`,
  )
  await printTable(
    ['BROKER', 'STATE', 'VOTES', 'LEADS', 'REPLICAS', 'RACK', 'ADDRESS'],
    brokers.map((one) => [
      one.id,
      one.state,
      one.isVoter ? 'yes' : 'no',
      one.leads,
      one.replicas,
      one.rack,
      one.address,
    ]),
  )
}

async function listEvents(options: ClusterOptions & { broker?: number }): Promise<void> {
  const only = options.broker === undefined ? '' : `&broker=${options.broker}`
  const list = await new ApiClient(options).call<EventListView>('GET', `/v1/events?timeline=true&limit=1000${only}`)
  if (options.json === true) return printJson(list)
  await printTable(
    ['TIME', 'EVENT', 'BROKER', 'PARTITIONS', 'WHY'],
    list.events.map(({ time, event, fields }) => [time, event, fields['nodeId'], fields['partitions'], fields['why']]),
  )
  if (isTerminal) await print(`\nBroker ${list.broker} has seen these since it started. --broker asks another one.\n`)
}

/** Formats the first line of the status output: the overall health, the number of findings and any reassignments. */
function formatHealthSummary({ status, causes }: HealthReportView, { health: { moving } }: ClusterView): string {
  const { length } = causes
  const many = `${length} finding${length === 1 ? '' : 's'}`
  const moves = moving > 0 ? `; ${moving} partitions are moving (naru cluster moves)` : ''
  return `${status}${status === 'ok' ? '' : `: ${many} (naru cluster health)`}${moves}`
}

/**
 * Raises the feature level. With `--dry-run`, the broker only reports whether the upgrade is possible and, if not, why.
 */
async function upgrade(options: ClusterOptions & { level?: number; dryRun?: boolean }): Promise<void> {
  const { level, dryRun } = options
  const request = { ...(level === undefined ? {} : { level }), ...(dryRun === true ? { dryRun } : {}) }
  const upgraded = await new ApiClient(options).call<FeatureLevelUpgradeView>('POST', '/v1/cluster/upgrade', request)
  const { featureLevel, was, changes = [], warnings = [] } = upgraded
  if (level === undefined && featureLevel < NEWEST_FEATURE_LEVEL)
    warn(
      `feature level ${NEWEST_FEATURE_LEVEL} needs a newer version on the broker that has answered. ` +
        'To list all such brokers, run this command against an upgraded one',
    )
  if (options.json === true) return printJson(upgraded)
  if (featureLevel === was) return print(`feature level ${was} is already active\n`)
  await print(
    dryRun === true
      ? `all brokers support feature level ${featureLevel}; the active level is ${was}\n`
      : `raised the feature level from ${was} to ${featureLevel}\n`,
  )
  for (const warning of warnings) warn(warning)
  if (changes.length > 0)
    await printTable(
      ['TOPIC', 'QUEUE', 'SETTING', 'FROM', 'TO'],
      changes.map(({ topic, queue, setting, from, to }) => [topic, queue, setting, from, to]),
    )
}

/** Adds (PUT) or removes (DELETE) a voter and prints the resulting voter set. */
async function changeVoter(method: 'PUT' | 'DELETE', broker: number, options: ClusterOptions): Promise<void> {
  const { voters } = await new ApiClient(options).call<VotersView>(method, `/v1/cluster/voters/${broker}`)
  if (voters.length === 2)
    warn('the cluster stops if either of its two voters fails. Keep both running until naru cluster status shows three')
  if (options.json === true) return printJson({ voters })
  await print(`voters: ${voters.join(', ')}\n`)
}

function parseFeatureLevel(text: string): number {
  if (!/^[0-9]{1,6}$/.test(text)) throw new InvalidArgumentError('Expected a non-negative integer.')
  return Number(text)
}
