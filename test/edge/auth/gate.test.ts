import { expect, test } from 'bun:test'
import { type AccessImage, type ApiKeyImage, OPEN_ACCESS_IMAGE } from '../../../src/core/cluster/metadata/index.ts'
import {
  type AuthenticatedCaller,
  RequestAuthenticator,
  parseApiKey,
  generateApiKey,
  QuotaRegistry,
  describePresentedKey,
} from '../../../src/edge/auth/index.ts'
import { Problem } from '../../../src/edge/wire/index.ts'
import { SimClock } from '../../sim/clock.ts'
import { fc } from '../../fast-check.ts'

let randomByteCounter = 0
const generateKeyText = (id?: string): string =>
  generateApiKey((bytes) => bytes.forEach((_, i) => (bytes[i] = randomByteCounter++ * 7 + i)), id)

class GateFixture {
  now = 1_000
  access: AccessImage = { ...OPEN_ACCESS_IMAGE, mode: 'required' }
  hasBegunDrain = false
  readonly member = { hasLease: true, catchUp: async () => {} }
  onAccess = (): void => {}
  readonly clock = new SimClock()
  readonly adminText = generateKeyText()
  readonly gate = new RequestAuthenticator(this, this.clock, parseApiKey(this.adminText))

  get image() {
    return { access: this.access, topicNamed: () => null }
  }

  nowMs(): number {
    return this.now
  }

  put(fields: Partial<ApiKeyImage> & Pick<ApiKeyImage, 'id' | 'secrets'>): void {
    const key = { name: '', grants: [], expiresAt: null, createdAt: 0, createdBy: 'anonymous', ...fields }
    this.access = { ...this.access, keys: this.access.keys.with(key.id, key) }
  }

  /** Returns the principal for an Authorization header, or the error code if the header is rejected. */
  who(shown: string | undefined): string {
    const admitted: AuthenticatedCaller | Problem = this.gate.authenticate(shown)
    return admitted instanceof Problem ? admitted.code : admitted.principal
  }
}

test('an API key authenticates until it expires, is replaced by rotation or is revoked', () => {
  const world = new GateFixture()
  const old = generateKeyText()
  const { id, hash } = parseApiKey(old)!
  const bearer = `Bearer ${old}`
  expect(world.who(bearer)).toBe('token-invalid')
  world.put({ id, secrets: [{ hash, until: null }], expiresAt: 5_000 })
  expect(world.who(bearer)).toBe(`key:${id}`)
  const next = generateKeyText(id)
  const replaced = { hash, until: 2_000 }
  world.put({ id, secrets: [{ hash: parseApiKey(next)!.hash, until: null }, replaced], expiresAt: 5_000 })
  expect([world.who(bearer), world.who(`Bearer ${next}`)]).toEqual([`key:${id}`, `key:${id}`])
  world.now = 2_000
  expect([world.who(bearer), world.who(`bearer  ${next}`)]).toEqual(['token-expired', `key:${id}`])
  world.now = 5_000
  expect(world.who(`Bearer ${next}`)).toBe('token-expired')
  world.now = 4_000
  world.access = { ...world.access, keys: world.access.keys.without(id) }
  expect(world.who(`Bearer ${next}`)).toBe('token-invalid')
})

test('the admin key from the key file authenticates without an entry in the metadata', () => {
  const world = new GateFixture()
  expect(world.who(`Bearer ${world.adminText}`)).toBe('key:admin-file')
  expect(world.who(undefined)).toBe('anonymous')
})

test('notifies watchers when the broker loses its cluster lease, because it could then miss a key revocation', () => {
  const world = new GateFixture()
  const shown = generateKeyText()
  const { id, hash } = parseApiKey(shown)!
  world.put({ id, secrets: [{ hash, until: null }] })
  const caller = world.gate.authenticate(`Bearer ${shown}`) as AuthenticatedCaller
  const told: (string | undefined)[] = []
  const unwatch = world.gate.watch(caller, () => told.push(caller.permissions.ended?.code))
  world.clock.pass(5_000)
  expect(told).toEqual([])
  world.member.hasLease = false
  world.clock.pass(5_000)
  expect(told).toEqual(['no-leader'])
  world.member.hasLease = true
  world.clock.pass(5_000)
  world.member.hasLease = false
  world.clock.pass(5_000)
  expect(told).toEqual(['no-leader', 'no-leader'])
  unwatch()
})

test('replacing the admin key invalidates the old key, including for callers that are already authenticated', () => {
  const world = new GateFixture()
  const before = world.gate.authenticate(`Bearer ${world.adminText}`) as AuthenticatedCaller
  const next = generateKeyText()
  let judged = 0
  const unwatch = world.gate.watch(before, () => judged++)
  world.gate.replaceAdminKey(parseApiKey(next)!)
  expect([before.permissions.ended?.code, judged]).toEqual(['token-invalid', 1])
  unwatch()
  expect([world.who(`Bearer ${world.adminText}`), world.who(`Bearer ${next}`)]).toEqual([
    'token-invalid',
    'key:admin-file',
  ])
})

test('rejects a malformed key or a scheme other than Bearer with token-invalid', async () => {
  const world = new GateFixture()
  const good = world.adminText
  const bad = [
    '',
    'Bearer',
    'Bearer ',
    `Basic ${good}`,
    good,
    `Bearer ${good} ${good}`,
    `Bearer ${good}x`,
    `Bearer ${good.slice(0, -1)}`,
    `Bearer ${good.toUpperCase()}`,
    `Bearer naru_constructor__${good.slice(18)}`,
  ]
  for (const shown of bad) expect([shown, world.who(shown)]).toEqual([shown, 'token-invalid'])
  // Change one character of the key. The checksum rejects it before any lookup.
  await fc.assert(
    fc.property(fc.integer({ min: 5, max: good.length - 1 }), fc.constantFrom('a', 'Z', '0', '_'), (at, other) => {
      fc.pre(good[at] !== other)
      expect(world.who(`Bearer ${good.slice(0, at)}${other}${good.slice(at + 1)}`)).toBe('token-invalid')
    }),
  )
})

