// Tests what each kind of credential proves, owns and may do.

import { expect, test } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import {
  type AuthenticatedCaller,
  describePresentedKey,
  generateApiKey,
  parseApiKey,
  QuotaRegistry,
} from '../../../src/edge/auth/index.ts'
import { parseTokenIdentity } from '../../../src/edge/auth/identity.ts'
import { encodeTicket, parseUnverifiedTicket } from '../../../src/edge/auth/ticket.ts'
import type { Problem } from '../../../src/edge/wire/index.ts'
import { AccessRig, createIssuer, nameOf, READ_WRITE, SCOPE } from './access-rig.ts'

const issuer = await createIssuer()
const TARGET = { method: 'GET', target: '/v1/topics' }
const basic = (text: string): string => `Basic ${btoa(text)}`
const rightsOf = (caller: AuthenticatedCaller): string =>
  ['t', 'u', 'v']
    .flatMap((topic) =>
      (['read', 'write'] as const)
        .filter((action) => caller.mayOnTopic(action, topic))
        .map((action) => `${action} ${topic}`),
    )
    .join()

async function createCallers(rig: AccessRig): Promise<AuthenticatedCaller[]> {
  const ofKeys = [rig.putKey(), rig.putKey(), rig.adminKey].map((key) => rig.caller(key))
  return [
    ...ofKeys,
    await rig.tokenCaller(issuer.sign()),
    await rig.tokenCaller(issuer.sign({ sub: 'ben' })),
    rig.caller(),
  ]
}

test.each([true, false])(
  'receipts and producer ids work only for their owner, unless access is open (cluster: %p)',
  async (isClustered) => {
    const rig = new AccessRig({ tokens: issuer.open(), isClustered })
    const callers = await createCallers(rig)
    const ticket = rig.ticket(callers[0], SCOPE)
    for (const mode of ['required', 'open'] as const) {
      rig.change({ mode })
      for (const owner of callers)
        for (const user of [...callers, ticket]) {
          // Below level 6, a standalone broker derived the proofs of tokens from its admin key, and those stay valid.
          if (!isClustered && owner.principal === 'key:admin-file' && user.principal.startsWith('jwt:')) continue
          const isOwner = user === owner || (mode === 'open' && user !== ticket)
          expect(user.verifyProof('lease', owner.proofOf('lease'))).toBe(isOwner)
          expect(user.producerRefusal(7, owner.producerEpochOf(7))).toBe(isOwner ? null : 'foreign-producer')
        }
    }
  },
)

test('a proof is valid for one subject, and an epoch for one producer and a thousand increments', () => {
  const rig = new AccessRig()
  const caller = rig.caller(rig.putKey())
  const epoch = caller.producerEpochOf(7)
  expect([caller.proofOf('a').length, caller.verifyProof('b', caller.proofOf('a'))]).toEqual([8, false])
  expect([-1, 0, 1_000, 1_001].filter((step) => caller.producerRefusal(7, epoch + step) === null)).toEqual([0, 1_000])
  expect(caller.producerRefusal(8, epoch)).toBe('foreign-producer')
})

test('what an old secret has issued is valid until its overlap ends, and its proofs do not derive from the secret', () => {
  const rig = new AccessRig()
  const old = rig.putKey()
  const { id, hash } = parseApiKey(old)!
  const guessed = rig.caller(old).proofOf('lease')
  rig.putKey({ secrets: [{ hash, until: null, proofKey: 'first' }] }, old)
  const before = rig.caller(old)
  const [proof, epoch, ticket] = [before.proofOf('lease'), before.producerEpochOf(1), rig.ticket(before).identity]
  const next = generateApiKey(randomFillSync, id)
  const after = rig.caller(
    rig.putKey(
      {
        secrets: [
          { ...parseApiKey(next)!, until: null },
          { hash, until: 1_000, proofKey: 'first' },
        ],
      },
      next,
    ),
  )
  const check = () => [
    after.verifyProof('lease', proof),
    after.producerRefusal(1, epoch),
    nameOf(rig.gate.authenticateTicket(ticket)),
  ]
  expect([after.verifyProof('lease', guessed), ...check()]).toEqual([false, true, null, `key:${id}`])
  rig.clock.pass(1_000)
  expect(check()).toEqual([false, 'foreign-producer', 'token-invalid'])
})

