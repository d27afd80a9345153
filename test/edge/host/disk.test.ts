import { afterAll, describe, expect, spyOn, test } from 'bun:test'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { concatBytes } from '../../../src/core/foundation/base/index.ts'
import { DiskError } from '../../../src/core/foundation/ports/index.ts'
import { FileSystemDisk } from '../../../src/edge/host/index.ts'

const root = fs.mkdtempSync(join(tmpdir(), 'naru-disk-'))
afterAll(() => fs.rmSync(root, { recursive: true }))

const disk = new FileSystemDisk(join(root, 'made', 'on', 'demand'))

function catchDiskErrorCode(run: () => void): string {
  try {
    run()
  } catch (error) {
    if (error instanceof DiskError) return error.code
    throw error
  }
  return 'none'
}

describe('host disk files', () => {
  test('the disk adapter reads back written bytes, fills holes with zeros and tracks the file size', () => {
    const file = disk.open('a', 'create')
    file.write(new Uint8Array([1, 2, 3]), 2)
    expect(file.size()).toBe(5)
    file.write(new Uint8Array([9]), 0)
    expect(file.size()).toBe(5)
    const into = new Uint8Array(8)
    expect(file.read(into, 0)).toBe(5)
    expect([...into]).toEqual([9, 0, 1, 2, 3, 0, 0, 0])
    expect(file.read(into, 100)).toBe(0)
    file.truncate(1)
    expect(file.size()).toBe(1)
    file.close()
    const again = disk.open('a', 'read')
    expect(again.size()).toBe(1)
    again.close()
  })

  test('writeParts writes all parts contiguously even if the system call writes only a prefix', () => {
    const parts = [Uint8Array.of(1, 2), Uint8Array.of(3, 4, 5), Uint8Array.of(6)]
    for (let taken = 0; taken <= 6; taken++) {
      const file = disk.open(`parts-${taken}`, 'create')
      const short = spyOn(fs, 'writevSync').mockImplementationOnce((number, _, position) => {
        return fs.writeSync(number, concatBytes(parts), 0, taken, position)
      })
      if (taken === 6) short.mockRestore()
      file.writeParts(parts, 1)
      if (taken < 6) expect(short).toHaveBeenCalledTimes(1)
      short.mockRestore()
      const into = new Uint8Array(8)
      expect([file.size(), file.read(into, 0), ...into]).toEqual([7, 7, 0, 1, 2, 3, 4, 5, 6, 0])
      file.close()
    }
  })

  test('an asynchronous file read returns the written bytes even if the file is closed during the read', async () => {
    const file = disk.open('cold', 'create')
    file.write(new Uint8Array(100).fill(7), 0)
    const into = new Uint8Array(10)
    const reading = file.readCold(into, 95)
    file.close()
    expect(await reading).toBe(5)
    expect([...into.subarray(0, 6)]).toEqual([7, 7, 7, 7, 7, 0])
  })

  test('the disk adapter reports the error "not-found" for a missing file and "io" for other failures', () => {
    expect(catchDiskErrorCode(() => disk.open('missing', 'read'))).toBe('not-found')
    expect(catchDiskErrorCode(() => disk.open('missing', 'write'))).toBe('not-found')
    expect(catchDiskErrorCode(() => disk.rename('missing', 'other'))).toBe('not-found')
    disk.createFolder('folder')
    expect(catchDiskErrorCode(() => disk.open('folder', 'write'))).toBe('io')
  })

  // Every write to `/dev/full` fails with the same error as a write to a full volume.
  test.if(process.platform === 'linux')('a write to a full volume fails with no-space', () => {
    const file = new FileSystemDisk('/dev').open('full', 'write')
    expect(catchDiskErrorCode(() => file.write(new Uint8Array(10), 0))).toBe('no-space')
    expect(catchDiskErrorCode(() => file.writeParts([new Uint8Array(10), new Uint8Array(10)], 0))).toBe('no-space')
    expect(file.size()).toBe(0)
    file.close()
  })

  test('reading or writing a closed file throws', () => {
    const file = disk.open('closed', 'create')
    file.close()
    file.close()
    expect(() => file.write(new Uint8Array(1), 0)).toThrow('closed')
    expect(() => file.read(new Uint8Array(1), 0)).toThrow('closed')
  })
})

