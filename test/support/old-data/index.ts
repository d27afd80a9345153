// Data in formats that this version reads but no longer writes. recipes.ts.txt shows what each entry contains.

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { StoredRecord } from '../../../src/core/foundation/machine/index.ts'

type EncodedFiles = Record<string, string>

interface OldData {
  folders: Record<string, { nowMs: number; files: EncodedFiles; archive: EncodedFiles }>
  queueLogs: Record<string, { nowMs: number; records: [key: string, value: string | null][] }>
  backups: Record<string, EncodedFiles>
}

let loaded: OldData | undefined

function findEntry<Kind extends keyof OldData>(kind: Kind, name: string): OldData[Kind][string] {
  loaded ??= JSON.parse(Buffer.from(Bun.gunzipSync(readFileSync(join(import.meta.dir, 'data.json.gz')))).toString())
  const entry = loaded![kind][name]
  if (entry === undefined) throw new Error(`the old data has no "${name}" among its ${kind}`)
  return entry as OldData[Kind][string]
}

const decodeFiles = (files: EncodedFiles): Map<string, Uint8Array> =>
  new Map(Object.entries(files).map(([name, text]) => [name, Uint8Array.fromBase64(text)]))

/** Returns the data folder and the archive of a broker that stopped at `nowMs`. */
export function readOldFolder(name: string) {
  const { nowMs, files, archive } = findEntry('folders', name)
  return { nowMs, files: decodeFiles(files), archive: decodeFiles(archive) }
}

export function readOldQueueLog(name: string): { nowMs: number; log: StoredRecord[] } {
  const { nowMs, records } = findEntry('queueLogs', name)
  const log = records.map(([key, value]) => ({
    key: Uint8Array.fromBase64(key),
    value: value === null ? null : Uint8Array.fromBase64(value),
  }))
  return { nowMs, log }
}

export function readOldBackup(name: string): Map<string, Uint8Array> {
  return decodeFiles(findEntry('backups', name))
}
