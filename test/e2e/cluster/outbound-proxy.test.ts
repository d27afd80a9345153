// Tests brokers whose environment names an HTTP proxy and contains unrelated AWS variables.

import { expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { ClusterProcesses } from '../../support/cluster.ts'

test('S3, JWKS and OTLP requests use the proxy, broker-to-broker traffic bypasses it, and S3 receives only the credentials from the key file', async () => {
  /** The request line and headers of each request that reached the proxy. */
  const heads: string[] = []
  using proxy = Bun.listen({
    hostname: '127.0.0.1',
    port: 0,
    socket: {
      data(socket, bytes) {
        heads.push(bytes.toString('latin1').split('\r\n\r\n')[0])
        socket.end('HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\nconnection: close\r\n\r\n')
      },
    },
  })
  using origin = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response(null, { status: 500 }) })
  const host = `localhost:${origin.port}`
  const url = `http://127.0.0.1:${proxy.port}`
  const variables = { AWS_SESSION_TOKEN: 'unrelated', AWS_REGION: 'eu-north-1', no_proxy: 'other.example' }
  const cluster = new ClusterProcesses([], { ...variables, http_proxy: url, https_proxy: url })
  const [keyFile, jwtFile] = [join(cluster.folder, 'archive.key'), join(cluster.folder, 'issuers.json')]
  writeFileSync(keyFile, 'AWS_ACCESS_KEY_ID=FILE\nAWS_SECRET_ACCESS_KEY=s\n', { mode: 0o600 })
  writeFileSync(
    jwtFile,
    JSON.stringify({ issuers: { corp: { issuer: 'i', audience: 'a', jwks: `https://${host}/` } } }),
  )
  const flags = [
    ...['--archive', 's3://records', '--archive-endpoint', `http://${host}`, '--archive-key-file', keyFile],
    ...['--access', 'open', '--jwt-file', jwtFile, '--otlp-endpoint', `http://${host}`, '--trace-ratio', '1'],
  ]
  const waitForRequest = async (pattern: RegExp): Promise<string> => {
    await pollUntilTrue(Date.now() + 30_000, async () => heads.some((head) => pattern.test(head)))
    return heads.find((head) => pattern.test(head))!
  }
  try {
    for (const id of [1, 2]) await cluster.startBroker(id, flags, undefined, { NARU_ARCHIVE_VIRTUAL_HOST: 'true' })
    await cluster.broker(1).setUp('PUT', '/v1/topics/orders', { config: { archive: 'copy' } })
    // One of the two brokers forwards the request to the group's coordinator.
    for (const id of [1, 2]) await cluster.broker(id).call('PUT', '/v1/groups/g/members/m', { topics: ['orders'] })
    const parts = [{ alg: 'ES256' }, { iss: 'i', aud: 'a' }, {}]
    const token = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
    await fetch(`${cluster.urlOf(1)}/v1/whoami`, { headers: { authorization: `Bearer ${token}` } })
    await waitForRequest(/^CONNECT localhost:/)
    await waitForRequest(/^POST \S+\/v1\/traces /)
    const s3 = await waitForRequest(/^\w+ http:\/\/records\.localhost:/)
    expect(s3).toMatch(/Credential=FILE\/\d+\/eu-north-1\//)
    expect(s3).not.toContain('unrelated')
    expect(heads.filter((head) => /^\w+ \S*127\.0\.0\.1/.test(head))).toEqual([])
  } finally {
    await cluster.end()
  }
})
