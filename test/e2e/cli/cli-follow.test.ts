// Tests the output of `naru consume --follow`, including across connection failures.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { FaultyProxy } from '../../client/faulty-proxy.ts'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('follow')
const followers: FollowProcess[] = []
let broker: BrokerProcess
let port = 0

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder })
  ;({ port } = broker)
})
afterAll(async () => {
  for (const follower of followers) await follower.end()
  await broker.kill()
  remove()
})

/** Restarts the broker with the same data directory and port. */
async function restart(): Promise<void> {
  broker = await BrokerProcess.start({ data: folder, flags: ['--port', String(port)] })
}

class FollowProcess {
  out = ''
  err = ''
  readonly #child: Bun.Subprocess<'ignore', 'pipe', 'pipe'>

  constructor(args: readonly string[]) {
    const command = [binaryPath(), 'consume', '--follow', '--server', `http://127.0.0.1:${port}`, ...args]
    this.#child = Bun.spawn(command, { stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
    void this.#read(this.#child.stdout, (text) => (this.out += text))
    void this.#read(this.#child.stderr, (text) => (this.err += text))
    followers.push(this)
  }

  get exited(): Promise<number> {
    return this.#child.exited
  }

  async printed(lines: number): Promise<string[]> {
    const count = async () => this.out.split('\n').length - 1 >= lines
    await waitUntil(count).catch(() => {
      throw new Error(`${this.out.split('\n').length - 1} lines of ${lines}; ${this.err}`)
    })
    return this.out.trimEnd().split('\n')
  }

  async end(): Promise<void> {
    this.#child.kill()
    await this.#child.exited
  }

  async #read(stream: ReadableStream<Uint8Array>, keep: (text: string) => void): Promise<void> {
    const decoder = new TextDecoder()
    for await (const chunk of stream) keep(decoder.decode(chunk, { stream: true }))
  }
}

function numberedRecords(from: number, to: number): { value: number }[] {
  return Array.from({ length: to - from }, (_, i) => ({ value: from + i }))
}

test('consume --follow prints every record once and in order across broker crashes and restarts', async () => {
  await broker.call('PUT', '/v1/topics/lasting', {})
  const follower = new FollowProcess(['lasting'])
  for (let round = 0; round < 3; round++) {
    await broker.produce('lasting', numberedRecords(round * 1_000, round * 1_000 + 500), { partition: 0 })
    await follower.printed(round * 1_000 + 1)
    await broker.produce('lasting', numberedRecords(round * 1_000 + 500, round * 1_000 + 1_000), { partition: 0 })
    if (round === 1) await broker.stop()
    else await broker.kill()
    await restart()
  }
  await broker.produce('lasting', numberedRecords(3_000, 3_001), { partition: 0 })
  expect(await follower.printed(3_001)).toEqual(numberedRecords(0, 3_001).map(({ value }) => String(value)))
  expect(follower.err.match(/lost the connection to .*; reconnecting/g)).toHaveLength(3)
})

test('consume --follow prints values and records byte for byte as the HTTP API returns them', async () => {
  await broker.call('PUT', '/v1/topics/exact', {})
  const body =
    '[{"value":12345678901234567890.10,"key":"k\\"é","headers":{"h":"ü"},"tags":["a","b"],"timestamp":1700000000000},' +
    '{"value":{ "n" : 1e400, "s":"\\u00e9" }},{"valueBase64":"/w==","keyBase64":"/w=="},{"tombstone":true,"key":"k"}]'
  const headers = { 'content-type': 'application/json' }
  const url = `${broker.url}/v1/topics/exact`
  expect((await fetch(`${url}/records`, { method: 'POST', body, headers })).ok).toBe(true)
  await fetch(`${url}/records`, { method: 'POST', body: 'line\n"two"', headers: { 'content-type': 'text/plain' } })
  for (const format of ['value', 'record']) {
    const stored = await fetch(`${url}/records?format=${format}`, { headers: { accept: 'application/x-ndjson' } })
    const follower = new FollowProcess(['exact', '--format', format])
    expect(`${(await follower.printed(5)).join('\n')}\n`).toBe(await stored.text())
  }
  expect((await new FollowProcess(['exact']).printed(1))[0]).toBe('12345678901234567890.10')
})

test('consume --follow honours --partition, --from, --limit and --tags', async () => {
  await broker.call('PUT', '/v1/topics/parts', { partitions: 2 })
  await broker.produce('parts', numberedRecords(0, 10), { partition: 1 })
  await broker.produce('parts', [{ value: 'tagged', tags: ['new'] }], { partition: 0 })
  const last = new FollowProcess(['parts', '--partition', '1', '--from', '7', '--limit', '4'])
  expect(await last.printed(3)).toEqual(['7', '8', '9'])
  await broker.produce('parts', numberedRecords(10, 20), { partition: 1 })
  expect(await last.exited).toBe(0)
  expect(last.out).toBe('7\n8\n9\n10\n')
  expect(await new FollowProcess(['parts', '--tags', 'new,other']).printed(1)).toEqual(['"tagged"'])
  const later = new FollowProcess(['parts', '--from', 'latest'])
  // The consumer skips records produced before it connects, so keep producing until it prints one.
  await waitUntil(async () => {
    await broker.produce('parts', [{ value: 'late' }], { partition: 0 })
    return later.out !== ''
  })
  expect(later.out).toStartWith('"late"\n')
})

test('consume --follow falls back to another transport if a proxy rejects WebSockets', async () => {
  const proxy = new FaultyProxy(() => broker.url)
  proxy.fault = ({ url }) =>
    url.includes('/ws') ? { kind: 'refuse', response: new Response('', { status: 502 }) } : null
  const follower = new FollowProcess(['exact', '--server', proxy.url])
  expect((await follower.printed(1))[0]).toBe('12345678901234567890.10')
  await follower.end()
  await proxy.end()
})

test('consume --follow fails immediately on an unknown topic or partition, invalid flags or an unreachable broker', async () => {
  const ended = async (...args: string[]): Promise<[number, string]> => {
    const follower = new FollowProcess(args)
    return [await follower.exited, follower.err]
  }
  expect(await ended('nowhere')).toEqual([1, expect.stringContaining('Topic "nowhere" does not exist')])
  expect(await ended('parts', '--from', 'soon')).toEqual([1, expect.stringContaining('from')])
  expect(await ended('parts', '--partition', '7')).toEqual([1, expect.stringContaining('Partition 7 does not exist')])
  expect(await ended('parts', '--until', 'latest')).toEqual([
    2,
    expect.stringContaining('--until cannot be used with --follow'),
  ])
  expect(await ended('parts', '--limit', 'x')).toEqual([2, expect.stringContaining('--limit')])
  const elsewhere = await ended('parts', '--server', 'http://127.0.0.1:1')
  expect(elsewhere).toEqual([5, expect.stringContaining('cannot connect to a broker at http://127.0.0.1:')])
})
