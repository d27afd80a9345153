// Checks the promises of the guides for `naru consume`, with the narrowest key and with fast and slow readers.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { SecuredBrokers } from './harness.ts'
import { range, type Role, Stage, until } from './stage.ts'

const DEPLOYMENTS =
  process.env['NARU_CONTRACT'] === undefined ? (['standalone'] as const) : (['standalone', 'cluster'] as const)

describe.each([...DEPLOYMENTS])('naru consume (%s)', (deployment) => {
  const { folder, remove } = createScratchFolder('contract-cli')
  let brokers: SecuredBrokers
  let stageCount = 0

  beforeAll(async () => {
    brokers = await SecuredBrokers.start(deployment, folder)
  })
  afterAll(async () => {
    await brokers.end()
    remove()
  })

  /** Creates a topic with `count` records. `run` starts a shell command in which `consume` reads that topic. */
  async function prepare(count: number | null, role: Role = 'consumer') {
    const cell = { runtime: 'bun', transport: 'poll', pace: 'fast', deployment } as const
    const { urls, adminKey } = brokers
    const stage = new Stage(
      { cell, brokers: urls, adminKey, controlUrl: '', indexes: [], isChild: false },
      stageCount++,
    )
    if (count !== null) await stage.createTopic(1, count)
    const keyFile = join(folder, `${stage.topic}.key`)
    writeFileSync(keyFile, await stage.key(role), { mode: 0o600 })
    const group = role === 'consumer' ? `--group ${stage.group}` : ''
    const consume = `consume() { exec "${binaryPath()}" consume ${stage.topic} ${group} --server ${urls[0]} --key-file "${keyFile}" "$@"; }`
    const run = (command: string) => {
      const child = Bun.spawn(['bash', '-c', `${consume}; ${command}`], { stdout: 'pipe', stderr: 'pipe' })
      const ended = Promise.all([child.exited, child.stdout.text(), child.stderr.text()])
      return {
        child,
        result: ended.then(([code, out, err]) => ({ code, values: out.split('\n').slice(0, -1).map(Number), err })),
      }
    }
    return { stage, run }
  }

  test.concurrent.each(['', '--follow --limit 5'])(
    'prints a topic with a key that can only read it: consume %s',
    async (flags) => {
      const { run } = await prepare(5, 'reader')
      expect(await run(`consume ${flags}`).result).toEqual({ code: 0, values: range(0, 5), err: '' })
    },
  )

  test.concurrent('commits the printed records, leaves the group and resumes after them', async () => {
    const { stage, run } = await prepare(30)
    expect(await run('consume --limit 12').result).toEqual({ code: 0, values: range(0, 12), err: '' })
    expect(await run('consume').result).toEqual({ code: 0, values: range(12, 30), err: '' })
    expect([await stage.committed(), await stage.memberCount()]).toEqual([30, 0])
  })

  test.concurrent('leaves the group on SIGTERM, with every printed record committed', async () => {
    const { stage, run } = await prepare(5)
    const { child, result } = run('consume --follow')
    await until(async () => (await stage.committed()) === 5)
    child.kill('SIGTERM')
    expect(await result).toEqual({ code: 0, values: range(0, 5), err: '' })
    expect(await stage.memberCount()).toBe(0)
  })

  test.concurrent('keeps its commits within a few seconds of a slow reader', async () => {
    const { stage, run } = await prepare(1_000)
    const { values } = await run('consume | for n in $(seq 25); do read value; sleep 0.2; echo $value; done').result
    expect(values).toEqual(range(0, 25))
    expect(await stage.committed()).toBeWithin(10, 26)
  })

  test.concurrent.skipIf(process.env['NARU_CONTRACT'] === undefined)(
    'stays in the group while its reader is busy for longer than the session timeout',
    async () => {
      const { stage, run } = await prepare(0)
      // The records of one poll exceed the capacity of the pipe, so the write blocks.
      await stage.produce(0, 20, { headers: { filling: 'x'.repeat(7_000) }, value: 'x'.repeat(20_000) })
      expect(await run('consume | { sleep 50; wc -l; }').result).toEqual({ code: 0, values: [20], err: '' })
    },
  )

  test.concurrent('says so if it was removed from the group', async () => {
    const { stage, run } = await prepare(1)
    const { child, result } = run('consume --follow --member one')
    await until(async () => (await stage.committed()) === 1)
    const headers = { authorization: `Bearer ${await stage.key('consumer')}` }
    await fetch(`${stage.brokers[0]}/v1/groups/${stage.group}/members/one`, { method: 'DELETE', headers })
    await stage.produce(1, 2)
    await until(async () => (await stage.committed()) === 2)
    child.kill('SIGTERM')
    expect((await result).err).toContain('joining the group again')
  })

  test.concurrent('warns if the topic of a group does not exist', async () => {
    const { stage, run } = await prepare(null)
    expect((await run('consume').result).err).toBe(`naru: topic "${stage.topic}" does not exist\n`)
  })
})
