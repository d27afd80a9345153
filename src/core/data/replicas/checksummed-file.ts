// A text file in the root of the data folder that is replaced atomically. Its first line is the CRC-32 of the rest, in hex.

import type { LogContext } from '../../storage/log/index.ts'
import { DiskError } from '../../foundation/ports/index.ts'

export type ChecksummedFileContext = Pick<LogContext, 'disk' | 'codec' | 'commits'>

const ROOT = ''
const HEADER_BYTES = 9

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Returns the text of the file, or null if it is missing, unreadable or corrupt. */
export function readChecksummedFile({ disk, codec }: ChecksummedFileContext, path: string): string | null {
  if (!disk.exists(path)) return null
  try {
    const file = disk.open(path, 'read')
    try {
      const bytes = new Uint8Array(file.size())
      file.read(bytes, 0)
      const body = bytes.subarray(HEADER_BYTES)
      const isIntact = decoder.decode(bytes.subarray(0, HEADER_BYTES)) === formatHeader(codec.crc32(body))
      return isIntact ? decoder.decode(body) : null
    } finally {
      file.close()
    }
  } catch (error) {
    if (error instanceof DiskError) return null
    throw error
  }
}

/** Replaces the file durably. Resolves to false, and keeps the previous contents, if the disk is full. */
export async function writeChecksummedFile(
  { disk, codec, commits }: ChecksummedFileContext,
  path: string,
  text: string,
): Promise<boolean> {
  const body = encoder.encode(text)
  const temporary = `${path}.new`
  try {
    const file = disk.open(temporary, 'create')
    try {
      file.truncate(0)
      file.write(encoder.encode(formatHeader(codec.crc32(body))), 0)
      file.write(body, HEADER_BYTES)
      await commits.syncNow([file], [])
    } finally {
      file.close()
    }
    disk.rename(temporary, path)
  } catch (error) {
    if (!(error instanceof DiskError && error.code === 'no-space')) throw error
    disk.remove(temporary)
    return false
  }
  await commits.syncNow([], [ROOT])
  return true
}

function formatHeader(crc: number): string {
  return `${crc.toString(16).padStart(8, '0')}\n`
}
