// Tests the output, committed offsets and exit codes of `naru group` and `naru consume --group`.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

const WAIT_TIMEOUT_MS = 10_000

const { folder, remove } = createScratchFolder('group-cli')
const children: Bun.Subprocess[] = []
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
})
afterAll(async () => {
  for (const child of children) child.kill('SIGKILL')
  await broker.kill()
  remove()
})

function spawnCli(args: readonly string[]): Bun.Subprocess<'ignore', 'pipe', 'pipe'> {
  const command = [binaryPath(), ...args, '--server', broker.url]
  const child = Bun.spawn(command, { stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
  children.push(child)
  return child
}

/** Starts a long-running command. `lines` returns the complete lines that it has printed so far. */
function startCommand(...args: string[]): { child: Bun.Subprocess; lines: () => string[] } {
  const child = spawnCli(args)
  let out = ''
  const decoder = new TextDecoder()
  const read = async (): Promise<void> => {
    for await (const chunk of child.stdout) out += decoder.decode(chunk, { stream: true })
  }
  void read()
  return { child, lines: () => out.split('\n').slice(0, -1) }
}

async function produce(topic: string, values: readonly string[], partition?: number): Promise<void> {
  const at = partition === undefined ? '' : `/partitions/${partition}`
  const headers = { 'content-type': 'application/x-ndjson' }
  const sent = await fetch(`${broker.url}/v1/topics/${topic}${at}/records`, {
    method: 'POST',
    headers,
    body: values.map((value) => `${value}\n`).join(''),
  })
  expect(sent.status).toBe(200)
}

async function members(group: string): Promise<string[]> {
  const view = await broker.call<{ members: { member: string }[] }>('GET', `/v1/groups/${group}`)
  return view.members.map(({ member }) => member)
}

test('consume --group commits the printed records, leaves the group and resumes at the committed offset', async () => {
  await produce('orders', ['1.50', '{"b":2,"a":9007199254740993}'])
  const first = await broker.cli('consume', 'orders', '--group', 'billing', '--member', 'me')
  expect(first).toEqual({ out: '1.50\n{"b":2,"a":9007199254740993}\n', err: '', code: 0 })
  expect(await members('billing')).toEqual([])
  await produce('orders', ['3', '4', '5'])
  const limited = await broker.cli('consume', 'orders', '--group', 'billing', '--limit', '1', '--json')
  expect(JSON.parse(limited.out)).toMatchObject({ topic: 'orders', partition: 0, offset: 2, value: 3 })
  expect((await broker.cli('consume', 'orders', '--group', 'billing')).out).toBe('4\n5\n')
  expect((await broker.cli('consume', 'orders', '--group', 'billing')).out).toBe('')
})

test('two consume --group commands share the partitions, and one takes over when the other is interrupted', async () => {
  await broker.call('PUT', '/v1/topics/shared', { partitions: 2 })
  const ask = ['consume', 'shared', '--group', 'pair', '--follow', '--format', 'value']
  const a = startCommand(...ask, '--member', 'a')
  const b = startCommand(...ask, '--member', 'b')
  const isShared = async (): Promise<boolean> => {
    const view = await broker.call<{ state: string; partitions: { member: string | null }[] }>('GET', '/v1/groups/pair')
    return view.state === 'stable' && new Set(view.partitions.map(({ member }) => member)).size === 2
  }
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isShared)
  for (const partition of [0, 1]) await produce('shared', [`"first ${partition}"`], partition)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => a.lines().length === 1 && b.lines().length === 1)

  a.child.kill('SIGINT')
  expect(await a.child.exited).toBe(0)
  expect(await members('pair')).toEqual(['b'])
  for (const partition of [0, 1]) await produce('shared', [`"second ${partition}"`], partition)
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => b.lines().length === 3)
  b.child.kill('SIGINT')
  expect(await b.child.exited).toBe(0)
  expect([...a.lines(), ...b.lines()].sort()).toEqual(['"first 0"', '"first 1"', '"second 0"', '"second 1"'])
  expect((await broker.cli('consume', 'shared', '--group', 'pair')).out).toBe('')
})

test('consume --group leaves the group when its output pipe closes, and unprinted records are redelivered', async () => {
  await produce('piped', ['1', '2', '3'])
  const path = `"${binaryPath()}" consume piped --group piped --member me --follow --server ${broker.url}`
  const head = Bun.spawn(['bash', '-c', `${path} | head -1; echo "\${PIPESTATUS[0]}"`], { stdout: 'pipe' })
  children.push(head)
  // Wait until the group exists. Its member may already have left, because the command exits when the pipe closes.
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => (await members('piped')).length <= 1)
  // `head` reads part of the first response and exits, so a later write fails on the closed pipe.
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    await produce('piped', ['4'])
    return (await members('piped')).length === 0
  })
  expect(await head.stdout.text()).toBe('1\n0\n')
  const rest = (await broker.cli('consume', 'piped', '--group', 'piped')).out
  // Lines that were still in the pipe when `head` exited may be delivered again.
  expect(rest).toMatch(/^(?:[0-3]\n)*(?:4\n)+$/)
})

