// Runs the `naru backup` commands and prints their results.

import { ApiClient, type ApiClientOptions } from '../api-client.ts'
import { formatBytes, formatRecordCount, print, printJson } from '../output.ts'
import { BackupRun } from './backup-run.ts'
import { RestoreRun } from './restore.ts'
import { BackupStorage, type StorageOptions } from './storage.ts'
import { type BackupSummary, DEFAULT_TIMEOUT_MS, summarizeBackup } from './transfer.ts'
import { damagedBackupError, findDamagedFiles, openBackup } from './verify.ts'

export interface BackupOptions extends StorageOptions, ApiClientOptions {
  readonly keepExpired?: boolean
  readonly json?: boolean
  readonly quiet?: boolean
}

export async function create(location: string, options: BackupOptions): Promise<void> {
  const storage = new BackupStorage(location, options)
  const run = new BackupRun(new ApiClient({ timeout: DEFAULT_TIMEOUT_MS, ...options }), storage)
  const summary = summarizeBackup(await run.run())
  const { copiedBytes } = run
  await report(
    options,
    { ...summary, copiedBytes },
    `Backed up ${describe(summary)}. Copied ${formatBytes(copiedBytes)}.`,
  )
}

export async function verify(location: string, options: BackupOptions): Promise<void> {
  const storage = new BackupStorage(location, options)
  const manifest = await openBackup(storage)
  const damaged = await findDamagedFiles(storage, manifest)
  const summary = summarizeBackup(manifest)
  if (damaged.length === 0 || options.json === true) {
    await report(options, { ...summary, damaged }, `Verified ${describe(summary)} as of ${summary.createdAt}.`)
  }
  if (damaged.length > 0) throw damagedBackupError(storage, damaged)
}

export async function restore(location: string, options: BackupOptions): Promise<void> {
  const storage = new BackupStorage(location, options)
  const api = new ApiClient({ timeout: DEFAULT_TIMEOUT_MS, ...options })
  const manifest = await openBackup(storage)
  await new RestoreRun(api, storage, manifest, options.keepExpired === true).run()
  const summary = summarizeBackup(manifest)
  await report(options, summary, `Restored ${describe(summary)} as of ${summary.createdAt}.`)
}

function describe({ topics, records, bytes }: BackupSummary): string {
  return `${topics} ${topics === 1 ? 'topic' : 'topics'} with ${formatRecordCount(records)} (${formatBytes(bytes)})`
}

async function report({ json, quiet }: BackupOptions, result: object, line: string): Promise<void> {
  if (json === true) await printJson(result)
  else if (quiet !== true) await print(`${line}\n`)
}
