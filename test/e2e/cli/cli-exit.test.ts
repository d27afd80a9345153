// Tests how CLI commands exit when a pipe, file or setting is broken, and how they escape untrusted text.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { ShellRun, type ShellResult } from '../../support/shell.ts'
import { testRequiring } from '../../support/requirements.ts'

const { folder, remove } = createScratchFolder('cli-ends')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

function runShell(script: string, environment: Readonly<Record<string, string>> = {}): Promise<ShellResult> {
  const named = { naru: binaryPath(), S: `--server ${broker.url}`, port: String(broker.port), ...environment }
  return new ShellRun(script, folder, named).result
}

async function ensureTopicWithRecords(topic: string, count: number): Promise<void> {
  if ((await fetch(`${broker.url}/v1/topics/${topic}`)).ok) return
  await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  const records = Array.from({ length: count }, (_, n) => ({ value: n }))
  if (count > 0) await broker.call('POST', `/v1/topics/${topic}/records`, { records })
}

async function fetchCommittedOffset(group: string): Promise<number | null> {
  const { partitions } = await broker.call<{ partitions: { nextOffset: number | null }[] }>(
    'GET',
    `/v1/groups/${group}`,
  )
  return partitions[0]?.nextOffset ?? null
}

/**
 * The size of a poll depends on the reader's speed. Its offsets are committed only if the pipe's reader consumed all of them before
 * it exited.
 */
test.each([
  ['(exec <&-; sleep 1)', 0, 0],
  ['head -3', 0, 0],
  ['(read a; read b)', 0, 0],
  ['head -999', 10, 999],
  ['head -1500', 10, 1_500],
  ['(head -1; cat)', 3_000, 3_000],
])('consume --group commits only the polls that the pipe reader fully consumed: | %s', async (reader, least, most) => {
  const group = `taken-${Bun.hash(reader)}`
  await ensureTopicWithRecords('many', 3_000)
  await runShell(`$naru consume many --group ${group} $S | ${reader}`)
  const count = (await fetchCommittedOffset(group)) ?? 0
  expect(count).toBeWithin(least, most + 1)
  const { out } = await runShell(`$naru consume many --group ${group} $S`)
  expect(out).toBe(Array.from({ length: 3_000 - count }, (_, n) => `${n + count}\n`).join(''))
  expect(await fetchCommittedOffset(group)).toBe(3_000)
})

test('consume --group does not commit unread records if stdout is a socket to the parent process', async () => {
  await ensureTopicWithRecords('many', 3_000)
  const args = ['consume', 'many', '--group', 'spawned', '--server', broker.url]
  const consuming = spawn(binaryPath(), args, { stdio: ['ignore', 'pipe', 'inherit'] })
  const ended = new Promise((resolve) => consuming.once('exit', resolve))
  await pollUntilTrue(Date.now() + 10_000, async () => {
    const { ok } = await fetch(`${broker.url}/v1/groups/spawned`)
    return ok
  })
  consuming.stdout.destroy()
  await ended
  expect((await fetchCommittedOffset('spawned')) ?? 0).toBe(0)
  const { out } = await runShell('$naru consume many --group spawned $S')
  expect(out).toStartWith('0\n1\n')
  expect(out).toEndWith('\n2999\n')
})

/**
 * The pipe's reader exits and no further record arrives, so the command cannot rely on a failed write to detect the
 * closed pipe.
 */
test.each([
  ['consume few --group gone --follow', 'head -3'],
  ['consume few --group gone-early --follow', 'true'],
  ['consume few --follow', 'head -3'],
  ['consume empty --follow', 'true'],
  ['consume empty --group gone-empty --follow', 'true'],
])('consume --follow exits when the pipe reader exits: naru %s | %s', async (command, reader) => {
  await ensureTopicWithRecords('few', 3)
  await ensureTopicWithRecords('empty', 0)
  const { code, err } = await runShell(`set -o pipefail; $naru ${command} $S | ${reader}`)
  expect(err).toBe('')
  expect(code).toBe(0)
  const group = /--group (\S+)/.exec(command)?.[1]
  if (group === undefined) return
  const { members } = await broker.call<{ members: unknown[] }>('GET', `/v1/groups/${group}`)
  expect(members).toEqual([])
  expect((await fetchCommittedOffset(group)) ?? 0).toBe(reader === 'head -3' ? 3 : 0)
})

