// Tests that the folder archive does not exhaust the I/O thread pool and cleans up partial files after a crash.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { closeSync, fdatasync, openSync, promises as fs } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { FolderArchive } from '../../../src/edge/host/archive/folder-archive.ts'

/** The number of concurrent reads, chosen to exceed the size of Bun's thread pool. */
const CONCURRENT_READS = 64

let folder: string
beforeEach(async () => void (folder = await fs.mkdtemp(join(tmpdir(), 'naru-archive-'))))
afterEach(() => fs.rm(folder, { recursive: true }))

test('blocked archive reads do not occupy the entire thread pool, so log syncs can still run', async () => {
  const object = join(folder, 'object')
  // Opening a named pipe blocks until its other end is opened.
  Bun.spawnSync(['mkfifo', object])
  const archive = new FolderArchive(folder)
  const reads = Array.from({ length: CONCURRENT_READS }, () => archive.read('object', 0, 1))
  const log = openSync(join(folder, 'log'), 'w')
  const error = await new Promise((resolve) => fdatasync(log, resolve))
  closeSync(log)
  expect(error).toBeNull()
  // Open the other end to unblock the reads. They all fail, because a pipe does not support positioned reads.
  const other = Bun.spawn(['sh', '-c', `while :; do : > '${object}'; done`])
  await Promise.allSettled(reads)
  other.kill()
  await other.exited
})

test('a partial archive object left by a killed process is not listed, and is deleted once it is old enough', async () => {
  const source = Bun.resolveSync('../../../src/edge/host/archive/folder-archive.ts', import.meta.dir)
  const writing = `const { FolderArchive } = await import(${JSON.stringify(source)})
    // The first thing that is asked of the bytes ends the process.
    const bytes = { get length() { process.kill(process.pid, 'SIGKILL') } }
    await new FolderArchive(${JSON.stringify(folder)}).put('topics/t/0/object', bytes)`
  await Bun.spawn([process.execPath, '-e', writing]).exited
  const files = (): Promise<string[]> => Array.fromAsync(new Bun.Glob('**').scan({ cwd: folder, dot: true }))
  const [left] = await files()
  await new FolderArchive(folder).put('seen', new Uint8Array(1))
  expect(await new FolderArchive(folder).list('', '')).toEqual([{ name: 'seen', bytes: 1 }])
  expect(await files()).toContain(left)
  await fs.utimes(join(folder, left), 0, 0)
  await new FolderArchive(folder).put('seen', new Uint8Array(1))
  expect(await files()).toEqual(['seen'])
})

test('of several conditional writes that expect the same content, exactly one succeeds', async () => {
  let expected: number | undefined
  for (let round = 0; round < 5; round++) {
    const values = [0, 1, 2].map((i) => 3 * round + i)
    const condition = { headBytes: 1, accepts: (head: Uint8Array | null) => head?.[0] === expected }
    const results = await Promise.all(
      values.map((value) => new FolderArchive(folder).putIf('object', Uint8Array.of(value), condition)),
    )
    ;[expected] = await fs.readFile(join(folder, 'object'))
    expect(values.filter((_, i) => results[i])).toEqual([expected])
  }
  expect(await fs.readdir(join(folder, '.unfinished'))).toEqual([])
})
