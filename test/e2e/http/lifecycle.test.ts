// Tests the startup and shutdown of the executable: only one broker may use a data folder, and a graceful shutdown
// responds to in-flight requests.

import { afterEach, beforeEach, expect, test } from 'bun:test'
import { binaryPath, BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

const SECRET = 'a-payload-nobody-logs'

let scratch: ReturnType<typeof createScratchFolder>
const running: BrokerProcess[] = []

beforeEach(() => {
  scratch = createScratchFolder('life')
})

afterEach(async () => {
  for (const broker of running.splice(0)) await broker.kill()
  scratch.remove()
})

async function start(flags: readonly string[] = []): Promise<BrokerProcess> {
  const broker = await BrokerProcess.start({ data: scratch.folder, flags })
  running.push(broker)
  return broker
}

test('a second broker on the same data folder exits with an error, and the first keeps serving', async () => {
  const first = await start()
  const second = BrokerProcess.spawn({ data: scratch.folder })
  running.push(second)
  const code = await second.exited
  expect(code).not.toBe(0)
  expect(second.output).toContain(scratch.folder)
  expect(second.output).toContain('in use')
  const response = await fetch(`${first.url}/v1/topics/t/records`, { method: 'POST', body: 'still here' })
  expect(response.status).toBe(200)
})

test('a broker exits with code 1 if an environment variable enables the debugger', async () => {
  for (const [name, value] of [
    ['BUN_INSPECT', '127.0.0.1:0'],
    ['BUN_INSPECT_NOTIFY', 'unix:///nowhere'],
    ['BUN_OPTIONS', '--inspect=127.0.0.1:0'],
  ]) {
    const command = [binaryPath(), 'serve', '--data', scratch.folder, '--port', '0']
    const broker = Bun.spawn(command, { env: { ...process.env, [name]: value }, stdout: 'ignore', stderr: 'pipe' })
    expect([name, await broker.exited]).toEqual([name, 1])
    expect(await broker.stderr.text()).toContain(`Unset the environment variable ${name}`)
  }
})

test('a broker keeps serving and shuts down cleanly after the reader of its log output exits', async () => {
  const command = [binaryPath(), 'serve', '--data', scratch.folder, '--port', '0']
  // `grep` reads the log up to the line with the port and then exits, which closes the pipe.
  const script = '"$@" 2> >(grep -m1 listening) & broker=$!; wait $broker; echo "exit $?"'
  const shell = Bun.spawn(['bash', '-c', script, 'bash', ...command], { stdout: 'pipe', stderr: 'ignore' })
  const reader = shell.stdout.getReader()
  const decoder = new TextDecoder()
  const line = decoder.decode((await reader.read()).value)
  const port = Number(/"port":(\d+)/.exec(line)?.[1])
  const url = `http://127.0.0.1:${port}`
  await waitUntil(async () => (await fetch(`${url}/readyz`)).ok)
  expect((await fetch(`${url}/v1/topics/t/records`, { method: 'POST', body: 'kept' })).status).toBe(200)
  const holder = await Bun.file(`${scratch.folder}/lock.holder`).text()
  process.kill(Number(/\d+/.exec(holder)?.[0]), 'SIGTERM')
  expect(decoder.decode((await reader.read()).value)).toBe('exit 0\n')
})

test('listening on a non-loopback address requires an access setting, and open access logs a warning', async () => {
  await expect(start(['--host', '0.0.0.0'])).rejects.toThrow('--admin-key-file')
  expect((await start(['--host', '0.0.0.0', '--access', 'open'])).output).toContain('"event":"open-to-everyone"')
  expect((await start(['--data', `${scratch.folder}/alone`])).output).not.toContain('open-to-everyone')
})

test('a broker restarts on the same data folder after kill -9 and serves its records', async () => {
  const first = await start()
  await first.call('POST', '/v1/topics/t/records', { value: 1 })
  await first.kill()
  const second = await start()
  expect(await second.readValues('t')).toEqual([1])
})

test('on SIGTERM, responds to in-flight requests, retains acknowledged records and exits with code 0', async () => {
  const broker = await start()
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const poll = fetch(`${broker.url}/v1/topics/t/records?from=latest&wait=50s`)
  // Start an upload that sends one record now and another shortly after the signal.
  let finishUpload!: () => void
  const uploadGoesOn = new Promise<void>((resolve) => {
    finishUpload = resolve
  })
  const lines = new ReadableStream<Uint8Array>({
    async start(controller) {
      controller.enqueue(new TextEncoder().encode('"first"\n'))
      await uploadGoesOn
      controller.enqueue(new TextEncoder().encode('"second"\n'))
      controller.close()
    },
  })
  const headers = { 'content-type': 'application/x-ndjson', accept: 'application/x-ndjson' }
  const upload = await fetch(`${broker.url}/v1/topics/u/records`, { method: 'POST', headers, body: lines })
  const replies = upload.body!.getReader()
  // The broker first sends a blank line, so that proxies forward the response. Read on until the first acknowledgement.
  let first = ''
  while (!first.includes('"count":1')) first += new TextDecoder().decode((await replies.read()).value)

  const stopped = broker.stop()
  const polled = await poll
  expect(polled.status).toBe(200)
  expect(((await polled.json()) as { records: unknown[] }).records).toEqual([])
  finishUpload()
  let rest = ''
  for (let read = await replies.read(); !read.done; read = await replies.read())
    rest += new TextDecoder().decode(read.value)
  const last = JSON.parse(rest.trim().split('\n').pop()!) as { done?: boolean; problem?: { outcome: string } }
  expect(last.done === true || last.problem !== undefined).toBe(true)
  expect(await stopped).toBe(0)

  const again = await start()
  expect(await again.readValues('u')).toEqual(last.done === true ? ['first', 'second'] : ['first'])
})

test('on SIGTERM, ends idle uploads promptly and reports how many records were accepted', async () => {
  const broker = await start(['--drain-ms', '30000'])
  const encoder = new TextEncoder()
  const upload = async (topic: string, isTold: boolean): Promise<Response> => {
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(encoder.encode('1\n2\n')),
    })
    const headers = {
      'content-type': 'application/x-ndjson',
      ...(isTold ? { accept: 'application/x-ndjson' } : null),
    }
    return fetch(`${broker.url}/v1/topics/${topic}/records`, { method: 'POST', headers, body })
  }
  const told = await upload('told', true)
  const untold = upload('untold', false)
  await waitUntil(async () => (await broker.readValues('untold')).length === 2)
  // `stop` rejects before the drain timeout ends, so it fails if the broker waits for the uploads.
  const stopped = broker.stop(20_000)
  const partial = { code: 'shutting-down', outcome: 'partial', accepted: 2 }
  expect(JSON.parse((await told.text()).trim().split('\n').pop()!)).toMatchObject({ problem: partial })
  const answer = await untold
  expect([answer.status, await answer.json()]).toMatchObject([503, partial])
  expect(await stopped).toBe(0)
})

