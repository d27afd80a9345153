// Tests startup with a missing, stale or corrupt Raft vote file. The broker must print recovery instructions that work.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, runCliCombined } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

let scratch: ReturnType<typeof createScratchFolder>
const running: BrokerProcess[] = []

beforeEach(() => {
  scratch = createScratchFolder('rejoin')
})

afterEach(async () => {
  for (const broker of running.splice(0)) await broker.kill()
  scratch.remove()
})

function spawn(data: string): BrokerProcess {
  const broker = BrokerProcess.spawn({ data })
  running.push(broker)
  return broker
}

const rejoin = (...args: string[]) => runCliCombined('rejoin', ...args)

test('a broker refuses to start and suggests rejoin --as-new if its vote file is older than its log', async () => {
  const data = join(scratch.folder, 'data')
  const vote = join(data, 'metadata/vote')
  let earlier: Buffer | null = null
  for (let start = 0; start < 3; start++) {
    const broker = spawn(data)
    await broker.ready()
    await broker.call('POST', '/v1/topics/t/records', { value: start })
    expect(await broker.stop()).toBe(0)
    earlier ??= readFileSync(vote)
  }
  writeFileSync(vote, earlier!)
  const refused = spawn(data)
  expect(await refused.exited).toBe(1)
  expect(refused.output).toContain('is older than the log')
  expect(refused.output).toContain('naru rejoin --as-new')
})

test('a broker with a corrupt vote file refuses to start until rejoin --as-new moves its data aside', async () => {
  const data = join(scratch.folder, 'data')
  const first = spawn(data)
  await first.ready()
  await first.call('POST', '/v1/topics/t/records', { value: 1 })
  expect((await rejoin('--as-new', '--data', data)).output).toContain('in use by a broker')
  expect(await first.stop()).toBe(0)

  const vote = join(data, 'metadata/vote')
  const bytes = readFileSync(vote)
  for (const at of [10, 4096 + 10]) bytes[at] ^= 1
  writeFileSync(vote, bytes)
  const refused = spawn(data)
  expect(await refused.exited).toBe(1)
  expect(refused.output).toContain('is corrupt in both of its copies')
  expect(refused.output).toContain('naru rejoin --as-new')

  expect((await rejoin('--data', data)).code).toBe(2)
  expect((await rejoin('--as-new', '--data', join(scratch.folder, 'nowhere'))).output).toContain('does not exist')
  const { code, output } = await rejoin('--as-new', '--data', data)
  expect(code).toBe(0)
  expect(output).toContain('naru cluster replace 1')
  expect(readdirSync(data)).toEqual([])
  expect(existsSync(join(`${data}.aside-1`, 'identity'))).toBe(true)
  expect(output).toContain(`${data}.aside-1`)
  await spawn(data).ready()
})

test('a standalone broker refuses to start if its metadata directory was deleted', async () => {
  const data = join(scratch.folder, 'data')
  const first = spawn(data)
  await first.ready()
  await first.call('POST', '/v1/topics/t/records', { value: 1 })
  expect(await first.stop()).toBe(0)
  rmSync(join(data, 'metadata'), { recursive: true })
  // Files created by the first failed start must not let the second start succeed.
  for (let attempt = 0; attempt < 2; attempt++) {
    const refused = spawn(data)
    expect(await refused.exited).toBe(1)
    expect(refused.output).toContain('has been used')
    expect(refused.output).toContain('naru rejoin --as-new')
  }
  expect(readdirSync(join(data, 'topics'))).toHaveLength(1)
})

test('a voter that lost its metadata refuses to start, and the cluster keeps its topics when it rejoins with a new id', async () => {
  await ClusterProcesses.run(3, async (cluster) => {
    await cluster.broker(1).setUp('PUT', '/v1/topics/kept', {})
    await cluster.kill(3)
    for (const gone of ['metadata/vote', 'metadata']) {
      rmSync(join(cluster.folder, '3', gone), { recursive: true })
      const refused = cluster.spawn(3)
      running.push(refused)
      expect(await refused.exited).toBe(1)
      expect(refused.output).toContain('naru rejoin --as-new')
    }
    await cluster.kill(2)
    expect((await rejoin('--as-new', '--data', join(cluster.folder, '3'))).code).toBe(0)
    await cluster.startBroker(2)
    await cluster.broker(1).call('DELETE', '/v1/cluster/voters/3')
    await cluster.startBroker(4, ['--data', join(cluster.folder, '3')])
    for (const id of [1, 2, 4])
      expect(await cluster.broker(id).call('GET', '/v1/topics/kept')).toMatchObject({ topic: 'kept' })
  })
})
