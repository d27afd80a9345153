// Replaces the code signature of a darwin-x64 executable with an ad hoc one. Bun signs an arm64 executable again after it
// embeds the code. On x64 it keeps the runtime's signature, which no longer matches the file.

import { $ } from 'bun'
import { readFileSync, truncateSync, writeFileSync } from 'node:fs'

const HEADER_BYTES = 32
const LC_SEGMENT_64 = 0x19
const LC_CODE_SIGNATURE = 0x1d
const PAGE_BYTES = 4096

const roundUp = (value: number, multiple: number): number => Math.ceil(value / multiple) * multiple

export async function signAdHoc(executable: string): Promise<void> {
  if (process.platform === 'darwin') {
    await $`codesign --force --sign - ${executable}`.quiet()
    return
  }
  allocateSignature(executable)
  await $`sigtool --file ${executable} --identifier naru inject`
}

/**
 * Replaces the signature with zeroed space for a new one, like Apple's `codesign_allocate`, because sigtool cannot enlarge
 * it. The signature is the last part of the `__LINKEDIT` segment, which ends the file.
 */
function allocateSignature(executable: string): void {
  const file = readFileSync(executable)
  const commands = [HEADER_BYTES]
  while (commands.length < file.readUInt32LE(16))
    commands.push(commands.at(-1)! + file.readUInt32LE(commands.at(-1)! + 4))
  const signature = commands.find((at) => file.readUInt32LE(at) === LC_CODE_SIGNATURE)
  const segment = commands.find(
    (at) => file.readUInt32LE(at) === LC_SEGMENT_64 && file.toString('latin1', at + 8, at + 18) === '__LINKEDIT',
  )
  if (signature === undefined || segment === undefined)
    throw new Error(`${executable} has no code signature to replace`)
  const start = file.readUInt32LE(signature + 8)
  // A signature has one SHA-256 hash per page, and headers that are smaller than a page.
  const bytes = Math.ceil(start / PAGE_BYTES) * 32 + PAGE_BYTES
  const segmentBytes = start + bytes - Number(file.readBigUInt64LE(segment + 40))
  // Sets `datasize` of the signature, and `vmsize` and `filesize` of the segment.
  file.writeUInt32LE(bytes, signature + 12)
  file.writeBigUInt64LE(BigInt(roundUp(segmentBytes, PAGE_BYTES)), segment + 32)
  file.writeBigUInt64LE(BigInt(segmentBytes), segment + 48)
  writeFileSync(executable, file.subarray(0, start))
  truncateSync(executable, start + bytes)
}
