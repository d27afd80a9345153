// `naru cluster recover-quorum`: turns the data directory of a stopped broker into a single-broker cluster after a
// majority of the voters is lost.

import type { Command } from 'commander'
import type { QuorumRecoveryReport } from '../../node/index.ts'
import { withLazyLoadedBrokerModule } from '../broker-code.ts'
import { print, printJson, printTable } from '../output.ts'

interface RecoverQuorumOptions {
  data: string
  acceptDataLoss?: boolean
  json?: boolean
}

export function addRecoverQuorumCommand(cluster: Command): void {
  cluster
    .command('recover-quorum')
    .description(
      'turn a stopped broker into a single-broker cluster after a majority of the voters is permanently lost',
    )
    .requiredOption('--data <folder>', 'data directory of the surviving broker')
    .option('--accept-data-loss', 'perform the recovery (default: only report what would be kept and lost)')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
Stop all remaining brokers. Run this command without --accept-data-loss on each
data directory, then recover only the directory with the most in-sync
partitions. The other brokers must rejoin with empty data directories.

Examples:
  naru cluster recover-quorum --data ./naru-data
  naru cluster recover-quorum --data ./naru-data --accept-data-loss`,
    )
    .action(async ({ data, acceptDataLoss, json }: RecoverQuorumOptions) => {
      const report = await withLazyLoadedBrokerModule(({ recoverQuorumOffline }) =>
        recoverQuorumOffline(data, acceptDataLoss !== true),
      )
      await (json === true ? printJson(report) : printReport(report))
    })
}

async function printReport(report: QuorumRecoveryReport): Promise<void> {
  const { nodeId, clusterId, newClusterId, voters, removedBrokers, topics } = report
  await print(`Broker ${nodeId} of cluster ${clusterId} (voters: ${voters.join(', ')})\n\n`)
  await printTable(
    ['Topic', 'In sync', 'Out of sync', 'Lost'],
    topics.map(({ topic, inSync, outOfSync, lost }) => [topic, inSync.length, outOfSync.length, lost.length]),
  )
  const lines = [
    '',
    'In sync: partitions with every record acknowledged before this broker stopped or was disconnected.',
  ]
  const list = (kind: 'outOfSync' | 'lost', heading: string): void => {
    const affected = topics.filter((one) => one[kind].length > 0)
    if (affected.length > 0) lines.push(heading, ...affected.map((one) => `  ${one.topic}: ${one[kind].join(', ')}`))
  }
  list('outOfSync', 'Out of sync: partitions that may lack their newest records.')
  list('lost', 'Lost: partitions without a replica in this data directory. They start empty.')
  lines.push('Anything that the cluster accepted after this broker stopped or was disconnected is lost.', '')
  const removed = removedBrokers.length === 0 ? 'none' : removedBrokers.toSorted((a, b) => a - b).join(', ')
  if (newClusterId === null) {
    lines.push(`Brokers to remove: ${removed}`, 'Nothing was changed. To recover, add --accept-data-loss.')
  } else {
    lines.push(
      `Removed brokers: ${removed}`,
      `Broker ${nodeId} is now the only member of cluster ${newClusterId}.`,
      'Start this broker as usual, then start the other brokers with empty data directories.',
      'Afterwards, `naru topic describe TOPIC` shows the offset from which each partition may have lost records.',
    )
  }
  await print(`${lines.join('\n')}\n`)
}
