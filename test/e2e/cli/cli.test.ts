// Tests the output and exit codes of the CLI (0 for success, 1 for failure, 2 for a usage error).

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { Glob } from 'bun'
import { createWriteStream, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import packageJson from '../../../package.json'
import {
  binaryPath,
  BrokerProcess,
  type CliResult,
  createScratchFolder,
  waitUntil,
  runCli,
} from '../../support/broker-process.ts'
import { expectWithinTimeLimit } from '../../support/time-limit.ts'

const { folder, remove } = createScratchFolder('cli')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data') })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

/** Runs a CLI command against the test broker. */
function runAgainstBroker(args: readonly string[], input = ''): Promise<CliResult> {
  return runCli([...args, '--server', broker.url], { input })
}

function findSegmentPath(topicId: string): string {
  const data = join(folder, 'data')
  return join(data, [...new Glob(`topics/${topicId}/*/*.log`).scanSync(data)][0])
}

describe('CLI without a broker', () => {
  test('--version prints the version promptly', async () => {
    const started = performance.now()
    expect((await runCli(['--version'])).out).toStartWith(packageJson.version)
    expectWithinTimeLimit(performance.now() - started, 1000)
  })

  test('--help includes example commands', async () => {
    for (const [args, example] of [
      [['--help'], 'naru serve &'],
      [['serve', '--help'], 'naru serve --data ./naru-data'],
      [['topic', 'create', '--help'], 'naru topic create orders'],
      [['produce', '--help'], 'tail -f app.log | naru produce log'],
      [['consume', '--help'], 'naru consume log --from -10 --follow'],
      [['dump', '--help'], 'naru dump data/topics/'],
      [['topic', 'alter', '--help'], 'settings: retentionMs, retentionBytes'],
      [['help'], 'Troubleshooting:\n  naru cluster health '],
    ] as const) {
      const { out, code } = await runCli(args)
      expect(code).toBe(0)
      expect(out).toContain(example)
    }
  })

  test('exits with code 2 for usage errors, 5 for transient failures and 78 for invalid settings', async () => {
    for (const args of [['nothing'], ['topic', 'create'], ['serve', '--no-such-flag'], ['topic', 'trim', 'a']]) {
      const { err, code } = await runCli(args)
      expect(code).toBe(2)
      expect(err).toMatch(/^naru: .*naru help.*\n$/)
    }
    const absent = await runCli(['topic', 'list', '--server', 'http://127.0.0.1:1'])
    expect(absent).toMatchObject({ code: 5, out: '', err: expect.stringContaining('check that the broker is running') })
    const unset = await runCli(['serve', '--data', join(folder, 'unused'), '--port', '70000'])
    expect(unset).toMatchObject({ code: 78, err: expect.stringContaining('--port') })
  })

  test('the bash completion script completes commands and flags', async () => {
    const { out, code } = await runCli(['completion', 'bash'])
    expect(code).toBe(0)
    const completed = (line: string): string => {
      const script = `${out}\nCOMP_WORDS=(${line}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _naru; echo "\${COMPREPLY[@]}"`
      return Bun.spawnSync(['bash', '-c', script]).stdout.toString().trim()
    }
    expect(completed('naru topic cr')).toBe('create')
    expect(completed('naru _')).toBe('')
    expect(completed('naru cluster upgrade --dry')).toBe('--dry-run')
    expect(completed('naru group reset billing --dry')).toBe('--dry-run')
    expect(completed('naru consume orders --fo')).toBe('--follow --format')
    expect(completed('naru consume topic --fo')).toBe('--follow --format')
    expect((await runCli(['completion', 'tcsh'])).code).toBe(2)
  })
})

describe('CLI with a broker', () => {
  test('topic commands create, list, alter, describe, trim and delete a topic', async () => {
    expect((await runAgainstBroker(['topic', 'create', 'orders', '--partitions', '3'])).code).toBe(0)
    expect((await runAgainstBroker(['topic', 'create', 'orders', '--partitions', '4'])).code).toBe(1)
    expect((await runAgainstBroker(['topic', 'list'])).out).toMatch(
      /^TOPIC +PARTITIONS +REPLICAS +RECORDS +SIZE .*\norders +3 +1 +0 +0 B .* ok$/m,
    )
    await runAgainstBroker(['topic', 'alter', 'orders', '--config', 'retentionMs=60000'])
    const described = await runAgainstBroker(['topic', 'describe', 'orders'])
    expect(described.out).toMatch(/^retentionMs +60000 +topic$/m)
    const refused = await runAgainstBroker(['topic', 'alter', 'orders', '--config', 'retention=1'])
    expect(refused).toMatchObject({ code: 1, err: expect.stringContaining('retention') })

    await runAgainstBroker(['produce', 'orders'], '1\n2\n3\n4\n')
    const { partitions } = JSON.parse((await runAgainstBroker(['topic', 'describe', 'orders', '--json'])).out) as {
      partitions: { partition: number; highWatermark: number }[]
    }
    const full = partitions.find(({ highWatermark }) => highWatermark >= 2)!
    const trim = ['topic', 'trim', 'orders', '--partition', String(full.partition), '--before', '2', '--yes']
    expect((await runAgainstBroker(trim)).out).toBe(`orders partition ${full.partition} now starts at offset 2\n`)
    expect((await runAgainstBroker(['topic', 'delete', 'orders', '--yes'])).out).toBe('deleted orders\n')
    expect((await runAgainstBroker(['topic', 'describe', 'orders'])).code).toBe(1)
  })

  test('topic list prints all topics if they span several pages', async () => {
    const names = Array.from({ length: 130 }, (_, i) => `many-${i}`)
    for (const name of names) await broker.call('PUT', `/v1/topics/${name}`, {})
    const listed = JSON.parse((await runAgainstBroker(['topic', 'list', '--prefix', 'many-', '--json'])).out) as {
      topic: string
    }[]
    expect(listed.map(({ topic }) => topic).sort()).toEqual(names.sort())
  })

  test('schedule waiting lists all pending records regardless of their size, or up to --limit', async () => {
    const large = 'x'.repeat(400_000)
    for (const id of ['a', 'b', 'c', 'd', 'e']) {
      await fetch(`${broker.url}/v1/topics/later/records?delay=1h&scheduleId=${id}`, { method: 'POST', body: large })
    }
    const waiting = ['schedule', 'waiting', 'later', '--json']
    const idsOf = ({ out }: { out: string }): string[] => (JSON.parse(out) as { id: string }[]).map(({ id }) => id)
    expect(idsOf(await runAgainstBroker(waiting))).toEqual(['a', 'b', 'c', 'd', 'e'])
    expect(idsOf(await runAgainstBroker([...waiting, '--limit', '3']))).toEqual(['a', 'b', 'c'])
  })

  test('consume writes every line exactly once if its output pipe is read slowly', async () => {
    const lines = Array.from({ length: 60_000 }, (_, i) => `slow ${i}`)
    await runAgainstBroker(['produce', 'slow'], `${lines.join('\n')}\n`)
    // The pipe fills before the reader starts, so the command blocks in the middle of a write.
    const slowly = '"$0" consume slow --server "$1" | { sleep 0.5; cat; }'
    const child = Bun.spawn(['sh', '-c', slowly, binaryPath(), broker.url], { stdout: 'pipe' })
    expect(await child.stdout.text()).toBe(lines.map((line) => `${JSON.stringify(line)}\n`).join(''))
  })

  test('consume prints, in order, all lines that produce stored', async () => {
    const lines = Array.from({ length: 50_000 }, (_, i) => `line ${i}`)
    const produced = await runAgainstBroker(['produce', 'lines'], `${lines.join('\n')}\n`)
    expect(produced).toMatchObject({ code: 0, out: '', err: '50000 records stored in lines\n' })
    const consumed = await runAgainstBroker(['consume', 'lines'])
    expect(consumed.code).toBe(0)
    expect(consumed.out).toBe(lines.map((line) => `${JSON.stringify(line)}\n`).join(''))
    expect((await runAgainstBroker(['consume', 'lines', '--from', '-2'])).out).toBe('"line 49998"\n"line 49999"\n')
    const two = await runAgainstBroker([
      'consume',
      'lines',
      '--partition',
      '0',
      '--from',
      '7',
      '--limit',
      '2',
      '--json',
    ])
    expect(
      two.out
        .trim()
        .split('\n')
        .map((text) => (JSON.parse(text) as { offset: number }).offset),
    ).toEqual([7, 8])
  })

  test('produce extracts keys with --key-pointer, and a retry with the same --idempotency-key adds no duplicates', async () => {
    await runAgainstBroker(['topic', 'create', 'keyed', '--partitions', '4'])
    const lines = Array.from({ length: 100 }, (_, i) => JSON.stringify({ user: `u${i % 9}`, i })).join('\n')
    const args = ['produce', 'keyed', '--key-pointer', '/user', '--idempotency-key', 'once', '--json']
    const first = await runAgainstBroker(args, lines)
    expect(JSON.parse(first.out)).toMatchObject({ done: true, count: 100 })
    expect((await runAgainstBroker(args, lines)).code).toBe(0)
    const records = (await runAgainstBroker(['consume', 'keyed', '--json'])).out.trim().split('\n')
    expect(records.length).toBe(100)
    const bad = await runAgainstBroker(['produce', 'keyed', '--key-pointer', '/user'], '{"user":{}}\n')
    expect(bad).toMatchObject({ code: 1, err: expect.stringContaining('0 records stored') })
  })

  test('produce stores lines unchanged and stops at the first invalid or oversized line', async () => {
    const lines = ['{"user":{"id":7},"n":12345678901234567890.10}', '{"user":{"id":"é"},"kind":"new"}', '[1e400]', '']
    const pointed = ['produce', 'kept', '--key-pointer', '/user/id', '--tag-pointer', '/kind', '--json']
    const { code, out } = await runAgainstBroker(pointed, lines.join('\r\n'))
    expect([code, JSON.parse(out)]).toMatchObject([0, { done: true, topic: 'kept', count: 3, failed: 0 }])
    expect((await runAgainstBroker(['consume', 'kept'])).out).toBe(lines.join('\n'))
    const records = (await runAgainstBroker(['consume', 'kept', '--json'])).out.trim().split('\n')
    expect(records.map((record) => JSON.parse(record) as object)).toMatchObject([
      { key: '7' },
      { key: 'é', tags: ['new'] },
      { offset: 2 },
    ])
    // `produce` accepts the records that `consume` prints, once their position fields are removed.
    const again = records.map((record) =>
      record.replace(/"partition".*?"timestamp"/, '"timestamp"').replace(/"appendedAt":\d+,/, ''),
    )
    expect((await runAgainstBroker(['produce', 'again', '--format', 'record'], again.join('\n'))).code).toBe(0)
    expect((await runAgainstBroker(['consume', 'again'])).out).toBe(lines.join('\n'))

    const bad = await runAgainstBroker(['produce', 'bad', '--format', 'ndjson'], '1\n2\n{"a":\n4\n')
    expect(bad).toMatchObject({
      code: 1,
      err: 'naru: line 3: invalid JSON: unexpected end of input (2 records stored)\n',
    })
    await runAgainstBroker(['topic', 'alter', 'bad', '--config', 'recordBytesMax=1000'])
    const large = await runAgainstBroker(['produce', 'bad'], `3\n${'x'.repeat(1_001)}\n4\n`)
    expect(large).toMatchObject({ code: 1, err: expect.stringContaining('line 2: the record is 1001 bytes') })
    expect((await runAgainstBroker(['consume', 'bad'])).out).toBe('1\n2\n"3"\n')
    expect(await runAgainstBroker(['produce', '__naru'], '1\n')).toMatchObject({
      code: 4,
      err: expect.stringContaining('reserved for internal topics'),
    })
  })

  test('produce stores each line once and in order across a broker restart', async () => {
    const data = join(folder, 'outlived')
    let own = await BrokerProcess.start({ data })
    const child = Bun.spawn([binaryPath(), 'produce', 'lasting', '--server', own.url], {
      stdin: 'pipe',
      stderr: 'pipe',
    })
    const write = async (from: number, to: number): Promise<void> => {
      for (let n = from; n < to; n++) void child.stdin.write(`${n}\n`)
      await child.stdin.flush()
    }
    const kept = async (): Promise<{ value: string }[]> =>
      (await own.call<{ records: { value: string }[] }>('GET', '/v1/topics/lasting/records?limit=100000')).records
    try {
      await write(0, 1_000)
      await waitUntil(async () => (await kept()).length > 0)
      const flags = ['--port', String(own.port)]
      await own.kill()
      await write(1_000, 2_000)
      own = await BrokerProcess.start({ data, flags })
      await write(2_000, 3_000)
      await child.stdin.end()
      expect(await child.exited).toBe(0)
      expect(await child.stderr.text()).toEndWith('3000 records stored in lasting\n')
      expect((await kept()).map(({ value }) => Number(value))).toEqual(Array.from({ length: 3_000 }, (_, n) => n))
    } finally {
      child.kill()
      await own.kill()
    }
  })

  test('produce shows its progress on a terminal', async () => {
    const fifo = join(folder, 'lines')
    Bun.spawnSync(['mkfifo', fifo])
    const command = `${binaryPath()} produce watched --server ${broker.url} < ${fifo}`
    const child = Bun.spawn(['script', '-qfec', command, '/dev/null'], { stdin: 'ignore', stdout: 'pipe' })
    const lines = createWriteStream(fifo)
    let shown = ''
    const reading = (async () => {
      for await (const chunk of child.stdout) shown += Buffer.from(chunk).toString()
    })()
    lines.write('some line\n'.repeat(1_000))
    await waitUntil(async () => /1000 records  \d+ records\/s  9.8 KiB  /.test(shown))
    lines.end()
    await reading
    expect(await child.exited).toBe(0)
    expect(shown).toEndWith('1000 records stored in watched\r\n')
  })

  test('consume --follow prints new records and exits silently when stdout is closed', async () => {
    await runAgainstBroker(['produce', 'live'], 'one\n')
    const follower = Bun.spawn([binaryPath(), 'consume', 'live', '--follow', '--server', broker.url], {
      stdout: 'pipe',
      stderr: 'pipe',
    })
    const reader = follower.stdout.getReader()
    const read = async () => Buffer.from((await reader.read()).value ?? []).toString()
    expect(await read()).toBe('"one"\n')
    await runAgainstBroker(['produce', 'live'], 'two\n')
    expect(await read()).toBe('"two"\n')
    await reader.cancel()
    await runAgainstBroker(['produce', 'live'], 'three\n')
    expect(await follower.exited).toBe(0)
    expect(await follower.stderr.text()).toBe('')
  })

  test('dump prints all batches and records of a live segment and reports corrupt batches', async () => {
    await runAgainstBroker(['produce', 'dumped'], Array.from({ length: 30_000 }, (_, i) => `value ${i}\n`).join(''))
    const { topicId } = await broker.call<{ topicId: string }>('GET', '/v1/topics/dumped')
    const segment = findSegmentPath(topicId)
    const whole = await runCli(['dump', segment, '--records'])
    expect(whole.code).toBe(0)
    expect(whole.out.match(/^ {4}\{/gm)?.length).toBe(30_000)
    expect(whole.out.trimEnd().split('\n').at(-1)).toMatch(/^\d+ batches, 30000 records, .*, 0 errors$/)

    const bytes = readFileSync(segment)
    bytes[bytes.length - 10] ^= 4
    const damaged = join(folder, 'damaged.log')
    writeFileSync(damaged, bytes)
    const found = await runCli(['dump', damaged, '--json'])
    expect(found.code).toBe(1)
    const last = JSON.parse(found.out.trim().split('\n').at(-1)!) as { fault: string }
    expect(last.fault).toStartWith('body')
    expect((await runCli(['dump', join(folder, 'absent.log')])).code).toBe(1)
  })
})
