// Tests which credentials the S3 archive sends, against a server that stands in for S3 and STS.

import { afterAll, beforeEach, expect, spyOn, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { AwsCredentialProvider } from '../../../src/edge/host/archive/aws-credentials.ts'
import { signS3Request } from '../../../src/edge/host/archive/aws-signature.ts'
import { S3Archive } from '../../../src/edge/host/archive/s3-archive.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

const { folder, remove } = createScratchFolder('aws-credentials')
const tokenFile = join(folder, 'token')
const ROLE = { AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile, AWS_ROLE_ARN: 'arn:aws:iam::1:role/naru' }
let sessionMs = 0
let stsStatus = 200
let stsCalls = 0
let expiredCount = 0
/** The access key id, region and session token of the last S3 request. */
let sent: (string | null)[] = []

const server = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  async fetch(request) {
    if (request.method !== 'POST') {
      const [, id, region] = /Credential=(\w+)\/\d+\/([^/]+)/.exec(request.headers.get('authorization')!)!
      sent = [id, region, request.headers.get('x-amz-security-token')]
      if (expiredCount-- > 0) return new Response('<Error><Code>ExpiredToken</Code></Error>', { status: 400 })
      return new Response(null, { status: 204 })
    }
    stsCalls++
    const error = '<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>No</Message></Error></ErrorResponse>'
    if (stsStatus !== 200) return new Response(error, { status: stsStatus })
    const token = new URLSearchParams(await request.text()).get('WebIdentityToken')
    return new Response(`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
      <AssumeRoleWithWebIdentityResult><Credentials>
        <AccessKeyId>ASIA</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>for-${token}</SessionToken>
        <Expiration>${new Date(Date.now() + sessionMs).toISOString()}</Expiration>
      </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
  },
})
beforeEach(() => {
  stsStatus = 200
  stsCalls = 0
  writeFileSync(tokenFile, 'first\n')
})
afterAll(async () => {
  await server.stop(true)
  remove()
})

function open(environment: Record<string, string>, archiveKeyFile = ''): () => Promise<(string | null)[]> {
  const settings = { archive: 's3://records', archiveEndpoint: '', archiveRegion: '', archiveKeyFile }
  const archive = new S3Archive(settings, { AWS_ENDPOINT_URL: server.url.href, ...environment })
  return () => archive.remove('object').then(() => sent)
}

test('an access key in the environment takes precedence over a web identity', async () => {
  const key = { AWS_ACCESS_KEY_ID: 'ENV', AWS_SECRET_ACCESS_KEY: 's', AWS_SESSION_TOKEN: 't' }
  expect(await open({ ...ROLE, ...key, AWS_DEFAULT_REGION: 'eu-west-1' })()).toEqual(['ENV', 'eu-west-1', 't'])
})

test('a change to the credentials file applies to the next request, and the previous credentials stay in use if the file is incomplete', async () => {
  const keyFile = join(folder, 'key')
  const send = open({ ...ROLE, AWS_SESSION_TOKEN: 'unrelated' }, keyFile)
  for (const [content, id] of [
    ['AWS_ACCESS_KEY_ID=ONE\nAWS_SECRET_ACCESS_KEY=s', 'ONE'],
    ['', 'ONE'],
    ["export AWS_ACCESS_KEY_ID='TWO'\r\nexport AWS_SECRET_ACCESS_KEY='s'\r\n", 'TWO'],
  ]) {
    writeFileSync(keyFile, content, { mode: 0o600 })
    expect(await send()).toEqual([id, 'us-east-1', null])
  }
})

test('concurrent and later requests share one web identity session', async () => {
  sessionMs = 3_600_000
  const send = open(ROLE)
  await Promise.all([send(), send()])
  expect([await send(), stsCalls]).toEqual([['ASIA', 'us-east-1', 'for-first'], 1])
})

test('a web identity session is renewed with the current token shortly before it expires, and stays in use while STS fails', async () => {
  sessionMs = 240_000
  const send = open(ROLE)
  await send()
  writeFileSync(tokenFile, 'second')
  using now = spyOn(performance, 'now').mockReturnValue(1e9)
  expect((await send())[2]).toBe('for-second')
  stsStatus = 503
  now.mockReturnValue(2e9)
  expect([(await send())[2], stsCalls]).toEqual(['for-second', 3])
})

test('a request is repeated once with a new session if S3 reports an expired one, but not with a fixed key', async () => {
  using _ = spyOn(Bun, 'sleep').mockResolvedValue()
  sessionMs = 3_600_000
  const send = open(ROLE)
  expiredCount = 1
  expect([await send(), stsCalls]).toEqual([['ASIA', 'us-east-1', 'for-first'], 2])
  expiredCount = 3
  await expect(send()).rejects.toMatchObject({ code: 'refused' })
  const key = { AWS_ACCESS_KEY_ID: 'ENV', AWS_SECRET_ACCESS_KEY: 's' }
  await expect(open({ ...ROLE, ...key })()).rejects.toMatchObject({ code: 'refused' })
})

test('reports missing credentials and a token that STS rejects', async () => {
  stsStatus = 400
  const failures = await Promise.all(
    [{}, ROLE].map((environment) => open(environment)().catch((error: Error) => error)),
  )
  expect(failures).toMatchObject([
    { code: 'refused', message: expect.stringContaining('no S3 credentials') },
    { code: 'refused', message: expect.stringContaining('InvalidIdentityToken') },
  ])
})

test("request signatures equal those of Bun's S3 client", async () => {
  const requests: Request[] = []
  using recorder = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch(request) {
      requests.push(new Request(request.url, { method: request.method, headers: request.headers }))
      return new Response('<ListBucketResult></ListBucketResult>')
    },
  })
  const credentials = { accessKeyId: 'AKID', secretAccessKey: 'se/cr+et', sessionToken: 'to/ken=' }
  const client = new Bun.S3Client({
    ...credentials,
    bucket: 'records',
    region: 'eu-west-1',
    endpoint: recorder.url.href,
  })
  await client.file('a (1)/b*!.log').text()
  await client.list({ prefix: 'a (1)/', startAfter: 'a/b', maxKeys: 5, continuationToken: '1+/=' })
  expect(requests.length).toBe(2)
  for (const { method, url, headers } of requests) {
    const time = headers.get('x-amz-date')!.replace(/(....)(..)(..T..)(..)/, '$1-$2-$3:$4:')
    const signed = await signS3Request(method, new URL(url), 'eu-west-1', credentials, Date.parse(time))
    expect(signed['authorization']).toBe(headers.get('authorization')!)
  }
})

const profile = (name: string, id: string, more = '') =>
  `[${name}]\naws_access_key_id = ${id}\naws_secret_access_key = s\n${more}`

test.each([
  ['no profile', 'aws_access_key_id=ONE\naws_secret_access_key=s\naws_session_token=t', 'ONE', 't'],
  [
    'one profile, a byte order mark and CRLF',
    `\ufeff${profile('backup', 'ONE').replaceAll('\n', '\r\n')}`,
    'ONE',
    null,
  ],
  [
    'a default profile among others',
    profile('default', 'ONE') + profile('b', 'TWO', 'aws_session_token = t'),
    'ONE',
    null,
  ],
  [
    'colons and comments',
    '[default] ; a [note]\naws_access_key_id: ONE # old\r\naws_secret_access_key : s\naws_session_token = t#;1 ; new',
    'ONE',
    't#;1',
  ],
  ['only a region in the default profile', `[default]\nregion = x\n${profile('prod', 'ONE')}`, 'ONE', null],
  [
    'both spellings',
    'AWS_ACCESS_KEY_ID=ONE\nAWS_SECRET_ACCESS_KEY=s\naws_access_key_id=TWO\naws_session_token=t',
    'ONE',
    null,
  ],
  ['mixed spellings', 'AWS_ACCESS_KEY_ID=ONE\naws_secret_access_key=s', 'ONE', null],
  ['upper-case names too', `AWS_ACCESS_KEY_ID=ONE\nAWS_SECRET_ACCESS_KEY=s\n${profile('default', 'TWO')}`, 'ONE', null],
])('a key file in the syntax of AWS with %s gives one set of credentials', async (_, content, id, token) => {
  const keyFile = join(folder, 'profiles')
  writeFileSync(keyFile, content, { mode: 0o600 })
  expect(await open({}, keyFile)()).toEqual([id, 'us-east-1', token])
})

test('a key file with several profiles and no default one is refused', async () => {
  const keyFile = join(folder, 'profiles')
  writeFileSync(keyFile, profile('a', 'ONE') + profile('b', 'TWO'), { mode: 0o600 })
  await expect(open({}, keyFile)()).rejects.toThrow('one must be named default')
})

test('a key file gives the values of one profile or a refusal, in every order and spelling', async () => {
  const keyFile = join(folder, 'profiles')
  const spellings = (text: string) => [text, text.replace(/aws_\w+/g, (name) => name.toUpperCase())]
  for (const [first, expected] of [
    [profile('default', 'ONE'), /^ONE,us-east-1,$/],
    [profile('default', 'ONE') + profile('profile default', 'THREE'), /^ONE,us-east-1,$/],
    [profile('test', 'ONE'), /one must be named default/],
    ['[default]\nrole_arn = r\nsource_profile = prod\n', /default profile uses role_arn/],
    ['[profile default]\nrole_arn = r\n', /default profile uses role_arn/],
    ['[default]\naws_access_key_id = ONE\n', /must set AWS_ACCESS_KEY_ID and/],
  ])
    for (const a of spellings(first))
      for (const b of spellings(profile('prod', 'TWO', 'aws_session_token = t\n')))
        for (const content of [a + b, b + a]) {
          writeFileSync(keyFile, content, { mode: 0o600 })
          expect(await open({}, keyFile)().then(String, String)).toMatch(expected)
        }
})

// The provider is never asked for credentials, so it contacts nothing.
test.each([
  [undefined, {}, false],
  [false, {}, false],
  [true, {}, true],
  [false, { AWS_ROLE_ARN: 'role' }, false],
])('a role is selected only if it is fully configured (%p, %j)', (archiveInstanceRole, environment, expected) => {
  const provider = new AwsCredentialProvider(
    { archiveKeyFile: '', archiveInstanceRole },
    'us-east-1',
    environment,
    null,
  )
  expect(provider.isRenewable).toBe(expected)
})

test('a missing key file is final, and an outage of STS is not', async () => {
  await expect(open(ROLE, join(folder, 'absent'))()).rejects.toMatchObject({
    code: 'refused',
    message: expect.stringContaining('ENOENT'),
  })
  stsStatus = 503
  await expect(open(ROLE)()).rejects.toMatchObject({ code: 'unavailable' })
})