test.each([
  ['$naru produce many $S < /'],
  ['$naru consume many $S > /dev/full'],
  ['$naru consume many $S --group full > /dev/full'],
  ['$naru consume many $S --follow > /dev/full'],
  ['$naru topic list $S > /dev/full'],
  ['$naru topic list --json $S > /dev/full'],
  ['$naru dump /'],
  ['$naru dump absent'],
  ['$naru produce many --idempotency-key k $S < /'],
])('an I/O failure prints one error line and exits with code 1: %s', async (script) => {
  const { code, err } = await runShell(script)
  const lines = err.trimEnd().split('\n')
  expect(lines.at(-1)).toStartWith('naru: ')
  expect(lines).toHaveLength(1)
  expect(code).toBe(1)
})

test('an invalid --server URL prints one error line and exits with code 2', async () => {
  const { code, err } = await runShell('$naru topic list --server "http://["')
  expect(err).toMatch(/^naru: .*\n$/)
  expect(code).toBe(2)
})

test('serve exits with code 78 and names the cause if the data directory is not writable', async () => {
  const { code, err } = await runShell('$naru serve --data /dev/null/data --port 0')
  expect([code, err]).toEqual([
    78,
    'naru: cannot write to the data directory /dev/null/data: /dev/null is not a directory\n',
  ])
})

testRequiring('root', 'setpriv')(
  'serve exits with code 78 and names the owner if the data directory belongs to another user',
  async () => {
    const other = '--reuid 65534 --regid 65534 --clear-groups'
    // The other user cannot access the executable's directory, so open the file before switching users.
    const script = `mkdir -m 755 /tmp/owned-$$; exec 9< $naru; setpriv ${other} /proc/self/fd/9 serve --data /tmp/owned-$$/a/b --port 0; code=$?; rmdir /tmp/owned-$$; exit $code`
    const owned = await runShell(script)
    expect(owned.err).toMatch(
      /^naru: cannot write to the data directory \S+: \S+ is owned by uid 0, gid 0 with mode 0755, but this process runs as uid 65534, gid 65534 \(EACCES\)\n$/,
    )
    expect(owned.code).toBe(78)
  },
)

test('serve starts with its audit log inside an empty data directory', async () => {
  const { folder, remove } = createScratchFolder('audit-inside')
  try {
    const broker = await BrokerProcess.start({ data: folder, flags: ['--audit-file', `${folder}/audit.log`] })
    await broker.kill()
    expect(await Bun.file(`${folder}/audit.log`).exists()).toBe(true)
  } finally {
    remove()
  }
})

test.each([['--admin-key-file'], ['--audit-file'], ['--jwt-file']])(
  'serve prints one error line and exits with code 78 if %s is unusable',
  async (flag) => {
    const { code, err } = await runShell(
      `$naru serve --data /tmp/unused-$$ --port 0 ${flag} /dev/null/file; code=$?; rm -rf /tmp/unused-$$; exit $code`,
    )
    expect([code, err.trimEnd().split('\n')]).toEqual([78, [expect.stringContaining(`naru: ${flag}: `)]])
  },
)

test.each([
  ['--tls-cert /dev/null --tls-key /dev/null', 'TLS'],
  ['--topic-defaults partitions', '--topic-defaults'],
])('serve exits with code 78 if it is started with %s', async (flags, about) => {
  const { code, err } = await runShell(`$naru serve --data unstarted --port 0 ${flags}`)
  expect([code, err]).toEqual([78, expect.stringContaining(`naru: ${about}: `)])
})