describe('host disk directory entries', () => {
  test('the disk adapter lists entries in sorted order, renames over an existing file and removes folders recursively', () => {
    disk.createFolder('names/below')
    for (const name of ['c', 'a', 'b']) disk.open(`names/${name}`, 'create').close()
    expect(disk.list('names')).toEqual(['a', 'b', 'below', 'c'])
    disk.rename('names/c', 'names/a')
    expect(disk.list('names')).toEqual(['a', 'b', 'below'])
    expect(disk.exists('names/a')).toBe(true)
    disk.remove('names')
    disk.remove('names')
    expect(disk.exists('names')).toBe(false)
    expect(disk.list('names')).toEqual([])
  })
})

describe('host disk sync', () => {
  test('the disk adapter syncs a set of files that is larger than the concurrency limit', async () => {
    const files = Array.from({ length: 11 }, (_, i) => disk.open(`set-${i}`, 'create'))
    for (const file of files) file.write(new Uint8Array(10), 0)
    using fileSyncs = spyOn(fs, 'fdatasync')
    using folderSyncs = spyOn(fs, 'fsync')
    await disk.sync(files)
    await disk.sync([])
    await disk.syncFolder('')
    expect(new Set(fileSyncs.mock.calls.map(([descriptor]) => descriptor)).size).toBe(11)
    expect(fileSyncs).toHaveBeenCalledTimes(11)
    expect(folderSyncs).toHaveBeenCalledTimes(process.platform === 'win32' ? 0 : 1)
    for (const file of files) file.close()
  })

  test('a sync completes if the file is closed while it is in progress', async () => {
    const file = disk.open('closing', 'create')
    file.write(new Uint8Array(10), 0)
    using fileSyncs = spyOn(fs, 'fdatasync')
    const syncing = disk.sync([file])
    file.close()
    const [descriptor] = fileSyncs.mock.calls[0]
    expect(fs.fstatSync(descriptor).size).toBe(10)
    await syncing
    expect(() => fs.fstatSync(descriptor)).toThrow('EBADF')
  })

  // Syncing a pipe fails with EINVAL, which simulates a failing device.
  test.if(process.platform === 'linux')(
    'sync rejects with an io error if one file in the set cannot be synced',
    async () => {
      Bun.spawnSync(['mkfifo', join(root, 'made/on/demand/pipe')])
      const files = [disk.open('pipe', 'write'), disk.open('beside', 'create')]
      await expect(disk.sync(files)).rejects.toMatchObject({ code: 'io' })
      for (const file of files) file.close()
    },
  )

  test('syncFolder rejects with not-found if the folder does not exist', async () => {
    await expect(disk.syncFolder('nowhere')).rejects.toMatchObject({ code: 'not-found' })
  })
})

test('space reports the free and total bytes of the volume', () => {
  const { freeBytes, totalBytes } = disk.space()
  expect(freeBytes).toBeGreaterThan(0)
  expect(totalBytes).toBeGreaterThan(freeBytes)
})

test.skipIf(process.platform === 'win32')(
  'syncs of a folder that is already being synced share one later sync',
  async () => {
    const pending: (() => void)[] = []
    using fsync = spyOn(fs, 'fsync').mockImplementation(((_: number, done: () => void) => pending.push(done)) as never)
    disk.createFolder('shared')
    const done: number[] = []
    const syncs = [0, 1, 2, 3].map((i) => disk.syncFolder('shared').then(() => done.push(i)))
    pending[0]()
    await syncs[0]
    while (pending.length < 2) await Bun.sleep(1)
    expect(done).toEqual([0])
    pending[1]()
    await Promise.all(syncs)
    expect(fsync).toHaveBeenCalledTimes(2)
  },
)