test('rejects arbitrary bearer strings with token-invalid and never throws', async () => {
  const world = new GateFixture()
  await fc.assert(fc.property(fc.string(), (shown) => world.who(`Bearer ${shown}`) === 'token-invalid'))
})

test('a broker without a cluster lease rejects API keys with no-leader but accepts the admin key', () => {
  const world = new GateFixture()
  const key = generateKeyText()
  const { id, hash } = parseApiKey(key)!
  world.put({ id, secrets: [{ hash, until: null }] })
  expect(world.who(`Bearer ${key}`)).toBe(`key:${id}`)
  world.member.hasLease = false
  expect([world.who(`Bearer ${key}`), world.who(`Bearer ${world.adminText}`)]).toEqual(['no-leader', 'key:admin-file'])
  world.member.hasLease = true
  expect(world.who(`Bearer ${key}`)).toBe(`key:${id}`)
})

/** Creates a key with a quota, and the ways in which its first secret can end at the time 3,000. */
function createEndingKey() {
  const world = new GateFixture()
  const [text, quota] = [generateKeyText(), { produceBytesPerS: 100 }]
  const { id, hash } = parseApiKey(text)!
  const secrets = [{ hash, until: null }]
  world.put({ id, secrets, quota })
  const caller = world.gate.authenticate(`Bearer ${text}`) as AuthenticatedCaller
  const ticket = (scope: Parameters<RequestAuthenticator['issueTicket']>[3]) =>
    world.gate.authenticateTicket(world.gate.issueTicket(caller, ['t'], 60_000, scope)) as AuthenticatedCaller
  const credentials = {
    key: () => caller,
    'plain ticket': () => ticket(null),
    'scoped ticket': () => ticket({ actions: ['write'], keys: null, tags: null, subject: null }),
  }
  const endings = {
    expiry: () => world.put({ id, secrets, quota, expiresAt: 3_000 }),
    rotation: () =>
      world.put({
        id,
        quota,
        secrets: [
          { hash: parseApiKey(generateKeyText(id))!.hash, until: null },
          { hash, until: 3_000 },
        ],
      }),
  }
  const pass = (ms: number): void => {
    world.now += ms
    world.clock.pass(ms)
  }
  return { world, credentials, endings, pass }
}

for (const credential of ['key', 'plain ticket', 'scoped ticket'] as const) {
  for (const ending of ['expiry', 'rotation'] as const) {
    test.each(['before the request', 'during the request', 'without a cluster lease'])(
      `ends the watched request of a ${credential} on time after a key ${ending} that was set %s`,
      (when) => {
        const { world, credentials, endings, pass } = createEndingKey()
        if (when === 'before the request') endings[ending]()
        const caller = credentials[credential]()
        let hasEnded = false
        world.gate.watch(caller, () => (hasEnded = caller.permissions.ended?.status === 401))
        world.member.hasLease = when !== 'without a cluster lease'
        if (when !== 'before the request') endings[ending]()
        world.onAccess()
        world.member.hasLease = true
        pass(1_999)
        expect(hasEnded).toBe(false)
        pass(1)
        expect(hasEnded).toBe(true)
      },
    )
  }

  test(`the quota of a key stays when its ${credential} is used, renewed or has ended`, () => {
    const { credentials, endings, pass } = createEndingKey()
    const quotas = new QuotaRegistry({ requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 0, waiting: 0 }, () => 0)
    const ofKey = quotas.ofCaller(credentials.key(), () => '')!
    const caller = credentials[credential]()
    const allowance = quotas.ofCaller(caller, () => '')!
    caller.withQuota(allowance).renewQuota()
    expect(allowance.rates.produceBytesPerS).toBe(credential === 'plain ticket' ? 0 : 100)
    endings.rotation()
    pass(2_000)
    quotas.ofCaller(caller, () => '')
    expect(ofKey.rates.produceBytesPerS).toBe(100)
  })
}

test('an open plain ticket shares the default limits with its key, but never a quota that the key gets later', () => {
  const quotas = new QuotaRegistry({ requestsPerS: 0, produceBytesPerS: 0, fetchBytesPerS: 1_000, waiting: 1 }, () => 0)
  const quotaOf = (permissions: object) =>
    quotas.ofCaller(
      { principal: 'key:a', isAnonymous: false, permissions: { isFree: false, ended: null, ...permissions } },
      () => '',
    )!
  const [key, ticket] = [quotaOf({}), quotaOf({ isQuotaWaived: true })]
  const refusals = (quota) => [quota.refusal('fetchBytes') !== null, quota.waitingRefusal() !== null]
  ticket.countLongLived(1)
  expect(key.isFull).toBe(false)

  quotaOf({ quota: { fetchBytesPerS: 1 } })
  ticket.take('fetchBytes', 500)
  expect([refusals(key), refusals(ticket)]).toEqual([
    [false, false],
    [false, true],
  ])

  quotaOf({})
  ticket.take('fetchBytes', 1e6)
  expect(refusals(key)).toEqual([true, true])
})

test('does not report a secret that was sent in the place of a key id', () => {
  expect(describePresentedKey(`AWS4-HMAC-SHA256 Credential=${generateKeyText()}/20270101/x/sqs/aws4_request`)).toEqual(
    {},
  )
})