test('a member has an owner only if the cluster tells its clients apart', () => {
  const rig = new AccessRig()
  const caller = rig.caller(rig.putKey())
  expect([caller.memberOwner(), rig.caller().memberOwner()]).toEqual([{ by: caller.principal }, {}])
  rig.change({ mode: 'open' })
  expect(caller.memberOwner()).toEqual({})
})

test('a ticket allows what both it and its issuer allow, until it expires', async () => {
  const rig = new AccessRig({ tokens: issuer.open() })
  const callers = await createCallers(rig)
  const tickets = callers.map((caller) => rig.ticket(caller))
  expect(tickets.map(nameOf)).toEqual(callers.map(nameOf))
  expect(tickets.map(rightsOf)).toEqual(['read t', 'read t', 'read t,read u', 'read t', 'read t', ''])
  expect(rightsOf(rig.ticket(callers[0], { ...SCOPE, actions: ['write'] }))).toBe('write t')
  rig.change({ mode: 'open' })
  expect(rightsOf(tickets[0])).toBe('read t,read u')
  rig.clock.pass(60_000)
  for (const { identity } of tickets) expect(nameOf(rig.gate.authenticateTicket(identity))).toBe('token-expired')
})

test.each([{}, { isClustered: false }, { isClustered: false, hasAdminKey: false }])(
  'a ticket without the signature of its issuer is invalid, with %j',
  async (options) => {
    const rig = new AccessRig({ tokens: issuer.open(), ...options })
    const callers = [rig.caller(rig.putKey()), await rig.tokenCaller(issuer.sign())]
    expect(callers.map((caller) => rightsOf(rig.ticket(caller)))).toEqual(['read t', 'read t'])
    for (const identity of [...callers.map((one) => one.identity), 'key:admin-file', 'key:abcdefghijkl']) {
      const text = encodeTicket({ identity, topics: ['t'], expiresAt: 1_000, scope: null }, '')
      for (const given of [text, text.slice(0, -1), 'nonsense'])
        expect(nameOf(rig.gate.authenticateTicket(given))).toBe('token-invalid')
    }
  },
)

test('malformed tickets and identities are not parsed', () => {
  const tickets = [
    ['nt3', ['a', 1, SCOPE]],
    ['nt1', [1, 1]],
    ['nt1', ['a', 'never']],
    ['nt1', 7],
    ['nt2', ['a', 1, { ...SCOPE, actions: ['delete'] }]],
  ] as const
  for (const [version, fields] of tickets)
    expect(parseUnverifiedTicket(`${version}.${btoa(JSON.stringify(fields))}.x`)).toBeNull()
  const valid: unknown[] = ['jwt:a/b', 1, Array(256).fill('role'), []]
  expect(parseTokenIdentity(JSON.stringify(valid))).not.toBeNull()
  for (const [at, value] of [
    [0, 'key:admin-file'],
    [0, 1],
    [1, 'never'],
    [2, ['role', 1]],
    [2, 'role'],
    [2, Array(257).fill('role')],
    [3, [{}]],
  ] as const)
    expect(parseTokenIdentity(JSON.stringify(valid.with(at, value)))).toBeNull()
  expect(parseTokenIdentity('[')).toBeNull()
})

