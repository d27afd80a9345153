// Tests that only the broker's user can access the data folder, including files that an older version created with
// wider permissions. The broker never writes through a symlink that replaces one of its files, and it rejects a
// world-readable secret.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

let scratch: ReturnType<typeof createScratchFolder>
let data: string
let broker: BrokerProcess | null = null

beforeEach(() => {
  scratch = createScratchFolder('own-files')
  data = join(scratch.folder, 'data')
})

afterEach(async () => {
  await broker?.kill()
  broker = null
  scratch.remove()
})

async function startAndProduce(): Promise<void> {
  broker = await BrokerProcess.start({ data })
  await broker.call('PUT', '/v1/topics/t', { partitions: 2 })
  const response = await fetch(`${broker.url}/v1/topics/t/records`, { method: 'POST', body: 'one' })
  expect(response.status).toBe(200)
}

/** Returns the paths in the data folder that grant any permission to the group or to other users. */
function findPathsOpenToOthers(): string[] {
  const names = ['.', ...(readdirSync(data, { recursive: true }) as string[])]
  return names.filter((name) => (statSync(join(data, name)).mode & 0o077) !== 0)
}

/** Starts a broker that is expected to exit with `code`, and returns its output. */
async function expectStartupFailure(flags: readonly string[] = [], code = 1): Promise<string> {
  broker = BrokerProcess.spawn({ data, flags })
  expect(await broker.exited).toBe(code)
  return broker.output
}

test('a broker creates all files and folders with owner-only permissions', async () => {
  await startAndProduce()
  expect(findPathsOpenToOthers()).toEqual([])
})

test('a broker removes group and world permissions from the data folder at startup', async () => {
  await startAndProduce()
  expect(await broker!.stop()).toBe(0)
  const names = ['.', ...(readdirSync(data, { recursive: true }) as string[])]
  for (const name of names) {
    const path = join(data, name)
    chmodSync(path, statSync(path).isDirectory() ? 0o755 : 0o644)
  }
  await startAndProduce()
  expect(findPathsOpenToOthers()).toEqual([])
  expect(broker!.output).toContain('data-folder-tightened')
})

test('a broker removes group and world permissions from partition files inside a private topics folder', async () => {
  await startAndProduce()
  expect(await broker!.stop()).toBe(0)
  const names = readdirSync(join(data, 'topics'), { recursive: true }) as string[]
  for (const name of names) chmodSync(join(data, 'topics', name), 0o755)
  broker = await BrokerProcess.start({ data })
  await waitUntil(async () => broker!.output.includes('data-folder-tightened'))
  expect(findPathsOpenToOthers()).toEqual([])
})

for (const name of ['lock', 'lock.holder', 'identity', 'journal', 'partitions'])
  test(`a broker fails to start if ${name} is a symlink, and leaves the link's target unchanged`, async () => {
    await startAndProduce()
    expect(await broker!.stop()).toBe(0)
    const target = join(scratch.folder, 'target')
    writeFileSync(target, 'precious\n')
    rmSync(join(data, name), { force: true })
    symlinkSync(target, join(data, name))
    expect(await expectStartupFailure()).toContain(name)
    expect(readFileSync(target, 'utf8')).toBe('precious\n')
  })

test('a broker rejects a world-readable admin key file and accepts a group-readable one', async () => {
  mkdirSync(data)
  const secret = join(scratch.folder, 'secret')
  writeFileSync(secret, await Bun.$`${binaryPath()} key new`.text())
  chmodSync(secret, 0o644)
  const flags = ['--admin-key-file', secret]
  const said = await expectStartupFailure(flags, 78)
  expect(said.trim().split('\n').at(-1)).toContain(`chmod o= ${secret}`)
  chmodSync(secret, 0o640)
  broker = await BrokerProcess.start({ data, flags })
})