test('consume --group --follow resumes at its position after a broker restart', async () => {
  await produce('steady', ['1'])
  const follower = startCommand('consume', 'steady', '--group', 'steady', '--member', 'me', '--follow')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => follower.lines().length === 1)
  const { port } = broker
  await broker.kill()
  broker = await BrokerProcess.start({ data: folder, flags: ['--port', String(port)] })
  await produce('steady', ['2'])
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => follower.lines().length === 2)
  follower.child.kill('SIGINT')
  expect(await follower.child.exited).toBe(0)
  expect(follower.lines()).toEqual(['1', '2'])
  expect((await broker.cli('consume', 'steady', '--group', 'steady')).out).toBe('')
})

test('naru group lists, describes, resets and deletes consumer groups', async () => {
  await produce('reads', ['0', '1', '2', '3'])
  await broker.cli('consume', 'reads', '--group', 'reader', '--limit', '3')
  // The list can show a measurement from shortly before the commit.
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => {
    const { groups } = await broker.call<{ groups: { stats: { lagRecords: number } }[] }>(
      'GET',
      '/v1/groups?prefix=read&stats=true',
    )
    return groups[0].stats.lagRecords === 1
  })
  expect((await broker.cli('group', 'list', '--prefix', 'read')).out).toMatch(
    /^GROUP +STATE +MEMBERS +LAG +LAG TIME\nreader +empty +0 +1 +\d+s\n$/,
  )
  expect(JSON.parse((await broker.cli('group', 'list', '--prefix', 'read', '--json')).out)).toMatchObject([
    { group: 'reader', state: 'empty', members: 0, stats: { lagRecords: 1 } },
  ])
  const described = await broker.cli('group', 'describe', 'reader')
  expect(described.out).toMatch(/^reader +empty /)
  expect(described.out).toMatch(/^reads +0 +3 +4 +1 +-$/m)
  const member = startCommand('consume', 'reads', '--group', 'reader', '--member', 'me', '--follow')
  await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, async () => member.lines().length === 1)
  expect((await broker.cli('group', 'describe', 'reader')).out).toMatch(/^me +stable +\d+ +1 +reads$/m)
  const early = await broker.cli('group', 'reset', 'reader', '--to', 'earliest', '--yes')
  expect(early).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining('still has members (member count: 1)'),
  })
  member.child.kill('SIGINT')
  await member.child.exited

  const dry = await broker.cli('group', 'reset', 'reader', '--to', '-2', '--dry-run')
  expect(dry.out).toMatch(/^TOPIC +PARTITION +OLD OFFSET +NEW OFFSET \(DRY RUN\)\nreads +0 +4 +2\n$/)
  expect((await broker.cli('consume', 'reads', '--group', 'reader')).out).toBe('')
  const done = await broker.cli(
    'group',
    'reset',
    'reader',
    '--to',
    '1',
    '--topic',
    'reads',
    '--partition',
    '0',
    '--json',
    '--yes',
  )
  expect(JSON.parse(done.out)).toMatchObject({ dryRun: false, offsets: [{ before: 4, nextOffset: 1 }] })
  expect((await broker.cli('consume', 'reads', '--group', 'reader')).out).toBe('1\n2\n3\n')
  await produce('others', ['0'])
  await broker.cli('consume', 'others', '--group', 'reader')
  expect((await broker.cli('group', 'delete', 'reader', '--topic', 'others', '--yes')).out).toBe(
    'deleted 1 offsets of others\n',
  )
  expect((await broker.cli('group', 'describe', 'reader')).out).not.toContain('others')
  expect((await broker.cli('consume', 'reads', '--group', 'reader')).out).toBe('')
  expect(await broker.cli('group', 'delete', 'reader', '--partition', '0')).toMatchObject({ code: 2, out: '' })
  expect((await broker.cli('group', 'delete', 'reader', '--yes')).out).toBe('deleted reader\n')
  expect(await broker.cli('group', 'describe', 'reader')).toMatchObject({
    code: 1,
    err: expect.stringContaining('Consumer group "reader" does not exist'),
  })
})

test('group commands exit with code 2 on conflicting flags, a missing flag or an unknown subcommand', async () => {
  const apart = await broker.cli('consume', 'orders', '--group', 'g', '--partition', '0')
  expect(apart).toMatchObject({ code: 2, err: expect.stringContaining('--partition') })
  expect(await broker.cli('consume', 'orders', '--member', 'm')).toMatchObject({ code: 2 })
  expect(await broker.cli('group', 'reset', 'g')).toMatchObject({ code: 2, err: expect.stringContaining('--to') })
  expect(await broker.cli('group', 'nothing')).toMatchObject({ code: 2 })
  expect((await broker.cli('group', '--help')).out).toContain('describe')
})
