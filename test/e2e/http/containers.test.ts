// Runs the executable under the conditions of a container: a mounted volume, variables that Kubernetes injects, signals
// during startup and a restricted set of system calls.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { testRequiring } from '../../support/requirements.ts'

let scratch: ReturnType<typeof createScratchFolder>
let data: string
const running: BrokerProcess[] = []

beforeEach(() => {
  scratch = createScratchFolder('container')
  data = join(scratch.folder, 'data')
})

afterEach(async () => {
  for (const broker of running.splice(0)) await broker.kill()
  scratch.remove()
})

function spawn(options: Partial<Parameters<typeof BrokerProcess.spawn>[0]>): BrokerProcess {
  const broker = BrokerProcess.spawn({ data, ...options })
  running.push(broker)
  return broker
}

function writeScratchFile(name: string, text: string, mode = 0o600): string {
  const path = join(scratch.folder, name)
  writeFileSync(path, text, { mode })
  return path
}

function waitForLog(broker: BrokerProcess, text: string): Promise<void> {
  return pollUntilTrue(Date.now() + 30_000, async () => broker.output.includes(text))
}

test('a broker starts on a new volume that contains lost+found', async () => {
  mkdirSync(join(data, 'lost+found'), { recursive: true })
  const broker = spawn({})
  await broker.ready()
  await broker.call('POST', '/v1/topics/t/records', [{ value: 1 }])
  expect(await broker.call('GET', '/v1/topics/t/records')).toMatchObject({ records: [{ value: 1 }] })
  expect(readdirSync(data)).toContain('lost+found')
})

test('a broker ignores the NARU_PORT variable that Kubernetes sets for a Service named naru', async () => {
  const config = writeScratchFile('config.json', '{"port":0}')
  const binary = writeScratchFile(
    'naru',
    `#!/bin/sh\nexec '${binaryPath()}' serve --data '${data}' --config '${config}'\n`,
    0o755,
  )
  const broker = spawn({ binary, environment: { NARU_PORT: 'tcp://10.0.0.1:7070' } })
  await broker.ready()
  const { settings } = await broker.call<{ settings: { name: string; source: string }[] }>('GET', '/v1/settings')
  expect(settings.find(({ name }) => name === 'port')?.source).toBe('file')
})

test('a broker that waits to join reloads its secret on SIGHUP and exits with code 0 on SIGTERM', async () => {
  const secret = writeScratchFile('secret', 'the-first-cluster-secret')
  const broker = spawn({ flags: ['--cluster-secret-file', secret, '--join', `127.0.0.1:${findFreePort()}`] })
  await waitForLog(broker, 'join-waiting')
  writeScratchFile('secret', 'the-second-cluster-secret')
  process.kill(broker.pid, 'SIGHUP')
  await waitForLog(broker, 'cluster-secret-reloaded')
  expect(await broker.stop()).toBe(0)
})

test('a broker that is still starting tells an EventSource to reconnect, sends CORS headers and responds to HEAD health checks', async () => {
  const origin = 'https://app.example'
  const secret = writeScratchFile('secret', 'the-first-cluster-secret')
  const port = findFreePort()
  const joining = ['--cluster-secret-file', secret, '--join', `127.0.0.1:${findFreePort()}`]
  await waitForLog(spawn({ flags: [...joining, '--port', String(port), '--allow-origins', origin] }), 'join-waiting')
  const url = `http://127.0.0.1:${port}/v1/topics/t/records`
  const stream = await fetch(url, { headers: { origin, accept: 'text/event-stream' } })
  expect(stream.headers.get('content-type')).toBe('text/event-stream')
  expect(await stream.text()).toMatch(/^retry: \d+\n\nevent: problem\ndata: .*"loading".*\n\n$/)
  const preflight = await fetch(url, {
    method: 'OPTIONS',
    headers: { origin, 'access-control-request-method': 'POST' },
  })
  const responses = [stream, preflight, await fetch(url, { headers: { origin } })]
  expect(responses.map(({ status }) => status)).toEqual([200, 204, 503])
  for (const { headers } of responses) expect(headers.get('access-control-allow-origin')).toBe(origin)
  const foreign = await fetch(url, { headers: { origin: 'https://other.example' } })
  expect(foreign.headers.has('access-control-allow-origin')).toBe(false)
  expect((await fetch(`http://127.0.0.1:${port}/healthz`, { method: 'HEAD' })).status).toBe(200)
})

testRequiring('strace')('a broker without statx reopens the files that it closed to save descriptors', async () => {
  const withoutStatx = 'strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=statx -e inject=statx:error=ENOSYS'
  const binary = writeScratchFile(
    'naru',
    `#!/bin/sh\nulimit -n 256\nexec ${withoutStatx} '${binaryPath()}' "$@"\n`,
    0o755,
  )
  const broker = spawn({ binary })
  await broker.ready()
  await broker.call('PUT', '/v1/topics/t', { partitions: 150 })
  const records = Array.from({ length: 1_000 }, (_, i) => ({ key: `k${i}`, value: i }))
  for (let round = 0; round < 2; round++) await broker.call('POST', '/v1/topics/t/records', records)
  expect(await broker.stop()).toBe(0)
  expect(broker.output).not.toContain('log-damaged')
})

testRequiring('bwrap')(
  'a broker in a 256 MiB cgroup shrinks its memory pools and still accepts a large request',
  async () => {
    const MIB = 1024 * 1024
    const limit = writeScratchFile('limit', `${256 * MIB}\n`)
    const files = ['memory.max', 'memory/memory.limit_in_bytes'].map(
      (name) => `--ro-bind '${limit}' /sys/fs/cgroup/${name}`,
    )
    const sandbox = `bwrap --die-with-parent --dev-bind / / --tmpfs /sys/fs/cgroup ${files.join(' ')}`
    const broker = spawn({
      binary: writeScratchFile('naru', `#!/bin/sh\nexec ${sandbox} '${binaryPath()}' "$@"\n`, 0o755),
    })
    await broker.ready()
    const page = await (await fetch(`${broker.url}/metrics`)).text()
    const pools = [...page.matchAll(/^naru_budget_limit_bytes\{pool="(?:answers|bodies|small-bodies|push)"\} (\d+)$/gm)]
    expect(pools.reduce((sum, [, bytes]) => sum + Number(bytes), 0)).toBe(63 * MIB)
    expect(await broker.call('GET', '/v1/limits')).toMatchObject({
      answerBytesMax: 22 * MIB,
      produceBytesMax: 19 * MIB,
    })
    await broker.call(
      'POST',
      '/v1/topics/t/records',
      Array.from({ length: 150 }, () => ({ value: 'x'.repeat(100_000) })),
    )
  },
)