test('a scoped ticket limits filters, names its user, and has its own idempotency keys', () => {
  const rig = new AccessRig()
  const caller = rig.caller(rig.putKey())
  const ticket = rig.ticket(caller, SCOPE)
  const [none, own, other] = [
    { keys: null, tags: null },
    { keys: new Set(['k']), tags: new Set(['a']) },
    new Set(['k', 'a']),
  ]
  expect([ticket.restrictFilter(none), ticket.restrictFilter(own), caller.restrictFilter(own)]).toEqual([own, own, own])
  expect(rig.ticket(caller, { ...SCOPE, ...none }).restrictFilter(own)).toEqual(own)
  for (const field of ['keys', 'tags'])
    expect(ticket.restrictFilter({ ...own, [field]: other })).toMatchObject({
      code: 'not-allowed',
      numbers: { action: 'read' },
    })
  expect([caller.writerName, ticket.writerName]).toEqual([caller.principal, `${caller.principal}#ann`])
  const others = [{ subject: 'ben' }, { keys: null }, { tags: null }].map((change) =>
    rig.ticket(caller, { ...SCOPE, ...change }),
  )
  expect(new Set([caller, ticket, ...others].map((one) => one.idempotencyScope)).size).toBe(5)
  expect([rig.caller().idempotencyScope, caller.idempotencyScope]).toEqual(['', caller.principal])
})

test('a cursor may name only topics that the caller may describe, or deleted ones', () => {
  const rig = new AccessRig()
  const image = { topicById: (id: string) => (id === 'gone' ? null : { id, name: id.toLowerCase() }) }
  const refusalOf = (...ids: (string | null)[]) =>
    rig.caller(rig.putKey()).positionsRefusal(ids.map((topicId) => ({ topicId })) as never, image as never)
  expect(refusalOf(null, 'gone', 'T')).toBeNull()
  expect(refusalOf('T', 'U')?.numbers.resource).toEqual({ topic: 'U' })
})

test('a forwarded request has the rights of its caller, for that request only', async () => {
  const rig = new AccessRig({ tokens: issuer.open() }).change({ anonymous: READ_WRITE })
  const callers = await createCallers(rig)
  for (const caller of [...callers, rig.ticket(callers[0]), rig.ticket(callers[3], SCOPE)]) {
    const mark = rig.gate.signForwarded(caller, TARGET)
    const forwarded = rig.gate.authenticateForwarded(mark, TARGET) as AuthenticatedCaller
    expect([nameOf(forwarded), rightsOf(forwarded), forwarded.ticket]).toEqual([
      nameOf(caller),
      rightsOf(caller),
      caller.ticket,
    ])
    expect(nameOf(rig.gate.authenticateForwarded(mark, { ...TARGET, method: 'DELETE' }))).toBe('not-allowed')
    expect(nameOf(new AccessRig({ isClustered: false }).gate.authenticateForwarded(mark, TARGET))).toBe('not-allowed')
  }
  expect(new AccessRig().gate.callerForIdentity(callers[3].identity).permissions.ended?.code).toBe('token-invalid')
  const expiring = rig.gate.callerForIdentity(rig.caller(rig.putKey({ expiresAt: 1_000 })).identity)
  rig.clock.pass(1_000)
  expect([rightsOf(expiring), expiring.permissions.ended?.status]).toEqual(['', 401])
  expect(nameOf(rig.gate.authenticateForwarded('true', TARGET))).toBe('not-allowed')
})

test.each<[string, Parameters<typeof issuer.configure>]>([
  ['audience', [{ audience: 'other' }]],
  ['issuer', [{ issuer: 'other' }]],
  ['name', [{}, 'other']],
  ['key', [{}, 'corp', '{"keys":[]}']],
  ['source of keys', [{ jwks: 'http://127.0.0.1:1/keys' }]],
])('a token ends when its issuer gets another %s', async (_, change) => {
  const tokens = issuer.open()
  const rig = new AccessRig({ tokens })
  const caller = await rig.tokenCaller(issuer.sign())
  let rights = rightsOf(caller)
  rig.gate.watch(caller, () => (rights = rightsOf(caller)))
  issuer.configure(...change)
  tokens.renew()
  tokens.onKeysChanged()
  expect([rights, caller.permissions.ended?.code]).toEqual(['', 'token-invalid'])
})

