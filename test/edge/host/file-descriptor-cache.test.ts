// Tests the file descriptor cache with many more open files than descriptors. Every file must keep its content when its
// descriptor is evicted.

import { afterAll, expect, test } from 'bun:test'
import { mkdtempSync, readdirSync, readlinkSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { DiskFile } from '../../../src/core/foundation/ports/index.ts'
import { FileSystemDisk } from '../../../src/edge/host/index.ts'
import { SimRandom } from '../../sim/random.ts'

const root = mkdtempSync(join(tmpdir(), 'naru-open-files-'))
afterAll(() => rmSync(root, { recursive: true, force: true }))

const FILE_COUNT = 60
const DESCRIPTORS_MAX = 7

function contentOf(file: DiskFile): string {
  const bytes = new Uint8Array(file.size())
  expect(file.read(bytes, 0)).toBe(bytes.length)
  return Buffer.from(bytes).toString()
}

/** Counts this process's file descriptors that refer to files in the folder. */
function countDescriptors(folder: string): number {
  return readdirSync('/proc/self/fd').filter((number) => {
    try {
      return readlinkSync(`/proc/self/fd/${number}`).startsWith(folder)
    } catch {
      return false
    }
  }).length
}

test('random operations on many files preserve their content and stay within the descriptor limit', async () => {
  const disk = new FileSystemDisk(join(root, 'life'), DESCRIPTORS_MAX)
  const random = new SimRandom(4, 'files')
  const files = Array.from({ length: FILE_COUNT }, (_, i) => disk.open(`${i}`, 'create'))
  const contents = files.map(() => '')
  for (let step = 0; step < 3_000; step++) {
    const i = random.int(0, FILE_COUNT - 1)
    const dice = random.int(0, 99)
    if (dice < 50) {
      files[i].write(Buffer.from(`${step},`), files[i].size())
      contents[i] += `${step},`
    } else if (dice < 80) expect(contentOf(files[i])).toBe(contents[i])
    else if (dice < 85) {
      contents[i] = contents[i].slice(0, random.int(0, contents[i].length))
      files[i].truncate(contents[i].length)
    } else if (dice < 95) await disk.sync([files[i], files[(i + 1) % FILE_COUNT]])
    else {
      files[i].close()
      files[i] = disk.open(`${i}`, 'write')
      expect(files[i].size()).toBe(contents[i].length)
    }
    expect(disk.openFiles.count).toBeLessThanOrEqual(DESCRIPTORS_MAX)
  }
  if (process.platform === 'linux') expect(countDescriptors(join(root, 'life'))).toBeLessThanOrEqual(DESCRIPTORS_MAX)
  for (const [i, file] of files.entries()) expect(contentOf(file)).toBe(contents[i])
  for (const file of files) file.close()
  expect(disk.openFiles.count).toBe(0)
})

test('does not evict the descriptor of a file with a read or sync in progress', async () => {
  const disk = new FileSystemDisk(join(root, 'busy'), 2)
  const files = Array.from({ length: 6 }, (_, i) => disk.open(`${i}`, 'create'))
  for (const [i, file] of files.entries()) file.write(Buffer.from(`file ${i}`), 0)
  const intos = files.map(() => new Uint8Array(6))
  const reads = files.map((file, i) => file.readCold(intos[i], 0))
  await Promise.all([disk.sync(files), ...reads])
  expect(intos.map((into) => Buffer.from(into).toString())).toEqual(files.map((_, i) => `file ${i}`))
  for (const file of files) file.close()
})

test('a removed file stays usable until it is closed, even if a new file reuses its name', async () => {
  const disk = new FileSystemDisk(join(root, 'removed'), 1)
  disk.createFolder('f')
  const file = disk.open('f/a', 'create')
  file.write(Buffer.from('old'), 0)
  disk.open('b', 'create').close()
  disk.remove('f')
  disk.createFolder('f')
  const next = disk.open('f/a', 'create')
  next.write(Buffer.from('new'), 0)
  expect(contentOf(file)).toBe('old')
  await disk.sync([file, next])
  expect(contentOf(next)).toBe('new')
  file.close()
  next.close()
  expect(disk.openFiles.count).toBe(0)
})

test.skipIf(process.platform === 'win32')('the descriptor count includes folders that are being synced', async () => {
  const disk = new FileSystemDisk(join(root, 'folders'), 2)
  disk.createFolder('f')
  const { descriptorCount } = disk.openFiles
  const syncs = [disk.syncFolder('f'), disk.syncFolder('')]
  expect(disk.openFiles.descriptorCount).toBe(descriptorCount + 2)
  await Promise.all(syncs)
  expect(disk.openFiles.descriptorCount).toBe(descriptorCount)
})
