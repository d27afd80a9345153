// Declares `naru backup create`, `verify` and `restore`. Their code is loaded only when one of them runs.

import type { Command } from 'commander'
import { QUIET_OPTION } from '../output.ts'
import { addConnectionOptions, CLUSTER_SERVER_OPTION_HELP } from '../remote-command.ts'
import type { BackupOptions } from './actions.ts'

export function addBackupCommand(program: Command): void {
  const backup = program
    .command('backup')
    .description('back up a running broker or cluster, and restore it')
    .addHelpText(
      'after',
      `
Examples:
  naru backup create /mnt/backups/naru        a later run copies only new records
  naru backup create s3://bucket/naru
  naru backup verify /mnt/backups/naru
  naru backup restore /mnt/backups/naru --server new-broker:7070`,
    )
  const add = (name: 'create' | 'verify' | 'restore', description: string): void => {
    const command = backup.command(name).description(description).argument('<location>', 'folder or s3://bucket/prefix')
    if (name !== 'verify') addConnectionOptions(command, CLUSTER_SERVER_OPTION_HELP)
    if (name === 'restore') command.option('--keep-expired', 'disable time-based retention on the restored topics')
    command
      .option('--s3-endpoint <url>', 'endpoint of S3-compatible storage other than AWS S3')
      .option('--s3-region <name>', 'region of the bucket (or set AWS_REGION)')
      .option('--s3-key-file <file>', 'file with the S3 credentials (default: the AWS environment variables)')
      .option('--s3-virtual-host', 'put the bucket name in the host name instead of in the path')
      .option('--json', 'print JSON')
      .option(...QUIET_OPTION)
      .action(async (location: string, options: BackupOptions) =>
        (await import('./actions.ts'))[name](location, options),
      )
  }
  add('create', 'copy all records, group offsets, queues, schedules and keys to a folder or S3')
  add('verify', 'check every byte of a backup without a broker; exit with code 3 if it is damaged or incomplete')
  add('restore', 'restore a backup into a new, empty broker or cluster')
}