test('a token ends 30 seconds after its expiry, and a rejection names the claim at fault', async () => {
  const rig = new AccessRig({ tokens: issuer.open({ roles: 'realm.roles' }) })
  const caller = await rig.tokenCaller(issuer.sign({ realm: { roles: ['app'] } }))
  for (const realm of [null, 'app', {}])
    expect(rightsOf(await rig.tokenCaller(issuer.sign({ realm, exp: 86_430 })))).toBe('')
  const faults = {
    'trusted issuer': { iss: 'x' },
    'aud claim': { aud: 'x' },
    'nbf claim': { nbf: 99 },
    'too long': { sub: 'x'.repeat(999) },
    'one day': { exp: 86_431 },
  }
  for (const [text, claims] of Object.entries(faults))
    expect(
      ((await rig.gate.authenticateWithRefresh(`Bearer ${await issuer.sign(claims)}`)) as Problem).detail,
    ).toContain(text)
  expect(nameOf(await rig.gate.authenticateWithRefresh('Bearer a.b.c'))).toBe('token-invalid')
  rig.clock.pass(629_999)
  expect(rightsOf(caller)).toBe('read t,write t')
  rig.clock.pass(1)
  expect(caller.permissions.ended?.code).toBe('token-expired')
})

test('keys from a URL are fetched at a limited rate, and outlast an outage for a day', async () => {
  let [response, fetchCount] = [(): Response => new Response('{"keys":[]}'), 0]
  using server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => (fetchCount++, response()) })
  const warnings: unknown[] = []
  const tokens = issuer.open({ jwks: server.url.href }, (_, fields) => warnings.push(fields))
  let changeCount = 0
  tokens.onKeysChanged = () => changeCount++
  const verifyAt = async (ms: number): Promise<string> =>
    nameOf((await tokens.verify(await issuer.sign({ exp: 1_600 + ms / 1_000 }), 1e6 + ms)) as never)
  expect(await verifyAt(0)).toBe('token-invalid')
  response = () => new Response(issuer.keySet)
  expect([await verifyAt(4_999), await verifyAt(5_000), await verifyAt(605_000), fetchCount]).toEqual([
    'token-invalid',
    'jwt:corp/ann',
    'jwt:corp/ann',
    2,
  ])
  response = () => new Response(issuer.keySet, { status: 302, headers: { location: '/other' } })
  expect([await verifyAt(86_405_000), await verifyAt(86_405_001), await verifyAt(86_405_001)]).toEqual([
    'jwt:corp/ann',
    'issuer-unreachable',
    'issuer-unreachable',
  ])
  response = () => new Response(issuer.keySet.padEnd(2 ** 20 + 1))
  expect(await verifyAt(86_406_000)).toBe('issuer-unreachable')
  response = () => new Response(issuer.keySet.padEnd(2 ** 20))
  expect([await verifyAt(86_407_000), changeCount]).toEqual(['jwt:corp/ann', 1])
  expect(warnings).toMatchObject([/302/, /larger/].map((why) => ({ issuer: 'corp', why: expect.stringMatching(why) })))
})

test('the issuer file takes keys only over TLS, from this machine or from a valid file', () => {
  for (const jwks of ['https://id.example/k', 'http://localhost/k', 'http://[::1]:1/k'])
    expect(() => issuer.open({ jwks })).not.toThrow()
  for (const jwks of ['http://localhost.example/k', 'http://id.example/https://', 'ftp://x/http://localhost/'])
    expect(() => issuer.open({ jwks })).toThrow('must use https')
  const tokens = issuer.open()
  for (const [name, keys, error] of [
    ['a/b', undefined, '/issuers'],
    ['corp', '{}', 'not a JSON Web Key Set'],
    ['corp', '{', 'not valid JSON'],
  ]) {
    issuer.configure({}, name, keys)
    expect(() => tokens.renew()).toThrow(error)
  }
})