test('on SIGTERM, does not wait for a connection with incomplete request headers', async () => {
  const broker = await start(['--drain-ms', '60000'])
  const { promise: closed, resolve } = Promise.withResolvers<void>()
  const handlers = { data: () => {}, close: () => resolve() }
  const socket = await Bun.connect({ hostname: '127.0.0.1', port: broker.port, socket: handlers })
  socket.write('GET /healthz HTTP/1.1\r\nhost: 127.')
  expect((await fetch(`${broker.url}/healthz`)).status).toBe(200)
  expect(await broker.stop(8_000)).toBe(0)
  await closed
})

test('a broker retains every acknowledged record if SIGTERM arrives during concurrent produce requests', async () => {
  const broker = await start()
  await broker.call('PUT', '/v1/topics/t', { partitions: 1 })
  const acked: number[] = []
  let next = 0
  const send = async (): Promise<void> => {
    for (;;) {
      const value = next++
      const response = await fetch(`${broker.url}/v1/topics/t/records`, {
        method: 'POST',
        body: JSON.stringify({ value }),
        headers: { 'content-type': 'application/json' },
      }).catch(() => null)
      if (response === null || response.status !== 200) return
      await response.arrayBuffer()
      acked.push(value)
    }
  }
  const senders = Array.from({ length: 16 }, send)
  while (acked.length < 200) await Bun.sleep(1)
  expect(await broker.stop()).toBe(0)
  await Promise.all(senders)
  const again = await start()
  const stored = new Set(await again.readValues('t'))
  expect(acked.filter((value) => !stored.has(value))).toEqual([])
})

test('a broker does not log record values, keys or header values', async () => {
  const broker = await start()
  const url = `${broker.url}/v1/topics/t/records?key=${SECRET}`
  await fetch(url, { method: 'POST', body: SECRET, headers: { 'naru-header-token': SECRET, authorization: SECRET } })
  await fetch(url, { method: 'POST', body: `{"value": ${SECRET}`, headers: { 'content-type': 'application/json' } })
  await broker.stop()
  expect(broker.output.length).toBeGreaterThan(0)
  expect(broker.output).not.toContain(SECRET)
})
