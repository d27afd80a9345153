// Tests every kind of request that may keep its connection silent. Once the response is complete, the normal idle
// timeout must apply again and close the connection, unless it is a trusted proxy's. All cases run concurrently.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { connect } from 'node:net'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'

/** Deadline for the broker to close an idle connection. Its idle timeout is 32 s. */
const CLOSED_WITHIN_MS = 50_000

const { folder, remove } = createScratchFolder('idle-connections')
let broker: BrokerProcess
/** Linux routes all of 127.0.0.0/8 to the loopback interface. */
const PROXY_ADDRESS = '127.0.0.2'

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: folder, flags: ['--trusted-proxies', PROXY_ADDRESS] })
  for (const topic of ['t', 'gone']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  await broker.call('POST', '/v1/topics/t/records', { value: 'one' })
  for (const member of ['polls', 'beats']) {
    await broker.call('PUT', `/v1/groups/${member}/members/m`, { topics: ['gone'] })
    await broker.call('POST', `/v1/groups/${member}/members/m/poll`)
  }
})

afterAll(async () => {
  await broker.kill()
  remove()
})

const CHUNKED_BODY = '3\r\n"a"\r\n0\r\n\r\n'
const ACCEPT_NDJSON_HEADER = 'accept: application/x-ndjson'
const CHUNKED = 'transfer-encoding: chunked'
/** Requests that wait or stream and then finish without further client action. */
const REQUESTS: Readonly<Record<string, { head: readonly string[]; body?: string }>> = {
  'a request that does not wait': { head: ['GET /v1/limits HTTP/1.1'] },
  'a long poll': { head: ['GET /v1/topics/t/partitions/0/records?from=latest&wait=100ms HTTP/1.1'] },
  'a poll of a member': { head: ['POST /v1/groups/polls/members/m/poll?wait=100ms HTTP/1.1'] },
  'a heartbeat that waits': { head: ['POST /v1/groups/beats/members/m/heartbeat?wait=100ms HTTP/1.1'] },
  'an answer that follows': {
    head: ['GET /v1/topics/t/records?from=-1&follow=true&limit=1 HTTP/1.1', ACCEPT_NDJSON_HEADER],
  },
  'a stream of events': { head: ['GET /v1/topics/gone/records/stream HTTP/1.1'] },
  'an upload': { head: ['POST /v1/topics/t/records?split=lines HTTP/1.1', CHUNKED], body: CHUNKED_BODY },
  'an upload told by lines': {
    head: ['POST /v1/topics/t/records?split=lines HTTP/1.1', CHUNKED, ACCEPT_NDJSON_HEADER],
    body: CHUNKED_BODY,
  },
}

function buildRawRequest(name: string): string {
  const { head, body = '' } = REQUESTS[name]
  return `${[...head, `host: 127.0.0.1:${broker.port}`].join('\r\n')}\r\n\r\n${body}`
}

/** Returns true if the HTTP response is complete: it ends with the last chunk, or its body matches Content-Length. */
function isResponseComplete(answer: string): boolean {
  if (/\r\ntransfer-encoding: chunked\r\n/i.test(answer)) return answer.endsWith('\r\n0\r\n\r\n')
  const length = Number(/\r\ncontent-length: (\d+)\r\n/i.exec(answer)?.[1] ?? Number.NaN)
  return answer.length - answer.indexOf('\r\n\r\n') - 4 === length
}

test('a broker closes an idle connection after its long poll or streaming request has finished', async () => {
  // These connections become idle first, so they would also be closed first. A member has only one poll at a time.
  const proxied = Object.keys(REQUESTS)
    .filter((name) => !/member|heartbeat/.test(name))
    .map((name) => {
      const socket = connect({ host: '127.0.0.1', port: broker.port, localAddress: PROXY_ADDRESS }).resume()
      socket.write(buildRawRequest(name))
      return socket
    })
  await pollUntilTrue(Date.now() + 10_000, async () => proxied.every(({ bytesRead }) => bytesRead > 0))
  const answers = new Map<string, string>()
  const closed = new Set<string>()
  for (const name of Object.keys(REQUESTS)) {
    const socket = await Bun.connect({
      hostname: '127.0.0.1',
      port: broker.port,
      socket: {
        data: (_, bytes) => void answers.set(name, (answers.get(name) ?? '') + bytes.toString('latin1')),
        close: () => void closed.add(name),
        error: () => {},
      },
    })
    socket.write(buildRawRequest(name))
  }
  await pollUntilTrue(
    Date.now() + 10_000,
    async () => answers.get('a stream of events')?.includes('event: position') === true,
  )
  await broker.call('DELETE', '/v1/topics/gone')
  const names = Object.keys(REQUESTS)
  await pollUntilTrue(Date.now() + 10_000, async () =>
    names.every((name) => isResponseComplete(answers.get(name) ?? '')),
  )
  expect([...answers.values()].filter((answer) => !answer.startsWith('HTTP/1.1 200'))).toEqual([])
  await pollUntilTrue(Date.now() + CLOSED_WITHIN_MS, async () => closed.size === names.length, 100).catch(() => {})
  expect(names.filter((name) => !closed.has(name))).toEqual([])
  await broker.call('GET', '/v1/limits')
  expect(proxied.map(({ readyState }) => readyState)).toEqual(proxied.map(() => 'open'))
  for (const socket of proxied) socket.destroy()
})