test('a key is accepted as a Basic password or user, and a misplaced credential is explained', async () => {
  const rig = new AccessRig({ tokens: issuer.open() })
  const key = rig.putKey()
  const ticket = rig.ticket(rig.caller(key)).identity
  for (const header of [basic(`user:${key}`), basic(`${key}:`)])
    expect(nameOf(await rig.gate.authenticateWithRefresh(header))).toStartWith('key:')
  const hints = [
    [basic(key), 'the form'],
    [`x Bearer ${key}`, 'the form'],
    [`Bearer ${ticket}`, 'HTTP API'],
    [`Bearer x${key}`, 'malformed'],
    [`Bearer ${key.slice(0, -6)}000000`, 'malformed'],
  ]
  for (const [header, hint] of hints)
    expect(((await rig.gate.authenticateWithRefresh(header)) as Problem).detail).toContain(hint)
  expect(((await new AccessRig().gate.authenticateWithRefresh('Bearer a.b.c')) as Problem).detail).toContain(
    '--jwt-file',
  )
  const { id } = parseApiKey(key)!
  for (const text of [key, `Bearer ${key}`, ticket, `AWS4-HMAC-SHA256  Credential=${id}/x`])
    expect(describePresentedKey(text)).toEqual({ presentedKey: id })
  expect(describePresentedKey('nonsense')).toStrictEqual({})
})

test('open access ignores only the headers that cannot be meant for the broker', () => {
  const rig = new AccessRig({ tokens: issuer.open() })
  const foreign = ['Bearer other', basic('user:naru_x'), 'Digest x', 'Bearer aa.bb.cc.dd']
  const headers = [...foreign, 'Bearer aa.bb.cc', 'bearer  naru_x', basic(`user:${rig.putKey()}`)]
  const ignoredBy = ({ gate }: AccessRig): string[] => headers.filter((header) => gate.ignores(header))
  expect([ignoredBy(rig), rig.gate.requiresCredentials]).toEqual([[], true])
  expect([ignoredBy(rig.change({ mode: 'open' })), rig.gate.requiresCredentials]).toEqual([foreign, false])
  expect(ignoredBy(new AccessRig().change({ mode: 'open' }))).toEqual([...foreign, 'Bearer aa.bb.cc'])
  expect(rig.change({ mode: 'required', anonymous: READ_WRITE }).gate.requiresCredentials).toBe(false)
})

test('a broker without contact serves anonymous clients only if nobody could have closed access', () => {
  const rigs = [false, false, true, false].map((hasAdminKey) => new AccessRig({ hasAdminKey }).change({ mode: 'open' }))
  rigs[1].putKey()
  rigs[3].change({ mode: 'required', anonymous: READ_WRITE })
  for (const { member } of rigs) member.hasLease = false
  expect(rigs.map((rig) => rig.caller().topicsRefusal('read', ['t'])?.code)).toEqual([
    undefined,
    'no-leader',
    'no-leader',
    'no-leader',
  ])
})

test('an unknown key waits up to a second for the latest metadata, and a known one does not', () => {
  const rig = new AccessRig()
  const [key, unknown] = [generateApiKey(randomFillSync), generateApiKey(randomFillSync)]
  const present = (text: string) => [
    nameOf(rig.clock.run(rig.gate.authenticateWithRefresh(`Bearer ${text}`))).slice(0, 3),
    rig.nowMs(),
  ]
  rig.member.catchUp = async () => rig.putKey({}, key)
  expect(present(key)).toEqual(['key', 0])
  rig.member.catchUp = () => new Promise(() => {})
  expect([present(key), present(unknown)]).toEqual([
    ['key', 0],
    ['tok', 1_000],
  ])
})