test('the CLI accepts a loopback --server without a scheme and bypasses HTTP_PROXY for it', async () => {
  await ensureTopicWithRecords('proxied', 0)
  const proxy = { HTTP_PROXY: 'http://127.0.0.1:9', http_proxy: 'http://127.0.0.1:9' }
  const { code, out } = await runShell(
    '$naru topic list --server 127.0.0.1:$port; echo 7 | $naru produce proxied --server localhost:$port',
    proxy,
  )
  expect(out).toContain('proxied')
  expect(code).toBe(0)
})

test('topic retire marks the partition as retiring', async () => {
  await broker.call('PUT', '/v1/topics/wide', { partitions: 2 })
  const { code, out } = await runShell('$naru topic retire wide --partition 1 --after-ms 3600000 $S')
  expect(out).toMatch(/1\s+retiring/)
  expect(code).toBe(0)
})

test('text logs contain no colour codes if stderr is not a terminal', async () => {
  const run = new ShellRun('exec $naru serve --data colours --port 0 --log-format text', folder, { naru: binaryPath() })
  try {
    await pollUntilTrue(Date.now() + 30_000, async () => run.errSoFar.includes('listening'))
  } finally {
    await run.end()
  }
  const { err } = await run.result
  expect(err).toContain('listening')
  expect(err).not.toContain('\u001b')
})

test('the CLI escapes terminal control characters in server responses', async () => {
  const nasty = '\u001b]0;owned\u0007\u009b31m\u202egnp\u2066'
  const fake = Bun.serve({
    port: 0,
    fetch: ({ url }) =>
      url.includes('/v1/topics?')
        ? Response.json({ topics: [{ topic: nasty, partitions: 1, replicationFactor: 1 }], after: null })
        : Response.json({ code: 'x', detail: nasty, errors: [] }, { status: 422 }),
  })
  const server = `--server 127.0.0.1:${fake.port}`
  for (const command of ['topic list', 'topic list --json', 'topic describe t', 'group list']) {
    const { out, err } = await runShell(`$naru ${command} ${server}`)
    expect((out + err).replaceAll('\n', '')).not.toMatch(/[\p{Cc}\u202e\u2066]/u)
    expect(out + err).toContain('\\u202egnp')
  }
  await fake.stop(true)
})

test.each([
  [401, 4],
  [403, 4],
  [503, 5],
  [422, 1],
])('produce --delay maps HTTP status %d to exit code %d', async (status, exitCode) => {
  const fake = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () => Response.json({ detail: 'rejected' }, { status }),
  })
  const { code, err } = await runShell(`echo a | $naru produce t --delay 1h --server 127.0.0.1:${fake.port}`)
  await fake.stop(true)
  expect(err).toBe('naru: rejected (0 records scheduled before the error)\n')
  expect(code).toBe(exitCode)
})

test.each([[''], ['--cron "0 9 * * *" --every 1h']])(
  'schedule put exits with code 2 unless exactly one of --cron and --every is given: [%s]',
  async (timing) => {
    const { code, err } = await runShell(`$naru schedule put report --topic jobs --value 1 ${timing} $S`)
    expect(err).toStartWith('naru: specify exactly one of --cron and --every')
    expect(code).toBe(2)
  },
)

test('topic alter rejects --replication-factor 0 and leaves the settings unchanged', async () => {
  const before = await broker.call<{ config: object }>('PUT', '/v1/topics/factor', { partitions: 1 })
  const { code, err } = await runShell('$naru topic alter factor --replication-factor 0 --config retentionMs=60000 $S')
  expect(err).toContain('replicationFactor')
  expect(code).toBe(1)
  expect((await broker.call<{ config: object }>('GET', '/v1/topics/factor')).config).toEqual(before.config)
})

test('topic create passes --replication-factor to the broker', async () => {
  const { out, code } = await runShell('$naru topic create one-replica --replication-factor 1 --json $S')
  expect([code, JSON.parse(out).replicationFactor]).toEqual([0, 1])
  const rejected = await runShell('$naru topic create no-replicas --replication-factor 0 $S')
  expect(rejected.err).toContain('replicationFactor')
  expect(rejected.code).toBe(1)
})
