// Runs the `naru backup` commands and prints their results.

import {
  BackupError,
  BackupRun,
  type BackupSummary,
  type BackupToolContext,
  damagedBackupError,
  openBackup,
  RestoreRun,
  verifyBackup,
} from '../../../core/services/backup/index.ts'
import { bunCodec, cryptoRandom, systemClock } from '../../host/index.ts'
import type { ApiClientOptions } from '../api-client.ts'
import {
  appendOutcomeToError,
  CommandError,
  EXIT_CODES,
  formatBytes,
  formatRecordCount,
  print,
  printJson,
  warn,
} from '../output.ts'
import { HttpBackupCluster } from './http-cluster.ts'
import { BackupStorage, type StorageOptions } from './storage.ts'
import { TransferProgress } from './transfer-progress.ts'

export interface BackupOptions extends StorageOptions, ApiClientOptions {
  readonly keepExpired?: boolean
  readonly json?: boolean
  readonly quiet?: boolean
}

export function create(location: string, options: BackupOptions): Promise<void> {
  return withBackup(BackupStorage.open(location, options, true), async (context) => {
    const summary = await new BackupRun(context, new HttpBackupCluster(options)).run()
    await report(options, summary, `Backed up ${describe(summary)}. Copied ${formatBytes(summary.copiedBytes)}.`)
  })
}

export function verify(location: string, options: BackupOptions): Promise<void> {
  return withBackup(BackupStorage.open(location, options, false), async (context) => {
    const summary = await verifyBackup(context, await openBackup(context))
    const { damaged } = summary
    if (damaged.length === 0 || options.json === true) {
      await report(options, summary, `Verified ${describe(summary)} as of ${summary.createdAt}.`)
    }
    if (damaged.length > 0) throw damagedBackupError(context.files, damaged)
  })
}

export function restore(location: string, options: BackupOptions): Promise<void> {
  return withBackup(BackupStorage.open(location, options, false), async (context) => {
    const cluster = new HttpBackupCluster(options)
    const run = new RestoreRun(context, cluster, await openBackup(context), options.keepExpired === true)
    await run.prepare()
    const summary = await run.restore().catch((error: unknown) => {
      const outcome = 'the restore is incomplete; run the same command again to continue it'
      throw appendOutcomeToError(toCommandError(error), outcome)
    })
    const { createdAt, expiredRecords } = summary
    const expired = expiredRecords === 0 ? '' : ` Not counted: ${formatRecordCount(expiredRecords)} that expired.`
    await report(options, summary, `Restored ${describe(summary)} as of ${createdAt}.${expired}`)
  })
}

async function withBackup(
  opening: Promise<BackupStorage>,
  run: (context: BackupToolContext) => Promise<void>,
): Promise<void> {
  await run({
    files: await opening,
    clock: systemClock,
    codec: bunCodec,
    random: cryptoRandom,
    formatTime: (unixMs) => new Date(unixMs).toISOString(),
    warn,
    startTransfer: (label, totalBytes) => new TransferProgress(label, totalBytes),
  }).catch((error: unknown) => Promise.reject(toCommandError(error)))
}

function toCommandError(error: unknown): unknown {
  if (!(error instanceof BackupError)) return error
  return new CommandError(error.message, error.code === 'damaged' ? EXIT_CODES.unhealthy : EXIT_CODES.failed)
}

function describe({ topics, records, bytes }: BackupSummary): string {
  return `${topics} ${topics === 1 ? 'topic' : 'topics'} with ${formatRecordCount(records)} (${formatBytes(bytes)})`
}

async function report({ json, quiet }: BackupOptions, result: object, line: string): Promise<void> {
  if (json === true) await printJson(result)
  else if (quiet !== true) await print(`${line}\n`)
}