test('a change reaches each of many waiting requests once, unless it has ended', () => {
  const rig = new AccessRig()
  const counts = Array<number>(1_200).fill(0)
  const ends = counts.map((_, i) => rig.gate.watch(rig.caller(), () => counts[i]++))
  rig.change({})
  ends[1_199]()
  rig.clock.pass(1_000)
  expect(counts).toEqual([...Array(1_199).fill(1), 0])
})

test('only a secret that was created for SQS can sign its requests', () => {
  const rig = new AccessRig({ hasAdminKey: false })
  const { id } = parseApiKey(
    rig.putKey({
      secrets: [
        { hash: 'a', until: null },
        { hash: 'b', until: 1, signingHash: 's' },
      ],
    }),
  )!
  expect([rig.gate.signingSecretsOf(id), rig.gate.signingSecretsOf('other')]).toEqual([
    [{ hash: 'b', signingHash: 's' }],
    [],
  ])
})

test('a key ends with its CRC-32 in base 62, so keys of earlier versions stay valid', () => {
  expect(generateApiKey(() => {})).toBe(`naru_${'a'.repeat(12)}_${'A'.repeat(43)}1ZDo8w`)
})

test("a key's plain tickets share its default quota, but not a quota of its own", () => {
  const rig = new AccessRig()
  const quotas = new QuotaRegistry({ requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 2 }, () => 0)
  const key = rig.putKey()
  const callers = [rig.caller(key), rig.ticket(rig.caller(key)), rig.ticket(rig.caller(key), SCOPE)]
  const listQuotas = () => callers.map((caller) => quotas.ofCaller(caller, () => '')!)
  const areFull = () => listQuotas().map((quota) => quota.waitingRefusal() !== null)
  const [own, ofTickets] = listQuotas()
  ofTickets.countLongLived(1)
  expect(own.isFull).toBe(false)
  own.countLongLived(1)
  expect(areFull()).toEqual([true, true, true])
  rig.putKey({ quota: { waiting: 2 } }, key)
  expect(areFull()).toEqual([false, false, false])
  rig.putKey({ quota: { waiting: 1 } }, key)
  expect(areFull()).toEqual([true, false, true])
  rig.putKey({ expiresAt: 0 }, key)
  expect(areFull()[0]).toBe(true)
})

test('a ticket of an old secret ends with that secret, also while a request waits', () => {
  const rig = new AccessRig()
  const key = rig.putKey()
  rig.putKey(
    {
      expiresAt: 9_000,
      secrets: [
        { hash: 'new', until: null },
        { ...parseApiKey(key)!, until: 1_000 },
      ],
    },
    key,
  )
  const ended: unknown[] = []
  for (const caller of [rig.caller(key), rig.ticket(rig.caller(key))])
    rig.gate.watch(caller, () => ended.push([rig.nowMs(), rightsOf(caller)]))
  rig.clock.pass(2_000)
  expect(ended).toEqual(Array(2).fill([1_000, '']))
})

test.each([
  ['ready', 'no-leader'],
  ['closing', 'shutting-down'],
])('a request on a %s broker learns of lost contact as %s, and of an expiry meanwhile', (phase, code) => {
  const rig = new AccessRig()
  rig.hasBegunDrain = phase === 'closing'
  const caller = rig.caller(rig.putKey({ expiresAt: 2_500 }))
  const codes: unknown[] = []
  rig.gate.watch(caller, () => codes.push(caller.permissions.ended?.code))
  for (rig.member.hasLease of [true, false, false, true]) rig.clock.pass(1_000)
  expect(codes).toEqual([code, 'token-expired'])
})

test('a replaced admin key ends at once, with its tickets', () => {
  const rig = new AccessRig()
  const callers = [rig.caller(rig.adminKey), rig.ticket(rig.caller(rig.adminKey))]
  rig.gate.replaceAdminKey(parseApiKey(generateApiKey(randomFillSync))!)
  expect(callers.map(rightsOf)).toEqual(['', ''])
})
