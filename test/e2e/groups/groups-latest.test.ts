// Tests groups that start at the end of an empty topic. Polling such a group halted release fcada91 on every transport.
// `halted/fcada91-latest.tar.gz` is the data folder that it left, with topic `e` and group `g` with member `m`.

import { $ } from 'bun'
import { afterEach, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 90_000
const cleanups: (() => Promise<void> | void)[] = []

afterEach(async () => {
  for (const end of cleanups.splice(0).reverse()) await end()
})

async function startBroker(prepare: (folder: string) => Promise<unknown>): Promise<BrokerProcess> {
  const { folder, remove } = createScratchFolder('latest')
  cleanups.push(remove)
  await prepare(folder)
  const broker = await BrokerProcess.start({ data: folder })
  cleanups.push(() => broker.kill())
  return broker
}

test('the broker opens a data folder left by an older release that crashed during a from=latest poll, and the group receives the next record', async () => {
  const archive = join(import.meta.dir, 'halted/fcada91-latest.tar.gz')
  const broker = await startBroker((folder) => $`tar -C ${folder} -xzf ${archive}`)
  const poll = (): Promise<{ records: unknown[] }> => broker.call('POST', '/v1/groups/g/members/m/poll')
  expect((await poll()).records).toEqual([])
  await broker.call('POST', '/v1/topics/e/records', { value: 'first' })
  expect((await poll()).records).toMatchObject([{ partition: 0, offset: 0 }])
})

test('consume --from latest prints the first record of an empty topic and the records of partitions added later', async () => {
  const broker = await startBroker(() => Promise.resolve())
  await broker.call('PUT', '/v1/topics/t', {})
  const args = ['consume', 't', '--group', 'g', '--from', 'latest', '--follow', '--server', broker.url]
  const child = Bun.spawn([binaryPath(), ...args], { stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
  cleanups.push(() => child.kill('SIGKILL'))
  let out = ''
  void child.stdout.pipeTo(new WritableStream({ write: (chunk) => void (out += new TextDecoder().decode(chunk)) }))
  const deadline = Date.now() + WAIT_TIMEOUT_MS
  await pollUntilTrue(deadline, async () => {
    const view = await broker.call<{ members?: unknown[] }>('GET', '/v1/groups/g').catch(() => ({ members: [] }))
    return view.members?.length === 1
  })
  await broker.call('POST', '/v1/topics/t/records', { value: 'first' })
  await pollUntilTrue(deadline, () => Promise.resolve(out.includes('first')))
  await broker.call('POST', '/v1/topics/t/partitions', { count: 3 })
  for (const partition of [1, 2]) {
    await broker.call('POST', `/v1/topics/t/partitions/${partition}/records`, { value: `grown-${partition}` })
  }
  await pollUntilTrue(deadline, () => Promise.resolve(out.includes('grown-1') && out.includes('grown-2')))
})
